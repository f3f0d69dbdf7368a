"""The commands that bring a cluster back. They run on a machine, and do not use fleet's API.

    backup restore   starts a new cluster from a backup, or joins the member that has done so
    backup drill     restores a backup into a temporary etcd, and changes nothing else
    member recover   starts a new cluster from a surviving member's data, after a loss of quorum
    member rejoin    sets this member's data aside, and joins the running members again

No command changes anything until it has checked that no working cluster would lose its quorum.

`restoring.look_around` asks some hosts about their etcd, and returns these fields:

    quorum         the pair (a member that has a quorum, its list of members), or None
    running        the hosts on which any etcd responds
    views          the hosts on which etcd responds and accepts this cluster's CA
    without_etcd   the hosts on which only fleetd responds
    refusals       the errors of failed TLS handshakes
"""

from __future__ import annotations

import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from services.fleet import interfaces
from services.fleet.addresses import AddressError
from services.cluster.backup import archive, restoring, status
from services.cluster.backup import drill as drills
from services.cluster.backup.archive import BackupError, Manifest
from services.cluster.backup.restored_registry import RestoredCluster
from services.cluster.ca.seed import MemberSeed
from services.cluster.setup import clones, member, system
from services.cluster.setup.etcd_api import LOOPBACK
from services.cluster.ctl import arguments, backups, local
from services.fleet.ctl.flags import Arguments, UsageError
from services.cluster.ctl.local import say
from services.fleet.model import JobState
from services.lib.machine import identity
from services.lib.machine.identity import MEMBER_SEED, PATHS
from services.lib.systemd import systemctl
from services.lib.text.times import rfc3339

_QUORUM_CHECKS, _QUORUM_PAUSE_S = 3, 2.0
"""The quorum is checked several times, so that an election is not taken for its loss."""
_DRILL = "to test the backup without any risk, use `fleetctl backup drill`"


def restore(flags: Arguments) -> int:
    """On the first of `--members`, start a new cluster from a backup. On the others, join it."""
    name, members = arguments.expect(flags, "file"), local.hosts(flags.members)
    grace = arguments.seconds(flags.worker_grace, "--worker-grace")
    with local.reporting("restore the backup"):
        local.require_root("a machine that is to become a member")
        with restoring.workspace() as work:
            snapshot, manifest, seed = _read(flags, name, work)
            own = identity.load()
            if (own or system.etcd_data()) and not flags.force:
                raise BackupError(
                    f"this machine is a {own.role} of the cluster {own.name}"
                    if own
                    else "this machine has etcd data",
                    f"{_DRILL}. Pass --force to replace that data, which is set aside, not deleted",
                )
            address, seed = _choose_address(seed, members)
            # Whether flanneld may have to be enabled. A machine that is a member, or has a member's
            # config, already runs flanneld if its cluster needs it.
            network = not restoring.local_seed()
            if members and address != members[0]:
                _require_stopped_etcd()
                network = network and bool(manifest and manifest.network)
                restoring.join(replace(seed, members=members), address, network, say)
                say(f"This machine has joined {members[0]} as a member of the cluster {seed.name}")
                return 0
            _require_no_running_member(
                seed, (*seed.members, *members, *(own.members if own else ())), address
            )
            say(f"Restoring the cluster {seed.name}, with {address} as its first member")
            restored = restoring.restore(
                snapshot,
                work,
                seed,
                address,
                network=network,
                grace=grace,
                pause_backups=True,
                say=say,
            )
    since = rfc3339(manifest.time) if manifest else "the snapshot"
    say(f"The cluster {seed.name} is running. Everything written after {since} is lost.")
    say("Evict the machines, and revoke the users, tokens and grants, that you had removed since")
    if lost := [host for host in restored.other_members if host not in members]:
        say(f"Do not start etcd with its old data on {', '.join(lost)}: units would run twice")
    if members[1:]:
        say(f"Now run the same command on {', '.join(members[1:])}")
    else:
        say(f"To add members, run it on them with --members {address},THEIR-ADDRESS")
    _advise(restored, address, flags.worker_grace)
    return 0


def drill(flags: Arguments) -> int:
    name = arguments.expect(flags, "file")
    with (
        local.reporting("restore the backup"),
        tempfile.TemporaryDirectory(prefix="drill-", dir="/var/tmp") as directory,
    ):
        snapshot = Path(directory, archive.SNAPSHOT)
        try:
            unpacked = _unpack(flags, name, snapshot)
            seed, saved_at = unpacked.seed, rfc3339(unpacked.time)
        except archive.PlainSnapshot:
            local.require_root("a member, which has the CA that a snapshot lacks")
            snapshot, _, seed = _read(flags, name, Path(directory))
            saved_at = "unknown"
        say(f"Restoring the cluster {seed.name} into a temporary etcd")
        contents = drills.run(snapshot, seed, system.registry_prefix(), Path(directory))
    launched = sum(unit.desired is JobState.LAUNCHED for unit in contents.units)
    print(f"Time:      {saved_at}")
    print(f"Keys:      {contents.keys}")
    print(f"Machines:  {', '.join(sorted(machine.address for machine in contents.machines))}")
    print(f"Units:     {len(contents.units)}, of which {launched} are launched")
    print("The backup can be restored. The drill has started no unit and changed nothing.")
    return 0


def _unpack(flags: Arguments, name: str, snapshot: Path) -> Manifest:
    with backups.opened(name) as file, snapshot.open("wb") as copy:
        passphrase = partial(backups.passphrase_of, flags, name)
        manifest, is_encrypted = archive.read(file, name, passphrase, copy.write)
    say(f"The passphrase opens {name}" if is_encrypted else f"{name} is NOT encrypted")
    return manifest


def _read(flags: Arguments, name: str, work: Path) -> tuple[Path, Manifest | None, MemberSeed]:
    """Verify a backup, and return its snapshot, its manifest and the seed for this machine.

    A plain snapshot of etcd has neither a manifest nor a CA. It is accepted only from a file, and
    only on a machine that has a seed of its own. The manifest is then None.
    """
    snapshot, own = work / archive.SNAPSHOT, restoring.local_seed()
    try:
        manifest = _unpack(flags, name, snapshot)
    except archive.PlainSnapshot:
        if own is None or name == "-":
            raise
        say(f"{name} is a snapshot of etcd, so the CA is the one that this machine has")
        return Path(name).expanduser().absolute(), None, own
    origin = PATHS.origin.read_text() if identity.load() else ""
    seed = restoring.choose_ca(manifest, own, origin)
    if seed != manifest.seed:
        say("The CA has been rotated since the backup, and this member keeps the newer one")
    return snapshot, manifest, seed


def recover(flags: Arguments) -> int:
    """Start a new cluster from a survivor's data, with this machine as its only member."""
    arguments.expect(flags)
    given, grace = (
        local.hosts(flags.address),
        arguments.seconds(flags.worker_grace, "--worker-grace"),
    )
    with local.reporting("recover the cluster"):
        local.require_root("a member that has survived")
        seed = _own_seed()
        data, wal = (Path(flags.data_dir), None) if flags.data_dir else system.etcd_directories()
        if not (data / "member/identity").exists():
            hint = "run this on a member that has its data, or use `fleetctl backup restore`"
            if flags.data_dir:
                hint = "name a whole copy of /var/lib/etcd, which has the directory `member`"
            raise BackupError(f"{data} has no data of an etcd member", hint)
        address, seed = _choose_address(seed, given)
        alive = _require_lost_quorum(seed, address, flags.force)
        with restoring.workspace() as work:
            say(f"Recovering {seed.name} from {data}, with {address} as its only member")
            snapshot = restoring.snapshot_of(data.absolute(), wal, work)
            # As in `restore`, flanneld may have to be enabled only on a machine that is new to the
            # cluster: one that uses a copy of the data, and has no member's config.
            network = bool(flags.data_dir) and not MEMBER_SEED.exists()
            restored = restoring.restore(
                snapshot,
                work,
                seed,
                address,
                network=network,
                grace=grace,
                pause_backups=bool(flags.data_dir),
                say=say,
            )
    say(f"The cluster {seed.name} is running. Writes that had not reached this member are lost.")
    if others := alive or restored.other_members:
        say(f"Do not start etcd with its old data on {', '.join(others)}")
        say(f"On each that survives, run: sudo fleetctl member rejoin {address}")
    _advise(restored, address, flags.worker_grace)
    return 0


def rejoin(flags: Arguments) -> int:
    """Set this member's data aside and join again, if the others have a quorum without it."""
    given, own_address = local.hosts(*flags.args), local.hosts(flags.address)
    with local.reporting("join again"):
        local.require_root("a member that the cluster has lost")
        if (own := identity.load()) and (original := clones.find_original(own)):
            raise clones.ClonedMemberError(original)
        address, seed = _choose_address(known := _own_seed(), own_address, given)
        seen = restoring.look_around(seed, given or known.members, address)
        if seen.quorum is None:
            for refusal in seen.refusals.values():
                raise refusal
            raise BackupError(
                "no other member has a quorum, so this machine's data may still be needed",
                "give the address of a running member, or run `sudo fleetctl member recover`",
            )
        _, listed = seen.quorum
        voters = tuple(entry.address for entry in listed if not entry.is_learner)
        if address in voters and restoring.look_around(seed, [LOOPBACK], address).quorum:
            say(f"This machine is a working member of the cluster {seed.name} already")
            return 0
        # `look_around` skips this machine. Of three voters, both others must therefore respond.
        other_voters_up = restoring.look_around(seed, voters, address).views
        if len(other_voters_up) <= len(voters) // 2:
            raise BackupError(
                "the cluster may need this machine's vote, because other members are down",
                "start them, or check that this machine can reach their port 2380",
            )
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


def _choose_address(
    seed: MemberSeed, given: Sequence[str], others: Sequence[str] = ()
) -> tuple[str, MemberSeed]:
    """Return this machine's address, and the seed.

    If this machine is outside the seed's subnet, the returned seed has no subnet. The address is
    the first of these that applies:

    1. If addresses are `given`, the one among them that is this machine's.
    2. The address that this machine has as a member, unless it has lost that address.
    3. The address that a new member would choose beside `others`, or else beside the seed's
       members.
    4. The machine's only address.
    """
    if seed.subnet:
        try:
            interfaces.choose(seed.subnet, ())
        except AddressError:
            say(f"The members' subnet {seed.subnet} no longer applies: this machine is not in it")
            seed = replace(seed, subnet="")
    if given:
        if (address := interfaces.listed(given)) is None:
            own = ", ".join(interfaces.own_addresses())
            raise UsageError(f"this machine is not among {', '.join(given)}", f"it has {own}")
        return address, seed
    own_identity = identity.load()
    if own_identity and own_identity.is_member and not member.has_lost_address(own_identity):
        member.check_host_name(own_identity)
        return own_identity.address, seed
    try:
        return member.own_address(seed.subnet, others or seed.members), seed
    except AddressError as error:
        if len(candidates := interfaces.own_addresses()) == 1:
            return candidates[0], seed
        hint = "name it with --members for `backup restore`, and otherwise with --address"
        raise BackupError(error.message, hint) from None


def _require_stopped_etcd() -> None:
    if systemctl.value(system.ETCD, "MainPID") != "0":
        raise BackupError(
            "etcd is running here, and a working cluster may need it",
            "on every member, first run",
            command="sudo systemctl stop etcd",
        )


def _require_no_running_member(seed: MemberSeed, hosts: Sequence[str], address: str) -> None:
    """Refuse to start a second cluster beside members that are still running."""
    seen = restoring.look_around(seed, [h for h in hosts if not interfaces.is_own(h)], address)
    if seen.running:
        raise BackupError(
            f"etcd is still running on {', '.join(seen.running)}, so there would be two clusters",
            f"{_DRILL}. To replace the cluster for good, first run this on every member",
            command="sudo systemctl stop etcd",
        )


def _require_lost_quorum(seed: MemberSeed, address: str, force: bool) -> tuple[str, ...]:
    """Refuse to recover a cluster that has its quorum. Return the other members that are up.

    Without `force`, also refuse if a majority of the members' machines is up, such as this machine
    and one other out of three. Starting their etcd would then restore the quorum without any loss.
    """
    others = [host for host in seed.members if not interfaces.is_own(host)]
    for attempt in range(_QUORUM_CHECKS):
        time.sleep(_QUORUM_PAUSE_S if attempt else 0)
        seen = restoring.look_around(seed, (LOOPBACK, *others), address)
        if seen.quorum:
            raise BackupError(
                "the cluster has its quorum, and needs no recovery",
                "see `fleetctl health`; if it has lost this machine, run `fleetctl member rejoin`",
            )
    alive = tuple(
        host for host in dict.fromkeys((*seen.running, *seen.without_etcd)) if host in others
    )
    is_majority_up = bool(alive) and 1 + len(alive) > len(seed.members) // 2
    if is_majority_up and not force:
        raise BackupError(
            f"most members are up: {', '.join(alive)} and this one",
            "start their etcd and repair the network, which loses no write; or pass --force",
        )
    return alive


def _advise(restored: RestoredCluster, address: str, grace: str) -> None:
    """Print what the operator must still do. `address` is that of the new cluster's only member."""
    if workers := restored.workers_to_refresh:
        say(f"Within {grace}, or their units move, run this on {', '.join(workers)}:")
        say(f"    sudo fleetctl member refresh {address}")
    # If the old cluster had no member at this address, the administrators' fleetctl does not know
    # the address either.
    if address not in restored.trust.members:
        say(f"With your own credentials, run: fleetctl member refresh {address}")
    say("`fleetctl recover` lists the units that keep running although the data lacks them")
    if restored.paused_backups_to:
        say(f"Scheduled backups to {restored.paused_backups_to} are paused: {status.RESUME_HINT}")
    if restored.other_members:
        print(
            f"WARNING: the earlier members {', '.join(restored.other_members)} have the CA's key."
            " Use `fleetctl evict` on those that do not come back.",
            file=sys.stderr,
        )
