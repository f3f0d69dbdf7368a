"""update-reboot.service: take the reboot lock, warn logged-in users, drain the machine and reboot.

`reboot_schedule` starts the service. The reboot lock limits how many machines of a cluster reboot
at once. Draining moves fleet's units to other machines, and then runs the owner's drain hooks.
Several steps take minutes, and the settings or the staged update can change meanwhile, so
`_check_again` runs after each of them.

If the reboot cannot happen now, `main` exits. What starts the next try depends on the cause:

- The reboot lock is taken, etcd would lose its quorum, or `_check_again` objects. These are all a
  `LockError`. The exit status is `RETRY`, and systemd runs the service again soon.
- The update server does not allow the reboot (`HeldError`). The update agent asks the server at
  each update check, and schedules the reboot once it is allowed.
- Anything else fails, such as a drain hook. A timer starts the service again after `INTERVAL`.
"""

from __future__ import annotations

import contextlib
import datetime
import signal
import sys
import time
from collections.abc import Callable
from time import monotonic

from services.fleet.client.drain import DRAIN_TIMEOUT_S
from services.lib.errors import StrakeError
from services.lib.machine import workloads
from services.lib.proc import ProgramError
from services.update import settings
from services.update.agent import hooks, reboot_approval, reboot_notice, reboot_schedule
from services.update.agent.reboot_notice import NOTICE
from services.update.agent.reboot_schedule import (
    MIN_REBOOT_DELAY,
    SERVICE,
    hooks_time,
    next_reboot,
    off_reason,
    pending_reboot,
)
from services.update.agent.reboot_timing import Timing
from services.update.agent.schedule import INTERVAL
from services.update.errors import UpdateError
from services.update.locksmith import discovery, locks, notices, preparation, reboot_record
from services.update.locksmith.errors import LockError, RebootPostponedError
from services.update.locksmith.release import RETRY
from services.update.machine import boot, status
from services.update.machine.boot import boot_id, utc_now
from services.update.machine.status import Operation
from services.update.settings import Settings, Strategy

_RECHECK_S = 5
_STOP = "sudo systemctl stop update-reboot"
_WRITING = (Operation.DOWNLOADING, Operation.VERIFYING, Operation.FINALIZING)


def perform_reboot(
    config: Settings, version: str, sleep: Callable[[float], None] = time.sleep
) -> None:
    """Take the lock, warn logged-in users, drain the machine and reboot.

    Raises:
        HeldError: the update server does not allow the reboot, or cannot be asked.
        LockError: the reboot has to wait, and may be tried again soon.
        StrakeError: a hook or an inhibitor blocked the reboot, or it failed. Trying again soon
            would run the hooks over and over.
    """
    has_hooks = any(hooks.hooks(hooks.DRAIN))
    # A program that inhibits the shutdown postpones the reboot before the lock is taken. With drain
    # hooks it is too early to tell, because a hook may stop that program.
    if not has_hooks:
        preparation.check_inhibitors(RebootPostponedError)
    _check_notice_fits(config, reboot_notice.logged_in())
    _check_again(config, version)
    etcd = discovery.discover(config.values)
    lock = locks.choose(config, etcd)
    with (
        contextlib.ExitStack() as on_failure,
        preparation.preparing(lock, etcd, boot.running(), version, boot_id()) as prepared,
    ):
        notices.clear(notices.POSTPONED)
        # The update server is asked before the drain, and again right before the reboot.
        reboot_approval.obtain(config, status.load())
        warned = _give_notice(config, version, sleep)
        _check_again(config, version)
        workloads.finish_recording()
        if version:  # The next try may be days later, and needs a new record.
            on_failure.callback(workloads.start_recording)
        # fleet's running jobs get at most half of the time left before the hooks must begin.
        prepared.drain(min(DRAIN_TIMEOUT_S, _spare_time(config).total_seconds() / 2))
        _check_again(config, version)
        hooks.drain(hooks.DRAIN)
        if not warned:  # Somebody may have logged in meanwhile.
            _give_notice(config, version, sleep)
        reboot_approval.obtain(config, status.load())
        prepared.confirm()  # This checks the lock and etcd's quorum again.
        _check_again(config, version)
        prepared.reboot()
        on_failure.pop_all()


def _give_notice(config: Settings, version: str, sleep: Callable[[float], None]) -> bool:
    """Warn logged-in users and wait, or return False if there are none.

    A user who logs in during the wait is told how much of it is left.
    """
    terminals = reboot_notice.logged_in()
    if not terminals:
        return False
    _check_notice_fits(config, terminals)
    end = (utc_now() + NOTICE).astimezone()
    waiting = f"logged-in users have until {end:%H:%M %Z} to finish their work"
    notices.post(notices.POSTPONED, UpdateError(waiting, "to postpone it further", command=_STOP))
    warned: list[str] = []
    left = NOTICE.total_seconds()
    deadline = monotonic() + left
    while left > 0:
        if new := [name for name in terminals if name not in warned]:
            print(f"warning users on {', '.join(new)}", flush=True)
            message = reboot_notice.text(version, datetime.timedelta(seconds=left))
            is_first_warning = left >= NOTICE.total_seconds()
            reboot_notice.broadcast(message, [*new, "console"] if is_first_warning else new)
        sleep(min(_RECHECK_S, left))
        _check_again(config, version)
        warned = terminals
        with contextlib.suppress(ProgramError):
            terminals = reboot_notice.logged_in()
        left = min(left - _RECHECK_S, deadline - monotonic())  # The checks take time too.
    notices.clear(notices.POSTPONED)
    return True


def main() -> int:
    """Run update-reboot.service: reboot now if everything allows it, or else arrange a retry."""
    try:
        with reboot_record.exclusive(wait=True):
            return _attempt()
    except reboot_approval.HeldError as error:
        print(f"the reboot waits: {error.message}", flush=True)
        notices.clear(notices.POSTPONED)
    except LockError as error:
        _postpone(error)
        return RETRY
    except StrakeError as error:
        _postpone(error)
        with contextlib.suppress(StrakeError):
            reboot_schedule.schedule(INTERVAL)
    return 0


def _postpone(error: StrakeError) -> None:
    """Record why the reboot waits, for `strakectl status`.

    If this is the first postponement and its cause is a `LockError`, the update server is told too.
    Otherwise the server could take the waiting machine for one that has stopped reporting.
    """
    is_first = notices.load(notices.POSTPONED) is None
    notices.post(notices.POSTPONED, error)
    if is_first and isinstance(error, LockError):
        with contextlib.suppress(StrakeError):
            reboot_approval.announce_wait(settings.load(), status.load())


def _attempt() -> int:
    """Reboot if it is time, or else schedule the reboot. Return the exit status."""
    config = settings.load()
    now = utc_now()
    state = status.load()
    pending = pending_reboot(state)  # The staged update or the requested reboot, if there is one.
    if pending is None or config.strategy is Strategy.OFF:
        print(off_reason(config) if pending else "no update is staged")
        reboot_schedule.REQUESTED.unlink(missing_ok=True)
        notices.clear(notices.POSTPONED)
        return 0
    if (objection := reboot_approval.last_objection(config, state)) is not None:
        raise reboot_approval.HeldError(objection.text)
    at = next_reboot(config, now, pending.since)
    if at == now:
        perform_reboot(config, pending.version)
    elif at is not None and at - now <= MIN_REBOOT_DELAY:
        # The reboot is due within seconds. A timer could fire while this service is still running,
        # and would then have no effect, so systemd is asked to run the service again.
        return RETRY
    else:
        reboot_schedule.schedule()
    return 0


def _check_again(before: Settings, version: str) -> None:
    """Raise RebootPostponedError unless the reboot into `version` may still go ahead.

    `before` has the settings with which the reboot was planned, and its lock was chosen.
    """
    config = settings.load()
    now = utc_now()
    pending = pending_reboot(status.load())
    if config.strategy is Strategy.OFF:
        raise RebootPostponedError(off_reason(config))
    if pending is None or pending.version != version:
        raise RebootPostponedError("the update was cancelled or replaced before the reboot")
    if status.load_status().operation in _WRITING:
        raise RebootPostponedError("another release is being installed")
    if _lock_settings(config) != _lock_settings(before):
        raise RebootPostponedError("the settings of the reboot lock changed before the reboot")
    if config.window and config.window.next_open(now) != now:
        raise RebootPostponedError(
            "the reboot window closed before the machine was ready to reboot",
            "the window must have room for the notice to users, fleet's units and the drain hooks",
        )


def _check_notice_fits(config: Settings, terminals: list[str]) -> None:
    """Postpone the reboot if users are logged in, and the window is too short to warn them."""
    if terminals and _spare_time(config) < NOTICE:
        raise RebootPostponedError(
            f"users are logged in on {', '.join(terminals)}, and the rest of the reboot window is"
            " too short to give them 5 minutes of notice",
            "log out, or make the window longer",
        )


def _spare_time(config: Settings) -> datetime.timedelta:
    """Return how long the drain hooks can wait, if they are to end within the reboot window."""
    if config.window is None:
        return datetime.timedelta.max
    now = utc_now()
    return Timing(hooks_time()).latest_start(config.window.period(now)) - now


def _lock_settings(config: Settings) -> object:
    """Return the settings that select the reboot lock, in a form that can be compared."""
    keys = ("LOCKSMITHD_ENDPOINT", "LOCKSMITHD_GROUP")
    return config.strategy, config.fleet_lock_url, [config.values.get(key) for key in keys]


def _stopped(number: int, _frame: object) -> None:
    """Handle SIGTERM: record that the service was stopped, and then die of the signal.

    This process does not release the reboot lock. The systemd unit sees to that afterwards.
    """
    try:
        hint = "it is retried after the next update check, or with"
        command = f"sudo systemctl start {SERVICE}"
        notices.post(
            notices.POSTPONED, UpdateError(f"{SERVICE} was stopped", hint, command=command)
        )
    finally:
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, _stopped)
    sys.exit(main())
