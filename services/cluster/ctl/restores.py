"""`fleetctl backup restore` and `backup drill`. They run on a machine, without fleet's API.

A restore changes nothing until it has checked that no working cluster would be harmed. A drill
restores into a temporary etcd, and changes nothing else.

A *member* is a machine that runs etcd. Its *seed* has the cluster's settings and its CA.
"""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from services.cluster.backup import archive, restoring
from services.cluster.backup import drill as drills
from services.cluster.backup.archive import BackupError, Manifest
from services.cluster.ca.seed import MemberSeed
from services.cluster.ctl import arguments, backups, local, new_member
from services.cluster.ctl.local import say
from services.cluster.setup import system
from services.fleet import interfaces
from services.fleet.ctl.flags import Arguments
from services.fleet.model import JobState
from services.lib.machine import identity
from services.lib.machine.identity import PATHS, Identity
from services.lib.systemd import systemctl
from services.lib.text.times import rfc3339

_DRILL = "to test the backup without any risk, use `fleetctl backup drill`"


class _Backup(NamedTuple):
    """A verified backup. A plain snapshot of etcd has no `manifest`."""

    snapshot: Path
    manifest: Manifest | None
    seed: MemberSeed
    """The seed with which this machine restores it."""


def restore(flags: Arguments) -> int:
    """On the first of `--members`, start a new cluster from a backup. On the others, join it."""
    name = arguments.expect(flags, "file")
    members = local.hosts(flags.members)
    grace = arguments.seconds(flags.worker_grace, "--worker-grace")
    with local.reporting("restore the backup"):
        local.require_root("a machine that is to become a member")
        with restoring.workspace() as work:
            backup = _read(flags, name, work)
            own = identity.load()
            _require_no_data(own, force=flags.force)
            seed = new_member.without_foreign_subnet(backup.seed)
            address = new_member.choose_address(seed, members)
            # `network` enables flanneld. Only a machine that is new to the cluster needs that: a
            # member, or a machine with a member's config, already runs flanneld if it has to.
            is_new_here = not restoring.local_seed()
            if members and address != members[0]:
                _require_stopped_etcd()
                has_network = bool(backup.manifest and backup.manifest.network)
                seed = replace(seed, members=members)
                restoring.join(seed, address, network=is_new_here and has_network, say=say)
                say(f"This machine has joined {members[0]} as a member of the cluster {seed.name}")
                return 0
            earlier_members = own.members if own else ()
            _require_no_running_member(seed, (*seed.members, *members, *earlier_members), address)
            say(f"Restoring the cluster {seed.name}, with {address} as its first member")
            restored = restoring.restore(
                backup.snapshot,
                work,
                seed,
                address,
                network=is_new_here,
                grace=grace,
                pause_backups=True,
                say=say,
            )
    since = rfc3339(backup.manifest.time) if backup.manifest else "the snapshot"
    say(f"The cluster {seed.name} is running. Everything written after {since} is lost.")
    _say_next_steps(address, members, restored.other_members)
    new_member.advise(restored, address, flags.worker_grace)
    return 0


def _say_next_steps(address: str, members: Sequence[str], former_members: Sequence[str]) -> None:
    say("Evict the machines, and revoke the users, tokens and grants, that you had removed since")
    if lost := [host for host in former_members if host not in members]:
        say(f"Do not start etcd with its old data on {', '.join(lost)}: units would run twice")
    if members[1:]:
        say(f"Now run the same command on {', '.join(members[1:])}")
    else:
        say(f"To add members, run it on them with --members {address},THEIR-ADDRESS")


def drill(flags: Arguments) -> int:
    """Restore a backup into a temporary etcd, and describe what it holds."""
    name = arguments.expect(flags, "file")
    with (
        local.reporting("restore the backup"),
        tempfile.TemporaryDirectory(prefix="drill-", dir="/var/tmp") as directory,
    ):
        snapshot = Path(directory, archive.SNAPSHOT)
        try:
            manifest = _unpack(flags, name, snapshot)
            seed = manifest.seed
            saved_at = rfc3339(manifest.time)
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


def _read(flags: Arguments, name: str, work: Path) -> _Backup:
    """Verify a backup, and unpack it into `work`.

    A plain snapshot of etcd has no CA. It is accepted only from a file, and only on a machine that
    has a seed of its own.
    """
    snapshot = work / archive.SNAPSHOT
    own = restoring.local_seed()
    try:
        manifest = _unpack(flags, name, snapshot)
    except archive.PlainSnapshot:
        if own is None or name == "-":
            raise
        say(f"{name} is a snapshot of etcd, so the CA is the one that this machine has")
        return _Backup(Path(name).expanduser().absolute(), None, own)
    # `origin` is the fingerprint of the CA with which this machine joined its cluster.
    origin = PATHS.origin.read_text() if identity.load() else ""
    seed = restoring.choose_ca(manifest, own, origin)
    if seed != manifest.seed:
        say("The CA has been rotated since the backup, and this member keeps the newer one")
    return _Backup(snapshot, manifest, seed)


def _require_no_data(own: Identity | None, *, force: bool) -> None:
    """Refuse to replace this machine's place in a cluster, or its etcd data, without `force`."""
    if force or not (own or system.etcd_data()):
        return
    what = f"is a {own.role} of the cluster {own.name}" if own else "has etcd data"
    hint = f"{_DRILL}. Pass --force to replace that data, which is set aside, not deleted"
    raise BackupError(f"this machine {what}", hint)


def _require_stopped_etcd() -> None:
    if systemctl.value(system.ETCD, "MainPID") != "0":
        raise BackupError(
            "etcd is running here, and a working cluster may need it",
            "on every member, first run",
            command="sudo systemctl stop etcd",
        )


def _require_no_running_member(seed: MemberSeed, hosts: Sequence[str], address: str) -> None:
    """Refuse to start a second cluster beside members that are still running."""
    others = [host for host in hosts if not interfaces.is_own(host)]
    running = restoring.look_around(seed, others, address).running
    if running:
        raise BackupError(
            f"etcd is still running on {', '.join(running)}, so there would be two clusters",
            f"{_DRILL}. To replace the cluster for good, first run this on every member",
            command="sudo systemctl stop etcd",
        )
