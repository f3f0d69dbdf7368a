"""`fleetctl member recover` and `member rejoin`. They run on a member, without fleet's API.

After a loss of quorum, `recover` starts a new cluster from one survivor's data, and the other
survivors `rejoin` it. Neither changes anything until it has checked that no working cluster would
lose its quorum.

A *member* is a machine that runs etcd. Its *seed* has the cluster's settings and its CA.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from services.cluster.backup import restoring
from services.cluster.backup.archive import BackupError
from services.cluster.ca.seed import MemberSeed
from services.cluster.ctl import arguments, local, new_member
from services.cluster.ctl.local import say
from services.cluster.setup import clones, system
from services.cluster.setup.etcd_api import LOOPBACK
from services.fleet import interfaces
from services.fleet.ctl.flags import Arguments
from services.lib.machine import identity
from services.lib.machine.identity import MEMBER_SEED, PATHS

_QUORUM_CHECKS = 3
"""The quorum is checked several times, so that an election is not taken for its loss."""
_QUORUM_PAUSE_S = 2.0


def recover(flags: Arguments) -> int:
    """Start a new cluster from a survivor's data, with this machine as its only member."""
    arguments.expect(flags)
    given = local.hosts(flags.address)
    grace = arguments.seconds(flags.worker_grace, "--worker-grace")
    is_copy = bool(flags.data_dir)
    with local.reporting("recover the cluster"):
        local.require_root("a member that has survived")
        seed = _own_seed()
        data, wal = _data_directories(flags.data_dir)
        seed = new_member.without_foreign_subnet(seed)
        address = new_member.choose_address(seed, given)
        survivors = _require_lost_quorum(seed, address, force=flags.force)
        with restoring.workspace() as work:
            say(f"Recovering {seed.name} from {data}, with {address} as its only member")
            snapshot = restoring.snapshot_of(data.absolute(), wal, work)
            # `network` enables flanneld. Only a machine that is new to the cluster needs that: a
            # member, or a machine with a member's config, already runs flanneld if it has to.
            is_new_here = is_copy and not MEMBER_SEED.exists()
            restored = restoring.restore(
                snapshot,
                work,
                seed,
                address,
                network=is_new_here,
                grace=grace,
                pause_backups=is_copy,
                say=say,
            )
    say(f"The cluster {seed.name} is running. Writes that had not reached this member are lost.")
    if others := survivors or restored.other_members:
        say(f"Do not start etcd with its old data on {', '.join(others)}")
        say(f"On each that survives, run: sudo fleetctl member rejoin {address}")
    new_member.advise(restored, address, flags.worker_grace)
    return 0


def rejoin(flags: Arguments) -> int:
    """Set this member's data aside and join again, if the others have a quorum without it."""
    named_members = local.hosts(*flags.args)
    given = local.hosts(flags.address)
    with local.reporting("join again"):
        local.require_root("a member that the cluster has lost")
        _require_no_clone()
        seed = new_member.without_foreign_subnet(_own_seed())
        address = new_member.choose_address(seed, given, named_members)
        voters = _current_voters(seed, named_members or seed.members, address)
        if address in voters and restoring.look_around(seed, [LOOPBACK], address).quorum:
            say(f"This machine is a working member of the cluster {seed.name} already")
            return 0
        _require_majority_of_others(seed, voters, address)
        restoring.join(replace(seed, members=voters), address, network=False, say=say)
    say(f"This machine is a member of the cluster {seed.name} again")
    return 0


def _own_seed() -> MemberSeed:
    if (seed := restoring.local_seed()) is None:
        raise BackupError(
            "this machine is not a member, and does not have a member's config",
            f"a member keeps the CA's key in {PATHS.directory}: copy that directory too",
        )
    return seed


def _data_directories(copy: str) -> tuple[Path, Path | None]:
    """Return etcd's data directory and its separate WAL directory, or else just the `copy`."""
    data, wal = (Path(copy), None) if copy else system.etcd_directories()
    if (data / "member/identity").exists():
        return data, wal
    if copy:
        hint = "name a whole copy of /var/lib/etcd, which has the directory `member`"
    else:
        hint = "run this on a member that has its data, or use `fleetctl backup restore`"
    raise BackupError(f"{data} has no data of an etcd member", hint)


def _require_lost_quorum(seed: MemberSeed, address: str, *, force: bool) -> tuple[str, ...]:
    """Refuse to recover a cluster that has its quorum. Return the other members that are up.

    Without `force`, also refuse if a majority of the members' machines is up, such as this machine
    and one other out of three. Starting their etcd would then restore the quorum without any loss.
    """
    others = [host for host in seed.members if not interfaces.is_own(host)]
    for attempt in range(_QUORUM_CHECKS):
        if attempt:
            time.sleep(_QUORUM_PAUSE_S)
        survey = restoring.look_around(seed, (LOOPBACK, *others), address)
        if survey.quorum:
            raise BackupError(
                "the cluster has its quorum, and needs no recovery",
                "see `fleetctl health`; if it has lost this machine, run `fleetctl member rejoin`",
            )
    responding = dict.fromkeys((*survey.running, *survey.without_etcd))
    survivors = tuple(host for host in responding if host in others)
    is_majority_up = bool(survivors) and 1 + len(survivors) > len(seed.members) // 2
    if is_majority_up and not force:
        raise BackupError(
            f"most members are up: {', '.join(survivors)} and this one",
            "start their etcd and repair the network, which loses no write; or pass --force",
        )
    return survivors


def _require_no_clone() -> None:
    own = identity.load()
    original = clones.find_original(own) if own else None
    if original:
        raise clones.ClonedMemberError(original)


def _current_voters(seed: MemberSeed, hosts: Sequence[str], address: str) -> tuple[str, ...]:
    """Return the voting members, as one of `hosts` that has a quorum lists them."""
    survey = restoring.look_around(seed, hosts, address)
    if survey.quorum:
        _, members = survey.quorum
        return tuple(member.address for member in members if not member.is_learner)
    if survey.refusals:
        raise next(iter(survey.refusals.values()))
    raise BackupError(
        "no other member has a quorum, so this machine's data may still be needed",
        "give the address of a running member, or run `sudo fleetctl member recover`",
    )


def _require_majority_of_others(seed: MemberSeed, voters: Sequence[str], address: str) -> None:
    """Refuse unless a majority is up without this machine. Of three voters, that is both others."""
    others_up = restoring.look_around(seed, voters, address).views
    if len(others_up) <= len(voters) // 2:
        raise BackupError(
            "the cluster may need this machine's vote, because other members are down",
            "start them, or check that this machine can reach their port 2380",
        )
