"""Whether and when the machine reboots, according to the reboot strategy and the reboot window.

`schedule` is called while an update is staged. It creates a transient systemd timer that starts
`update-reboot.service` shortly or in the reboot window, so no process has to wait.
"""

from __future__ import annotations

import contextlib
import datetime
import socket
from pathlib import Path
from typing import NamedTuple

from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.systemd import machine_id, systemctl
from services.update import settings
from services.update.agent import hooks, reboot_approval, reboot_timing
from services.update.agent.reboot_report import Report
from services.update.locksmith import notices
from services.update.machine import status
from services.update.machine.boot import boot_id, utc_now
from services.update.machine.status import State
from services.update.settings import Settings, Strategy

SERVICE = "update-reboot.service"
_TIMER = "update-reboot.timer"

MIN_REBOOT_DELAY = datetime.timedelta(seconds=10)
"""Minimum delay before the reboot, so that the client receives the result of the update."""

REQUESTED = Path("/run/strake/reboot-requested")
"""Exists after `locksmithctl send-need-reboot`, which asks for a reboot without an update."""


class RebootReason(NamedTuple):
    """A reason to reboot, and the time at which it arose.

    `version` is the staged version. It is empty if `request` asked for a reboot without an update.
    """

    version: str
    since: datetime.datetime


def pending_reboot(state: State) -> RebootReason | None:
    """Return the reason to reboot, if there is one."""
    if version := status.resting_status(state, boot_id()).version:
        return RebootReason(version, state.history[-1].time)
    with contextlib.suppress(FileNotFoundError):
        return RebootReason(
            "", datetime.datetime.fromtimestamp(REQUESTED.stat().st_mtime, datetime.UTC)
        )
    return None


def next_reboot(
    config: Settings, now: datetime.datetime, since: datetime.datetime | None = None
) -> datetime.datetime | None:
    """Return when to begin a reboot that is needed since `since`, or None if reboots are off."""
    if config.strategy is Strategy.OFF:
        return None
    return _timing(config, since).start(config.window, now)


def report(config: Settings, state: State, now: datetime.datetime) -> Report:
    """Describe the pending reboot and the reboot lock, for `strakectl status`."""
    pending = pending_reboot(state)
    at = None
    # `held` means that the update server has not allowed the reboot yet.
    held = reboot_approval.last_objection(config, state) is not None
    # If two reboots in a row have not started the staged version, for example because the firmware
    # prefers another disk, the machine stops rebooting for that version.
    is_given_up = pending is not None and pending.version and state.reboot_is_futile
    if pending is not None and not held and not is_given_up:
        at = next_reboot(config, now, pending.since)
    window = ""
    if at is not None and at > now and config.window is not None:
        opens = config.window.period(at).start == at
        relation = (
            "when the reboot window opens" if opens else "at this machine's time in the window"
        )
        window = f"{relation}: {config.window}"
    return Report(
        pending=pending is not None,
        at=at,
        window=window,
        postponed=notices.load(notices.POSTPONED) if at else None,
        holding=notices.load(notices.HOLDING),
        notes=(
            *hooks.skipped(hooks.DRAIN, "drain hook"),
            *hooks.skipped(hooks.HEALTH, "health check"),
        ),
        held=held,
    )


def own_wait() -> str:
    """Return the sentence that tells the update server why the machine has not rebooted yet.

    Only the machine's own reasons count, such as its reboot window or the reboot lock. The result
    is "" if no reboot is pending, if it is due now, or if it waits for the server itself.
    """
    try:
        config = settings.load()
        reboot = report(config, status.load(), utc_now())
    except StrakeError as error:
        return error.message
    if reboot.postponed is not None:  # The last attempt has failed, as when the lock was taken.
        return reboot.postponed.message
    if reboot.at is not None and reboot.window:
        return f"the machine reboots at {reboot.at:%Y-%m-%d %H:%M} UTC, {reboot.window}"
    if reboot.at is not None or reboot.held or not reboot.pending:
        return ""
    if config.strategy is Strategy.OFF:
        return off_reason(config)
    # The machine has given up rebooting for this version; see `report`.
    return "the reboot is left to the owner"


def schedule(delay: datetime.timedelta = MIN_REBOOT_DELAY) -> None:
    """Schedule the reboot according to the settings, replacing any earlier schedule.

    Raises:
        StrakeError: the timer cannot be created, or the settings cannot be read.
    """
    now = utc_now()
    config = settings.load()
    try:
        pending = pending_reboot(status.load())
    except status.StateError:
        pending = None
    at = next_reboot(config, now + delay, pending.since if pending else None)
    systemctl.run("stop", _TIMER, check=False)
    if at is None:
        print(f"a reboot is needed, but {off_reason(config)}")
        return
    print(f"reboot scheduled for {at:%Y-%m-%d %H:%M} UTC", flush=True)
    when = f"--on-calendar={at:%Y-%m-%d %H:%M:%S} UTC"
    # A reboot that is due soon gets a relative time. A calendar time could be in the past before a
    # slow machine has created the timer, which would then never fire.
    if at - now <= max(delay, datetime.timedelta(minutes=1)):
        when = f"--on-active={(at - now).total_seconds():.0f}s"
    # With PartOf=, stopping the service also postpones a reboot that has not begun yet.
    properties = (
        f"--timer-property={setting}" for setting in ("AccuracySec=1s", f"PartOf={SERVICE}")
    )
    proc.run(["systemd-run", "--quiet", f"--unit={SERVICE}", *properties, when])


def request() -> bool:
    """Ask for a reboot as if an update were staged. Return False if automatic reboots are off."""
    if settings.load().strategy is Strategy.OFF:
        return False
    if not REQUESTED.exists():
        REQUESTED.touch()
    systemctl.run("start", SERVICE)
    return True


def _timing(config: Settings, since: datetime.datetime | None) -> reboot_timing.Timing:
    """Return the inputs that decide when, within the reboot window, this machine reboots.

    Machines that use a reboot lock all try when the window opens, and the lock makes them take
    turns. Machines without a lock would all reboot at once, so each gets a fixed position in the
    window, from a hash of its identity. `since` is when the reboot became necessary. If that is
    unknown (None), the machine gets no position either.
    """
    if config.window is None:
        return reboot_timing.Timing()
    # Slow to import, and `strakectl status` needs them only with a window.
    from services.update.locksmith import discovery, locks

    if since is None or locks.choose(config, discovery.discover(config.values)) is not None:
        return reboot_timing.Timing(hooks_time())
    # The host name separates clones that share a machine ID.
    return reboot_timing.Timing(
        hooks_time(), since, reboot_timing.position(machine_id.read(), socket.gethostname())
    )


def hooks_time() -> datetime.timedelta:
    """Return the longest time that the drain hooks may take."""
    return datetime.timedelta(seconds=hooks.total_timeout(hooks.DRAIN))


def off_reason(config: Settings) -> str:
    """Return the sentence that says why automatic reboots are off."""
    return f"automatic reboots are off: {config.off_reason or 'REBOOT_STRATEGY=off'}"
