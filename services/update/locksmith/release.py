"""locksmith-release.service: uncordon the machine and release the reboot lock.

The service runs while there is a record, and systemd restarts it until it has finished. After a
reboot, the lock is released once the health checks have passed and the etcd member has caught up.
After a rollback it is kept, so that the other machines do not boot the same release. If the reboot
did not happen, the lock is released at once.
"""

from __future__ import annotations

import contextlib
import sys
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

from services.fleet.client.drain import LocalMachine
from services.fleet.client.errors import FleetError
from services.lib.errors import StrakeError
from services.lib.machine import workloads
from services.lib.systemd import systemctl
from services.update import settings
from services.update.locksmith import (
    discovery,
    downgrade,
    locks,
    member,
    notices,
    reboot_record,
    units,
)
from services.update.locksmith.errors import LockError, RebootPostponedError
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.locks import Lock
from services.update.locksmith.reboot_record import RebootRecord
from services.update.machine import boot, status
from services.update.machine.boot import boot_id
from services.update.machine.status import Result

SERVICE = "locksmith-release.service"
RETRY = 75
"""The exit status that makes systemd run a service again soon."""
REBOOTING = Path("/run/strake/rebooting")
"""Created when the reboot is requested. logind can delay the shutdown for a while."""
_SHUTDOWN_DELAY_S = 600
_HEALTH = "strake-health.service"

T = TypeVar("T")


def cancel(boot: str) -> None:
    """Undo the preparations for a reboot that did not happen in this boot. Raises StrakeError."""
    current = reboot_record.load()
    if current is None or current.boot_id != boot:
        return
    earlier = current.earlier
    try:
        _uncordon(current)
    finally:
        # A lock that an earlier reboot still holds is kept.
        if current.lock is not None and (earlier is None or not _same(earlier.lock, current.lock)):
            # The version was never booted, so it must not be reported as healthy.
            _release(replace(current, version=""))
    downgrade.remove()
    reboot_record.save(replace(earlier, cordoned=False) if earlier else None)


def finish(current: RebootRecord) -> None:
    """Complete a reboot. Raises StrakeError with the reason if that is not possible yet."""
    downgrade.remove()
    obstacle: StrakeError | None = None
    try:
        # This does not wait for the health checks, because they may need fleet's units.
        current = _uncordon(current)
    except LockError as error:
        obstacle = LockError(f"it cannot be uncordoned yet: {error.message}", error.hint)
    if current.lock is not None:
        # The check of the workloads may yet show that a rollback was not the release's fault.
        is_checking = workloads.is_checking()
        failed = not is_checking and _rolled_back(current)
        if failed:
            obstacle = _failure(current, current.lock)
        elif is_checking:
            obstacle = LockError("what ran before the update has not all come back yet")
        else:
            obstacle = _unhealthy(current) or obstacle
        if obstacle is None:
            _block_abandoned(current)
            _release_with_earlier(current, current.lock)
        elif _keep(current, obstacle.message, failed=failed):
            raise LockError(
                f"this machine holds the reboot lock: {obstacle.message}", obstacle.hint
            )
    # No lock is held any more, but the record stays until the machine is uncordoned.
    if current.cordoned:
        assert obstacle is not None
        raise LockError(
            f"this machine was drained for its reboot, and {obstacle.message}", obstacle.hint
        )
    reboot_record.save(None)


def _uncordon(current: RebootRecord) -> RebootRecord:
    if not current.cordoned:
        return current
    if units.load("fleet.service")[0].loaded:
        try:
            LocalMachine(current.machine).uncordon()
        except FleetError as error:
            raise LockError(error.message, error.hint) from error
        print("the machine takes fleet's units again", flush=True)
    current = replace(current, cordoned=False)
    # A full disk must not keep the lock from being released.
    with contextlib.suppress(RebootPostponedError):
        reboot_record.save(current)
    return current


def _rolled_back(current: RebootRecord) -> bool:
    """Return whether the machine is back on the release that it left, because of the new one."""
    if current.version in ("", current.running) or boot.running() != current.running:
        return False
    failure = workloads.WorkloadFiles().failure_of(current.version)
    if failure and failure.blame is workloads.Blame.ELSEWHERE:
        return False  # The same workloads fail on the old release.
    try:
        history = status.load().history
    except StrakeError:
        return True
    results = [entry.result for entry in history if str(entry.version) == current.version]
    # A dropped version was never booted. It is blamed only if an earlier installation of it failed.
    was_dropped_last = bool(results) and results[-1] == Result.DROPPED
    return Result.FAILED in results or not was_dropped_last


def _block_abandoned(current: RebootRecord) -> None:
    """Block a release that was left for another one before the machine became healthy with it.

    For example, an earlier reboot went to 401.0.0 and never released its lock, and this reboot went
    from 401.0.0 to 402.0.0. Then the other machines are kept from booting 401.0.0.
    """
    earlier = current.earlier
    if earlier and earlier.version == current.running and current.running != current.version:
        reason = f"release {earlier.version} did not become healthy"
        _keep(replace(current, version=earlier.version), reason, failed=True)


def _failure(current: RebootRecord, lock: Lock) -> LockError:
    return LockError(
        f"release {current.version} failed and was rolled back",
        "the other machines wait for a newer release; to let them go on, release the lock",
        command=lock.command("unlock", current.machine),
    )


def _unhealthy(current: RebootRecord) -> LockError | None:
    if systemctl.value(workloads.CHECK_UNIT, "ActiveState") == "failed":
        return LockError("what ran before the update has not come back")
    health = systemctl.show([_HEALTH], ("LoadState", "ActiveState")).get(_HEALTH, {})
    if health.get("ActiveState") == "failed":
        return LockError(
            "the health checks failed",
            "fix the cause, and run them again",
            command="sudo systemctl restart strake-health",
        )
    if health.get("ActiveState") != "active" and health.get("LoadState") != "masked":
        return LockError("the health checks have not passed yet")
    return _member_problem(current) if current.member else None


def _member_problem(current: RebootRecord) -> LockError | None:
    connection = current.lock.connection if isinstance(current.lock, EtcdLock) else None
    try:
        local = member.find_local(discovery.discover(settings.load().values), connection)
        if local:
            _, cluster = local
            problem = cluster.local_member.problem
        else:
            problem = "is not running"
    except StrakeError as error:
        problem = f"cannot be asked: {error.message}"
    return (
        LockError(f"its etcd member {problem}", command="journalctl -u etcd") if problem else None
    )


def _keep(current: RebootRecord, reason: str, *, failed: bool) -> bool:
    """Publish why the lock is kept. Return False if an operator has released it."""
    try:
        return _with_lock(current, lambda lock: lock.keep(current.holder(reason), failed=failed))
    except LockError:
        return True


def _release(current: RebootRecord) -> None:
    if current.lock is None:
        return
    try:
        _with_lock(current, lambda lock: lock.release(current.holder()))
    except LockError as error:
        raise LockError(
            f"the reboot lock cannot be released yet: {error.message}", error.hint
        ) from error
    print("the reboot lock is released", flush=True)


def _release_with_earlier(current: RebootRecord, lock: Lock) -> None:
    """Release this reboot's lock, and an earlier reboot's if that is another one."""
    _release(current)
    if current.earlier and not _same(current.earlier.lock, lock):
        with contextlib.suppress(LockError):  # The old lock's server may be gone for good.
            _release(current.earlier)


def _with_lock(current: RebootRecord, action: Callable[[Lock], T]) -> T:
    """Use the lock as it was taken or, if that fails, with the machine's current settings."""
    taken = current.lock
    assert taken is not None
    try:
        return action(taken)
    except LockError:
        config = settings.load()
        configured = locks.configured(config, discovery.discover(config.values))
        # Another attempt makes sense only with the same kind of lock, reached in another way.
        if type(configured) is not type(taken) or replace(configured, group=taken.group) == taken:
            raise
    return action(replace(configured, group=taken.group))


def _same(one: Lock | None, other: Lock) -> bool:
    """Return whether two locks are of the same kind and group."""
    return one is not None and (type(one), one.group) == (type(other), other.group)


def is_rebooting() -> bool:
    """Return whether the machine is shutting down, or is about to."""
    if systemctl.is_stopping():
        return True
    return REBOOTING.exists() and time.time() - REBOOTING.stat().st_mtime < _SHUTDOWN_DELAY_S


def main() -> int:
    """Make one attempt, and return `RETRY` if another one is needed."""
    with reboot_record.exclusive(wait=False) as alone:
        if not alone or is_rebooting():
            return RETRY
        try:
            cancel(boot_id())
            if (current := reboot_record.load()) is not None:
                finish(current)
        except StrakeError as error:
            notices.post(notices.HOLDING, error)
            return RETRY
    notices.clear(notices.HOLDING)
    return 0


if __name__ == "__main__":
    sys.exit(main())
