"""Restore a cluster from a snapshot on this machine, or join a cluster that has been restored.

A restored cluster always starts with one member and a new cluster ID, so no earlier member can take
part with its old data. The others join as learners. Nothing is deleted: earlier data is set aside.

For example, with `--members 10.0.1.1,10.0.1.2`, the first machine calls `restore`. That writes new
certificates and etcd's data, starts etcd, prepares fleet's keys, and starts fleet. The second
machine calls `join`, and gets the data from the first.

The functions block, need root, and raise StrakeError or OSError.
"""

from __future__ import annotations

import asyncio
import json
import secrets
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from services.cluster.backup import restored_registry
from services.cluster.backup.archive import BackupError, Manifest
from services.cluster.backup.restored_registry import RestoredCluster
from services.cluster.ca import records, seed, token
from services.cluster.ca.bootstrap import NETWORK_CONFIG
from services.cluster.ca.records import Trust
from services.cluster.ca.seed import MemberSeed
from services.cluster.setup import etcd_settings, markers, member, survey, system
from services.cluster.setup.etcd_api import LOOPBACK, Etcd, MembershipError
from services.cluster.setup.etcd_settings import InitialCluster
from services.cluster.setup.markers import Stage
from services.cluster.setup.survey import Survey
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.registry import StoreError
from services.fleet.registry.gateway import GatewayStore
from services.lib import files, proc
from services.lib.machine import identity
from services.lib.machine.identity import CLIENT_PORT, PATHS, PEER_PORT, Paths, member_url
from services.lib.systemd import systemctl
from services.lib.systemd.machine_id import read as read_machine_id

Say = Callable[[str], object]

_REVISION_BUMP = 1_000_000_000
"""What is added to the revision if the clock is wrong. It exceeds the writes since any backup."""
_REVISIONS_PER_SECOND = 10_000
"""How fast the revision of a restore grows with the clock: faster than a cluster can write."""
_REVISION_EPOCH = 1_767_225_600
"""The start of 2026. Moving it forward would repeat revisions."""
_TIMEOUT_S = 300
_POLL_S = 1


def local_seed() -> MemberSeed | None:
    """Return the cluster's settings and CA, if this machine is a member or has such a config."""
    own = identity.load()
    if own and own.is_member:
        member_seed = seed.of_running(own, Trust(PATHS.ca.read_text(), members=own.members))
        return replace(member_seed, bootstrap=seed.load_bootstrap())
    configured = seed.load()
    return configured if isinstance(configured, MemberSeed) else None


def choose_ca(manifest: Manifest, local: MemberSeed | None, origin: str) -> MemberSeed:
    """Return the seed to restore with: the backup's, with this machine's CA if that is newer.

    Suppose that the backup has CA 1, and the cluster has since rotated to CA 2. The running
    machines trust only CA 2, so the restored cluster must use that. This machine's CA is taken on
    two conditions:

    - The backup does not know it, either as its current CA or as a retired one.
    - The backup does know `origin`, the fingerprint of the CA with which this machine joined (CA 1
      in the example). Otherwise this machine may belong to another cluster.
    """
    known = {*token.fingerprints(manifest.seed.bundle), *manifest.retired}
    if local and origin in known and local.ca_fingerprint not in known:
        return replace(manifest.seed, authority=local.authority, bundle=local.bundle)
    return manifest.seed


def look_around(member_seed: MemberSeed, hosts: Sequence[str], address: str) -> Survey:
    """Ask other hosts for their etcd's state, with temporary certificates from a seed's CA."""
    with tempfile.TemporaryDirectory(dir="/run") as directory:
        paths = Paths(Path(directory))
        member.prepare(member_seed, address, read_machine_id(), time.time(), paths)
        return survey.take((host for host in hosts if host != address), paths)


@contextmanager
def workspace() -> Iterator[Path]:
    """Yield a private directory on the file system of etcd's data."""
    directory, _ = system.etcd_directories()
    directory.mkdir(0o700, parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".restore-", dir=directory) as work:
        yield Path(work)


def snapshot_of(data: Path, wal: Path | None, work: Path) -> Path:
    """Save a data directory as a snapshot in `work`."""
    snapshot = work / "snapshot.db"
    options = ("--wal-dir", str(wal)) if wal else ()
    etcdutl("snapshot", "save", str(snapshot), "--data-dir", str(data), *options)
    return snapshot


def revision_bump(revision: int, now: float) -> int:
    """Return how much to add to a snapshot's revision when it is restored.

    Clients have seen later revisions than the snapshot's, and must never see a number twice. A
    fixed amount would not do, because restoring the same backup twice would give the same revision.
    So the new revision comes from the clock: 10,000 for each second since the start of 2026.
    """
    by_clock = int((now - _REVISION_EPOCH) * _REVISIONS_PER_SECOND)
    # A snapshot is ahead of the clock only if a clock was wrong.
    return by_clock - revision if by_clock > revision else _REVISION_BUMP


def restore(
    snapshot: Path,
    work: Path,
    member_seed: MemberSeed,
    address: str,
    *,
    network: bool,
    grace: int,
    pause_backups: bool,
    say: Say,
) -> RestoredCluster:
    """Run the cluster from a snapshot, with this machine as its only member.

    Args:
        work: a directory from `workspace`.
        network: whether to enable flanneld, if the cluster has a container network.
        grace: the seconds for which workers that cannot reach `address` yet keep their units.
        pause_backups: whether to pause the scheduled backups, which delete old ones. That is wanted
            if the destination may have newer backups than this snapshot, or if the original cluster
            still runs.
    """
    machine_id = read_machine_id()
    peer_url = member_url(address, PEER_PORT)
    new_data = work / "data"
    status = json.loads(etcdutl("snapshot", "status", str(snapshot), "--write-out", "json"))
    bump = revision_bump(status["revision"], time.time())
    etcdutl(
        *("snapshot", "restore", str(snapshot), "--data-dir", str(new_data), "--name", address),
        *("--initial-cluster", f"{address}={peer_url}", "--initial-advertise-peer-urls", peer_url),
        *("--initial-cluster-token", secrets.token_hex(8)),
        *("--bump-revision", str(bump), "--mark-compacted"),
    )
    with _replacing_state(say):
        own = member.prepare(
            replace(member_seed, members=(address,)), address, machine_id, time.time(), PATHS
        )
        # Write etcd's settings. `admit_etcd` also permits etcd to start without data, which is not
        # wanted here, so `end_admission` takes that back.
        system.admit_etcd(
            etcd_settings.environment(own, InitialCluster(own.members, existing=True))
        )
        system.end_admission()
        _install_data(new_data)
        markers.HAD_DATA.set(PATHS)
        markers.JOINING.clear(PATHS)
        own.save()
    say("Starting etcd")
    etcd = Etcd(LOOPBACK, PATHS)
    prefix = system.registry_prefix()
    system.start_etcd()
    _wait(lambda: bool(etcd.members()), "etcd has not started", "journalctl -u etcd")
    restored = asyncio.run(_prepare_registry(prefix, machine_id, address, grace, pause_backups))
    if member_seed.ca_fingerprint in restored.trust.retired:
        system.stop(system.ETCD)
        raise BackupError(
            "the CA of this machine's config had been replaced when the snapshot was taken",
            "restore it on a machine with a later config from `fleetctl member config`",
        )
    say("Starting fleet")
    _start_fleet(network and etcd.get(NETWORK_CONFIG) is not None)

    def is_published() -> bool:
        """Return whether fleet lists etcd's voters as members, and has registered this machine."""
        value, _ = etcd.get(prefix + records.TRUST) or (b"{}", 0)
        members = json.loads(value).get("members", ())
        voters = {peer.address for peer in etcd.members() if not peer.is_learner}
        return set(members) == voters and bool(etcd.get(f"{prefix}machines/{machine_id}"))

    _wait(is_published, "fleet has not taken over the cluster", "journalctl -u fleet")
    return restored


def join(member_seed: MemberSeed, address: str, network: bool, say: Say) -> None:
    """Join the members of a seed under a new ID in etcd, and wait until this machine is a voter."""
    with _replacing_state(say):
        # If the cluster has admitted this machine before, fleetd may run during the join, which the
        # stage AGAIN allows. A saved identity shows that, unless the marker JOINING says that the
        # machine's first join has never finished. The marker is "" if no join is under way.
        was_admitted = identity.load() and markers.JOINING.get(PATHS) in ("", Stage.AGAIN)
        own = member.prepare(member_seed, address, read_machine_id(), time.time(), PATHS)
        markers.JOINING.set(PATHS, Stage.AGAIN if was_admitted else Stage.NEW)
        own.save()
    others = (host for host in member_seed.members if host != address)
    say(f"Joining the members at {', '.join(others)}")
    systemctl.run("start", system.JOIN_UNIT)
    _start_fleet(network)
    shown = ""

    def has_joined() -> bool:
        nonlocal shown
        if (problem := system.shown_problem(PATHS)) and problem != shown:
            shown = problem
            say(problem)
        if markers.JOINING.get(PATHS):
            # The join is unfinished. The start above has done nothing if an earlier run of the
            # unit was just ending, so start it again.
            systemctl.run("start", system.JOIN_UNIT)
            return False
        return not systemctl.is_active(system.JOIN_UNIT)

    _wait(
        has_joined, "this machine has not joined yet, and keeps trying", "journalctl -u fleet-join"
    )


@contextmanager
def _replacing_state(say: Say) -> Iterator[None]:
    """Set etcd's data aside, and lock the setup services out while the state is rewritten."""
    system.stop(system.JOIN_UNIT)
    with system.exclusive():
        if aside := system.set_aside_etcd_data():
            say(f"The earlier data of etcd is now in {aside}; delete it when all is well")
        # From now on, the machine's config no longer describes its cluster. Also forget that it has
        # left a cluster, was ordered to change its role, or was found to be a clone.
        markers.OVERRIDES_SEED.set(PATHS)
        for marker in (markers.LEFT, markers.WANTED_ROLE, markers.CLONE):
            marker.clear(PATHS)
        system.enable(system.ETCD, system.FLEET)
        yield
        system.show_problem(PATHS, "")


def _install_data(new: Path) -> None:
    """Move restored data into etcd's directory, and its WAL into etcd's WAL directory, if any."""
    directory, wal = system.etcd_directories()
    if wal:
        wal.mkdir(0o700, parents=True, exist_ok=True)
        for path in (new / "member/wal").iterdir():
            files.write(wal / path.name, path.read_bytes(), mode=0o600)
            path.unlink()
        system.give_to_etcd(wal)
    (new / "member").rename(directory / "member")
    system.give_to_etcd(directory)
    files.sync_directory(directory)


async def _prepare_registry(
    prefix: str, machine_id: str, address: str, grace: int, pause_backups: bool
) -> RestoredCluster:
    tls = str(PATHS.ca), str(PATHS.root_certificate), str(PATHS.key)
    config = GatewayConfig((member_url(LOOPBACK, CLIENT_PORT),), 60.0, *tls)
    with closing(GatewayClient(config)) as etcd:
        try:
            return await restored_registry.prepare(
                GatewayStore(etcd, prefix), machine_id, address, grace, pause_backups=pause_backups
            )
        except StoreError as error:
            if "space exceeded" not in error.message:
                raise
            raise BackupError(
                "the restored data fills etcd's quota, so fleet cannot start",
                "raise ETCD_QUOTA_BACKEND_BYTES with `sudo systemctl edit etcd`, stop etcd, and"
                " repeat this command with --force",
            ) from error


def _start_fleet(network: bool) -> None:
    system.restart(system.FLEET)
    if network:
        system.enable(system.FLANNEL)
    units = (system.FLEET, system.FLANNEL) if network else (system.FLEET,)
    systemctl.run("--no-block", "start", *units)
    if not markers.JOINING.get(PATHS):
        # Start the units that were skipped at boot because the machine had not joined a cluster.
        system.start_skipped()


def etcdutl(*arguments: str) -> bytes:
    """Run etcdutl, and return its output."""
    done = proc.run(["etcdutl", *arguments], check=False)
    if done.returncode:
        lines = done.stderr.decode(errors="replace").splitlines() or ["etcdutl has failed"]
        # The output ends with a line `error: ...`, which a line `hint: ...` may follow.
        has_hint = len(lines) > 1 and "hint: " in lines[-1]
        hint = lines.pop().removeprefix("hint: ") if has_hint else ""
        raise BackupError(lines[-1].removeprefix("error: "), hint)
    return done.stdout


def _wait(condition: Callable[[], bool], problem: str, command: str) -> None:
    deadline = time.monotonic() + _TIMEOUT_S
    while time.monotonic() < deadline:
        with suppress(MembershipError):
            if condition():
                return
        time.sleep(_POLL_S)
    raise BackupError(problem, "see why", command=command)
