"""The output of `strakectl status`, read from the agent's files.

The owner can require that independent rebuilders have reproduced a release. A release that still
lacks their signatures is *awaited*.

A machine downloads from a repository, which the output calls `server`. It may also have an *update
server*, which decides when it updates. `server_state` is what the update server last told it.
"""

from __future__ import annotations

import datetime
import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.machine import image_policy, workloads
from services.lib.release import architectures, development, flavors
from services.lib.release.version import Version, parse_version
from services.lib.systemd import systemctl
from services.lib.text.redaction import without_secrets
from services.update import settings
from services.update.agent import reboot_schedule, server_link, server_state
from services.update.agent.interface import CONTROL
from services.update.agent.reboot_report import Report as RebootReport
from services.update.agent.server_state import ServerState
from services.update.ctl import call
from services.update.extensions import report as extension_report
from services.update.machine import base, disk, status, support, system_disk
from services.update.machine.boot import boot_id, running, utc_now
from services.update.machine.status import Awaited, Failure, Operation, Result, State, Status
from services.update.repository import origin
from services.update.settings import Settings, SettingsError, Strategy
from services.update.settings.host import SettingsHost
from services.update.settings.model import ChannelSource

_ETC_NOTES = (Path("/var/lib/strake/etc/notes"), Path("/run/strake/etc/notes"))
"""One line for each file in /etc that could not be merged with the running release."""
_OPERATIONS = {
    Operation.IDLE: "idle",
    Operation.CHECKING_FOR_UPDATE: "checking for updates",
    Operation.UPDATE_AVAILABLE: "{version} is available",
    Operation.DOWNLOADING: "downloading {version}, {percent}%",
    Operation.VERIFYING: "verifying {version}",
    Operation.FINALIZING: "finalizing {version}",
    Operation.UPDATED_NEED_REBOOT: "{version} is staged, reboot required",
    Operation.REPORTING_ERROR_EVENT: "reporting an error",
}
_MODIFIED = {
    development.IMAGE: "a development image, not this release",
    development.FILES: "by pushed files, until the next reboot",
}


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The data behind `strakectl status`. `errors` are for files that could not be read.

    `state` is what the agent remembers, such as the staged release, the pin and the history.
    `status` is the operation that it is carrying out now, such as a download.
    """

    version: str
    settings: Settings
    state: State
    status: Status
    reboot: RebootReport = field(default_factory=RebootReport)
    errors: tuple[StrakeError, ...] = ()
    extensions: extension_report.Report = field(default_factory=extension_report.Report)
    machine_notes: tuple[str, ...] = ()
    """Warnings about the disks and about /etc."""
    expired: origin.Acceptance | None = None
    """Set if the metadata that the machine accepted last had expired."""
    server_state: ServerState = field(default_factory=ServerState)
    flavor: str = flavors.LEAN
    support_end: datetime.date | None = None
    modified: str = ""
    """What `./strake push` has changed; see `development.modification`."""

    @property
    def notes(self) -> list[str]:
        """All warnings."""
        found = [
            *self.settings.notes,
            *origin.notes(self.settings, self.expired),
            *self.reboot.notes,
            *self.extensions.notes,
            *self.machine_notes,
        ]
        if self.settings.flavor not in ("", self.flavor):
            found.append(
                f"FLAVOR={flavors.label(self.settings.flavor)} applies from the next release that"
                f" is installed; the running flavor is {flavors.label(self.flavor)}"
            )
        if self.state.reboot_is_futile:
            found.append(
                f"two reboots have not started {self.state.staged}: automatic reboots are off;"
                " check the firmware's boot order, and `sudo bootctl status` for a default entry"
            )
        return found

    @property
    def awaited(self) -> Awaited | None:
        """The release that waits for rebuilders, or None.

        The stored record can be out of date, because the agent of an older release never clears it.
        It is ignored if no rebuilders are required any more, or if its release is running or
        staged.
        """
        found = self.state.awaited
        installed = (self.version, str(self.state.staged))
        is_current = (
            found and self.settings.rebuilder_policy.required and found.version not in installed
        )
        return found if is_current else None

    @property
    def failure(self) -> Failure | None:
        """The error of the last attempt, if it failed."""
        return self.status.failure or self.state.last_error


def read_snapshot(active_units: frozenset[str] = frozenset()) -> Snapshot:
    """Read the agent's files. An unreadable file is reported, and the others are still read.

    The settings depend on whether some units are active. The caller may name those that it knows to
    be active in `active_units`, and systemd is not asked about them.
    """
    errors = []
    config = Settings()
    state = State()
    try:
        config = settings.load(SettingsHost(active_units=active_units))
    except StrakeError as error:
        errors.append(error)
        reason = error.message
        config = Settings(strategy=Strategy.OFF, off_reason=reason, updates_off_reason=reason)
    try:
        state = with_boot_result(status.load())
    except StrakeError as error:
        errors.append(error)
    current = status.load_status()
    # `Status()` means that no operation is recorded. `resting_status` then returns "staged, reboot
    # required" if an update was staged in this boot, and otherwise "idle".
    if current == Status():
        current = status.resting_status(state, boot_id())
    pending = reboot_schedule.report(config, state, utc_now())
    notes = (*system_disk.notes(), *_etc_notes(), *image_policy.engine_warnings())
    extensions = extension_report.read()
    return Snapshot(
        version=running(),
        settings=config,
        state=state,
        status=current,
        reboot=pending,
        errors=tuple(errors),
        extensions=extensions,
        machine_notes=notes,
        expired=origin.accepted(),
        server_state=server_state.load(),
        flavor=flavors.running(),
        support_end=support.end(),
        modified=development.modification(),
    )


def _etc_notes() -> Iterator[str]:
    for path in _ETC_NOTES:
        with suppress(OSError):
            yield from filter(None, path.read_text(errors="replace").splitlines())


def with_boot_result(state: State) -> State:
    """Return the state with the result of an update that was staged before this boot.

    The agent records that result only some time after the boot. Until then, the stored state would
    show a release as staged although it has been marked good, or was rolled back.
    """
    if state.staged is None or state.staged_during == boot_id():
        return state
    boot_unconfirmed = not systemctl.is_active("boot-complete.target")
    version = parse_version(running())
    failure = workloads.WorkloadFiles().failure_of(state.staged)
    with suppress(StrakeError):
        state = state.after_boot(
            version, boot_id(), boot_unconfirmed=boot_unconfirmed, result=_boot_result
        )
    return state.with_cause(failure, utc_now()) if failure else state


def _boot_result(version: Version) -> Result:
    """Return what became of a staged version that is not running. Raises StrakeError."""
    # Without a system disk, there are no boot entries that could show another result.
    if system_disk.find() is None:
        return Result.FAILED
    if os.geteuid() == 0:
        return disk.boot_result(version)
    with call.connect() as connection:  # only root can read the ESP
        (result,) = call.call(connection, CONTROL, "GetBootResult", "s", (str(version),))
    return Result(str(result))


def as_json(snapshot: Snapshot, now: datetime.datetime) -> dict[str, object]:
    """Return the output of `strakectl status --json`. Empty values are null."""
    state = snapshot.state
    error = snapshot.failure
    retry_after = _retry_after(state, now)
    return {
        "version": snapshot.version,
        "modified": snapshot.modified or None,
        "base_date": base.DATE,
        "flavor": snapshot.flavor,
        "architecture": architectures.running().name,
        "support_end": snapshot.support_end.isoformat() if snapshot.support_end else None,
        "channel": snapshot.settings.effective_channel(state),
        "channel_source": snapshot.settings.channel_source(state),
        "server": _server(snapshot)[0] or None,
        "update_server": _update_server(snapshot),
        "operation": snapshot.status.operation,
        "progress": snapshot.status.progress,
        "new_version": snapshot.status.version or None,
        **snapshot.reboot.as_json(),
        "pin": str(state.pin) if state.pin else None,
        "failed": [str(version) for version in sorted(state.failed)],
        "rejected": [str(version) for version in sorted(state.rejected)],
        "last_check": state.last_check.isoformat() if state.last_check else None,
        "retry_after": retry_after.isoformat() if retry_after else None,
        "error": error
        and {"message": error.message, "hint": error.hint, "time": error.time.isoformat()},
        "automatic_updates": not snapshot.settings.updates_off_reason,
        "automatic_reboots": snapshot.settings.strategy is not Strategy.OFF
        and not state.reboot_is_futile,
        "strategy": snapshot.settings.strategy,
        "window": str(snapshot.settings.window or "") or None,
        "rate_limit": snapshot.settings.rate_limit or None,
        "metadata": origin.as_json(snapshot.settings, snapshot.expired),
        "rebuilders": _rebuilders(snapshot),
        "extensions": snapshot.extensions.as_json(),
        "notes": [*snapshot.notes, *(problem.message for problem in snapshot.errors)],
    }


def as_text(snapshot: Snapshot, now: datetime.datetime) -> str:
    """Return the output of `strakectl status`. Fields without a value are omitted."""
    return "\n".join(f"{name + ':':12}{value}" for name, value in _lines(snapshot, now) if value)


def _lines(snapshot: Snapshot, now: datetime.datetime) -> Iterator[tuple[str, str]]:
    state = snapshot.state
    template = _OPERATIONS[snapshot.status.operation]
    yield "version", snapshot.version
    yield "modified", _MODIFIED.get(snapshot.modified, "")
    yield "base", base.DATE
    yield "flavor", "" if snapshot.flavor == flavors.LEAN else snapshot.flavor
    yield "channel", _channel(snapshot)
    yield "server", "".join(_server(snapshot))
    update_server = _update_server(snapshot) or {}
    if update_server:
        yield "group", f"{update_server['group']}, on the update server {update_server['url']}"
    if rate := snapshot.settings.rate_limit:
        yield "rate limit", f"{rate:,} bytes per second"
    percent = int(snapshot.status.progress * 100)
    yield "status", template.format(version=snapshot.status.version, percent=percent)
    yield from _waiting_lines(snapshot, update_server)
    yield from snapshot.reboot.lines()
    # The lines about a pending reboot may have shown the window already.
    if snapshot.settings.window is not None and not snapshot.reboot.window:
        yield "window", str(snapshot.settings.window)
    yield from _release_lines(state)
    yield from _check_lines(state, update_server, now)
    yield from _error_lines(snapshot)
    yield from snapshot.extensions.lines()
    yield "warning", support.warning(snapshot.support_end, now.date())
    for note in snapshot.notes:
        yield "note", note


def _waiting_lines(
    snapshot: Snapshot, update_server: dict[str, object]
) -> Iterator[tuple[str, str]]:
    awaited = snapshot.awaited
    server_reason = snapshot.server_state.waiting
    # The update server's reason may only repeat that the release waits for rebuilders.
    is_repeated = awaited and server_reason and server_reason.text.startswith(awaited.message)
    if update_server and server_reason and not is_repeated:
        yield "waiting", server_reason.text
    if awaited:
        yield "waiting", awaited.message
        yield "hint", awaited.hint
    if (policy := snapshot.settings.rebuilder_policy).required:
        names = ", ".join(rebuilder.name for rebuilder in policy.rebuilders)
        yield "rebuilders", f"{policy.required} required, of: {names}"


def _release_lines(state: State) -> Iterator[tuple[str, str]]:
    yield "pin", f"{state.pin} (remove with: strakectl unpin)" if state.pin else ""
    yield "failed", ", ".join(map(str, sorted(state.failed - state.rejected)))
    if rejected := ", ".join(map(str, sorted(state.rejected))):
        yield "rejected", f"{rejected} (rolled back by hand)"


def _check_lines(
    state: State, update_server: dict[str, object], now: datetime.datetime
) -> Iterator[tuple[str, str]]:
    yield "last check", local_time(state.last_check) if state.last_check else "never"
    if retry_after := _retry_after(state, now):
        yield "next check", f"not before {local_time(retry_after)}, as the server asked"
    elif retry_at := state.retry_at(now):
        yield "next check", f"not before {local_time(retry_at)}, to try the last release again"
    elif seconds := update_server.get("poll_interval"):
        yield "next check", f"every {seconds} s, as the update server asked"
    if count := update_server.get("unsent_events"):
        yield "reports", f"{count} not yet delivered to the update server"


def _error_lines(snapshot: Snapshot) -> Iterator[tuple[str, str]]:
    if snapshot.failure is not None:
        yield "error", f"{snapshot.failure.message} ({local_time(snapshot.failure.time)})"
        yield "hint", snapshot.failure.hint
    for error in snapshot.errors:
        yield "error", error.message
        yield "hint", error.hint


def _rebuilders(snapshot: Snapshot) -> dict[str, object] | None:
    """Return the `rebuilders` object of the JSON output, or None if none are required."""
    policy = snapshot.settings.rebuilder_policy
    awaited = snapshot.awaited
    if not policy.applies:
        return None
    return {
        "required": policy.required or None,
        "trusted": [rebuilder.name for rebuilder in policy.rebuilders],
        "waiting": asdict(awaited) if awaited else None,
        "error": policy.error.message if policy.error else None,
    }


def _retry_after(state: State, now: datetime.datetime) -> datetime.datetime | None:
    """Return the time until which the server asked to be left alone, if that still applies.

    It applies if the last attempt failed, and the time is in the future.
    """
    is_in_future = state.retry_after is not None and state.retry_after > now
    return state.retry_after if state.last_error and is_in_future else None


def _channel(snapshot: Snapshot) -> str:
    channel = snapshot.settings.effective_channel(snapshot.state)
    source = {
        ChannelSource.COMMAND: "set with --channel",
        ChannelSource.SETTINGS: "set with GROUP",
        ChannelSource.RELEASE: f"the most stable channel that had {snapshot.state.chosen_for}",
        ChannelSource.FIRST_CHECK: "followed since the first update check",
        ChannelSource.IMAGE: "the image's default",
        ChannelSource.UNDECIDED: "until the first update check finds this release's channel",
    }[snapshot.settings.channel_source(snapshot.state)]
    return f"{channel} ({source})" if channel else ""


def _update_server(snapshot: Snapshot) -> dict[str, object] | None:
    """Return the `update_server` object of the JSON output, or None if there is no server."""
    channel = snapshot.settings.effective_channel(snapshot.state)
    found = snapshot.server_state
    if not (url := snapshot.settings.update_server_url(channel)):
        return None
    interval = max(found.poll_interval_s, server_link.MIN_INTERVAL_S)
    # The server can only make checks more frequent than the timer. 0 means that it has not asked.
    is_interval_used = 0 < found.poll_interval_s < server_link.TIMER_INTERVAL_S
    return {
        "url": without_secrets(url),
        "group": snapshot.settings.group or channel,
        "waiting": found.waiting and {"code": found.waiting.code, "message": found.waiting.text},
        "poll_interval": interval if is_interval_used else None,
        "unsent_events": len(found.outbox),
    }


def _server(snapshot: Snapshot) -> tuple[str, str]:
    """Return the pair (repository URL, reason why there is none). At most one of them is set.

    Both are empty if the settings could not be read, because that error is shown by itself.
    """
    if any(isinstance(error, SettingsError) for error in snapshot.errors):
        return "", ""
    try:
        channel = snapshot.settings.effective_channel(snapshot.state)
        return snapshot.settings.repository_url(channel), ""
    except SettingsError as error:
        return "", f"none: {error.message}; {error.hint}"


def local_time(time: datetime.datetime) -> str:
    return time.astimezone().strftime("%Y-%m-%d %H:%M %Z")
