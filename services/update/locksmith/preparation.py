"""Take a machine out of its cluster for a reboot.

    with preparing(…) as prepared:   # lock and quorum
        prepared.drain()             # fleet's units
        prepared.confirm()           # lock and quorum again
        prepared.reboot()

If the block raises an exception, the machine is uncordoned and the lock is released.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from services.fleet.client import drain as fleet_drain
from services.fleet.client.errors import FleetError
from services.lib.errors import StrakeError
from services.lib.release.version import parse_version
from services.lib.systemd import machine_id, systemctl
from services.update.errors import UpdateError
from services.update.locksmith import (
    downgrade,
    inhibitors,
    member,
    quorum,
    reboot_record,
    release,
    units,
)
from services.update.locksmith.connection import Connection
from services.update.locksmith.discovery import EtcdSetup
from services.update.locksmith.errors import LockError, RebootPostponedError
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.locks import Lock
from services.update.locksmith.reboot_record import RebootRecord


class RebootPreparation:
    """The steps before one reboot. All of them raise StrakeError."""

    def __init__(self, planned: RebootRecord, lock: Lock | None, etcd: EtcdSetup) -> None:
        self._planned = planned
        self._lock = lock
        self._etcd = etcd

    def acquire(self) -> None:
        """Take the lock, if the quorum allows the machine to leave.

        The quorum is checked first, so a machine that has to stay does not block the others.
        """
        if self._lock is None:
            self._check_quorum(frozenset())
            return

        def admit(leaving: frozenset[int]) -> int:
            """Check the quorum, save the record, and return the local etcd member's ID or 0.

            The lock calls this just before it is taken, with the other holders' members.
            """
            local = self._check_quorum(leaving)
            self._record(replace(self._planned, member=self._planned.member or local is not None))
            if local is None:
                return 0
            _, cluster = local
            return cluster.local

        before = reboot_record.load()
        version = self._planned.version
        state = f"updating to {version}" if version else "rebooting"
        try:
            self._lock.acquire(self._planned.holder(state), admit)
        except RebootPostponedError:
            if reboot_record.load() != before:
                reboot_record.save(before)  # The lock was refused, so there is nothing to release.
            raise
        print("the reboot lock is acquired", flush=True)

    def drain(self, timeout: float = fleet_drain.DRAIN_TIMEOUT_S) -> None:
        """Move fleet's units to other machines. Units that cannot move do not block the reboot."""
        if not (units.load("fleet.service")[0].active and fleet_drain.SOCKET.exists()):
            return
        fleet = fleet_drain.LocalMachine(self._planned.machine)
        try:
            cordoned = fleet.is_cordoned()
            if cordoned is None:  # the machine has not joined fleet's cluster
                return
            if not cordoned:
                self._record(replace(self._planned, cordoned=True))
            unmoved = fleet.drain(timeout)
        except (LockError, FleetError) as error:
            if self._lock is not None:
                raise LockError(error.message, error.hint) from error
            print(f"fleet's units were not drained: {error.message}", flush=True)
        else:
            except_for = f", except for {', '.join(unmoved)}" if unmoved else ""
            print(f"fleet's units have moved to other machines{except_for}", flush=True)

    def confirm(self) -> None:
        """Check the lock and the quorum again, and hand over etcd's leadership."""
        leaving = self._lock.confirm(self._planned.holder()) if self._lock else frozenset()
        if local := self._check_quorum(leaving):
            try:
                member.hand_over(*local, leaving)
            except LockError as error:  # etcd tries again when it is stopped.
                print(f"etcd's leadership was not transferred: {error.message}", flush=True)

    def reboot(self) -> None:
        """Reboot the machine."""
        planned = self._planned
        is_downgrade = planned.version and parse_version(planned.version) < parse_version(
            planned.running
        )
        if is_downgrade and reboot_record.PATH.exists():
            downgrade.install(planned)
        check_inhibitors(UpdateError)
        release.REBOOTING.touch()
        try:
            systemctl.run("reboot")
        except StrakeError:
            release.REBOOTING.unlink()
            raise

    def _record(self, changed: RebootRecord) -> None:
        reboot_record.save(changed)
        self._planned = changed

    def _check_quorum(
        self, leaving: frozenset[int]
    ) -> tuple[Connection, quorum.EtcdCluster] | None:
        """Return the local member's cluster, or None if no member is running on this machine."""
        try:
            local = member.find_local(self._etcd, _connection(self._lock))
        except LockError as error:
            if self._lock is None:  # Without a lock, only a known danger postpones the reboot.
                return None
            raise RebootPostponedError(
                f"etcd's quorum cannot be checked: {error.message}", error.hint
            ) from error
        if local is not None:
            _, cluster = local
            quorum.check(cluster, leaving)
        return local


@contextmanager
def preparing(
    lock: Lock | None, etcd: EtcdSetup, running: str, version: str, boot_id: str
) -> Iterator[RebootPreparation]:
    """Take the lock for a reboot into `version`, and undo everything if the block fails.

    The caller holds `reboot_record.exclusive`.
    """
    planned = plan(reboot_record.load(), lock, running, version, boot_id)
    prepared = RebootPreparation(planned, lock, etcd)
    try:
        prepared.acquire()
        yield prepared
    except BaseException:
        try:
            # The shutdown itself interrupts this process, and must not release the lock.
            if reboot_record.PATH.exists() and not release.is_rebooting():
                release.cancel(boot_id)
        except StrakeError:
            systemctl.run("start", "--no-block", release.SERVICE, check=False)
        raise


def check_inhibitors(kind: type[UpdateError]) -> None:
    """Raise `kind` if a program inhibits the shutdown."""
    if blockers := inhibitors.blocking():
        raise kind(
            f"the shutdown is inhibited by {'; '.join(blockers)}",
            "wait until that program has finished, or stop it",
        )


def plan(
    existing: RebootRecord | None, lock: Lock | None, running: str, version: str, boot_id: str
) -> RebootRecord:
    """Return the record for a reboot. It takes over what an existing record has not released."""
    if existing is None:
        return RebootRecord(
            machine_id.read(), secrets.token_hex(16), boot_id, running, version, lock
        )
    # A record of this boot is from an attempt that did not reboot, so it is no earlier reboot.
    earlier = existing.earlier if existing.boot_id == boot_id else existing
    return replace(
        existing,
        boot_id=boot_id,
        running=running,
        # A reboot without an update keeps the earlier version. If that release was rolled back,
        # the machine thus goes on holding the lock.
        version=version or (earlier.version if earlier else ""),
        lock=lock or existing.lock,
        earlier=replace(earlier, earlier=None) if earlier else None,
    )


def _connection(lock: Lock | None) -> Connection | None:
    return lock.connection if isinstance(lock, EtcdLock) else None
