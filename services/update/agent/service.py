"""The com.coreos.update1 D-Bus service.

The `Manager` interface is compatible with CoreOS's update_engine. The `Control` interface serves
`strakectl` and the timer, which calls `Check`. The service is bus-activated, and exits after a few
idle seconds.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable
from typing import Any

from jeepney.io.blocking import DBusConnection, open_dbus_connection

from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.machine import workloads
from services.lib.release.version import Version, parse_version
from services.lib.systemd import systemctl
from services.update import settings
from services.update.agent import reboot_schedule
from services.update.agent.bus import Method, Object, Service, Values
from services.update.agent.engine import Engine, Environment
from services.update.agent.installer_protocol import Installer
from services.update.agent.interface import CONTROL, MANAGER, NAME, PATH, REFUSED, STATUS_SIGNATURE
from services.update.agent.server_link import ServerAccess
from services.update.machine import status
from services.update.machine.boot import boot_id, utc_now
from services.update.machine.status import Status
from services.update.repository.origin import Origin
from services.update.settings import secrets
from services.update.settings.host import SettingsHost

_TIMER = "update-engine.timer"
_CHECK = "update-engine-check"

_MIN_PROGRESS_STEP = 0.01
_MAX_SILENCE_S = 10.0
"""Progress is published when it has advanced by 1%, or after this many seconds."""

_INTROSPECTION_XML = """\
<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "http://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<node>
 <interface name="com.coreos.update1.Manager">
  <method name="AttemptUpdate"/>
  <method name="ResetStatus"/>
  <method name="GetStatus">
   <arg name="last_checked_time" type="x" direction="out"/>
   <arg name="progress" type="d" direction="out"/>
   <arg name="current_operation" type="s" direction="out"/>
   <arg name="new_version" type="s" direction="out"/>
   <arg name="new_size" type="x" direction="out"/>
  </method>
  <signal name="StatusUpdate">
   <arg name="last_checked_time" type="x"/>
   <arg name="progress" type="d"/>
   <arg name="current_operation" type="s"/>
   <arg name="new_version" type="s"/>
   <arg name="new_size" type="x"/>
  </signal>
 </interface>
 <interface name="com.coreos.update1.Control">
  <method name="Attempt">
   <arg name="staged" type="s" direction="out"/>
   <arg name="why" type="s" direction="out"/>
  </method>
  <method name="Check"/>
  <method name="ConfirmReboot">
   <arg name="objection" type="s" direction="out"/>
  </method>
  <method name="GetBootResult">
   <arg name="version" type="s" direction="in"/>
   <arg name="result" type="s" direction="out"/>
  </method>
  <method name="GetReleases">
   <arg name="json" type="s" direction="out"/>
  </method>
  <method name="GetLastError">
   <arg name="time" type="x" direction="out"/>
   <arg name="message" type="s" direction="out"/>
   <arg name="hint" type="s" direction="out"/>
  </method>
  <method name="Preview">
   <arg name="version" type="s" direction="in"/>
   <arg name="channel" type="s" direction="in"/>
   <arg name="json" type="s" direction="out"/>
  </method>
  <method name="Update">
   <arg name="version" type="s" direction="in"/>
   <arg name="channel" type="s" direction="in"/>
   <arg name="staged" type="s" direction="out"/>
   <arg name="why" type="s" direction="out"/>
   <arg name="size" type="t" direction="out"/>
  </method>
  <method name="PreviewFrom">
   <arg name="version" type="s" direction="in"/>
   <arg name="channel" type="s" direction="in"/>
   <arg name="origin" type="(ssb)" direction="in"/>
   <arg name="json" type="s" direction="out"/>
  </method>
  <method name="UpdateFrom">
   <arg name="version" type="s" direction="in"/>
   <arg name="channel" type="s" direction="in"/>
   <arg name="origin" type="(ssb)" direction="in"/>
   <arg name="staged" type="s" direction="out"/>
   <arg name="why" type="s" direction="out"/>
   <arg name="size" type="t" direction="out"/>
  </method>
  <method name="Rollback">
   <arg name="staged" type="s" direction="out"/>
   <arg name="why" type="s" direction="out"/>
  </method>
  <method name="Pin">
   <arg name="version" type="s" direction="in"/>
  </method>
  <method name="Unpin"/>
 </interface>
 <interface name="org.freedesktop.DBus.Introspectable">
  <method name="Introspect">
   <arg name="xml" type="s" direction="out"/>
  </method>
 </interface>
 <interface name="org.freedesktop.DBus.Peer">
  <method name="Ping"/>
 </interface>
</node>
"""


def on_bus(engine: Engine) -> Object:
    """Return the D-Bus object that exposes the engine."""

    def optional_version(version: str) -> Version | None:
        return parse_version(version) if version else None

    def preview(version: str, channel: str, origin: tuple[Any, ...] = ()) -> Values:
        found = engine.preview(optional_version(version), channel, Origin(*origin))
        return (json.dumps(found.as_json()),)

    def update(version: str, channel: str, origin: tuple[Any, ...] = ()) -> Values:
        outcome = engine.update(optional_version(version), channel, Origin(*origin))
        return str(outcome.staged or ""), outcome.why, outcome.size

    def attempt() -> Values:
        outcome = engine.attempt()
        return str(outcome.staged or ""), outcome.why

    def roll_back() -> Values:
        outcome = engine.roll_back()
        return str(outcome.staged or ""), outcome.why

    methods = {
        (MANAGER, "GetStatus"): Method("", STATUS_SIGNATURE, engine.recorder.legacy_status),
        (MANAGER, "AttemptUpdate"): Method(
            "",
            "",
            _discard_result(engine.attempt),
            long_running=True,
            reply_immediately=True,
            before_reply=engine.recorder.announce_attempt,
        ),
        (MANAGER, "ResetStatus"): Method("", "", engine.reset, long_running=True),
        (CONTROL, "Check"): Method("", "", engine.check, long_running=True, reply_immediately=True),
        (CONTROL, "Attempt"): Method("", "ss", attempt, long_running=True),
        (CONTROL, "ConfirmReboot"): Method(
            "", "s", lambda: (engine.confirm_reboot(),), long_running=True
        ),
        (CONTROL, "GetBootResult"): Method("s", "s", _boot_result),
        (CONTROL, "GetReleases"): Method("", "s", _releases),
        (CONTROL, "GetLastError"): Method("", "xss", engine.recorder.last_error),
        (CONTROL, "Preview"): Method("ss", "s", preview, long_running=True),
        (CONTROL, "Update"): Method("ss", "sst", update, long_running=True),
        (CONTROL, "PreviewFrom"): Method("ss(ssb)", "s", preview, long_running=True),
        (CONTROL, "UpdateFrom"): Method("ss(ssb)", "sst", update, long_running=True),
        (CONTROL, "Rollback"): Method("", "ss", roll_back, long_running=True),
        (CONTROL, "Pin"): Method(
            "s", "", lambda text: engine.pin(parse_version(text)), long_running=True
        ),
        (CONTROL, "Unpin"): Method("", "", lambda: engine.pin(None), long_running=True),
    }
    return Object(NAME, PATH, methods, _INTROSPECTION_XML, REFUSED)


def _boot_result(version: str) -> Values:
    from services.update.machine import disk

    return (str(disk.boot_result(parse_version(version))),)


def _releases() -> Values:
    """List the releases in the slots and on STATE, for callers that cannot read the disk."""
    from services.update.history import inventory

    return (inventory.to_json(inventory.of_this_machine()),)


def _discard_result(handler: Callable[[], object]) -> Callable[[], None]:
    def done() -> None:
        handler()

    return done


class StatusPublisher:
    """A rate-limited callback that writes status.json and emits the StatusUpdate signal."""

    def __init__(self, signal: Callable[[], None], clock: Callable[[], float]) -> None:
        self._signal = signal
        self._clock = clock
        self._last = Status()
        self._time = 0.0

    def __call__(self, current: Status) -> None:
        """Publish the status if it has changed enough, or if enough time has passed."""
        now = self._clock()
        advanced = abs(current.progress - self._last.progress) >= _MIN_PROGRESS_STEP
        same = (current.operation, current.version) == (self._last.operation, self._last.version)
        if same and not advanced and now - self._time < _MAX_SILENCE_S:
            return
        self._last = current
        self._time = now
        status.save_status(current)
        self._signal()


def run(connection: DBusConnection, installer: Callable[[], Installer]) -> None:
    """Serve update requests on a bus connection until the service is idle."""

    def emit_status() -> None:
        service.signal(MANAGER, "StatusUpdate", STATUS_SIGNATURE, engine.recorder.legacy_status())

    env = Environment(
        installer=installer,
        settings=settings.load,
        schedule_reboot=reboot_schedule.schedule,
        on_status=StatusPublisher(emit_status, time.monotonic),
        boot_id=boot_id(),
        now=utc_now,
        server=ServerAccess(_schedule_check, reboot_schedule.own_wait),
        is_reboot_requested=reboot_schedule.REQUESTED.exists,
        record_workloads=workloads.start_recording,
        is_checking_workloads=workloads.is_checking,
    )
    engine = Engine(env)
    service = Service(connection, on_bus(engine))
    service.serve()
    if not service.was_called:
        _resume_checks()


def _resume_checks() -> None:
    """Start the timer again, which `systemctl stop update-engine` stops along with the agent.

    Only a start by hand does this. If the unit wanted the timer, so would every status query.
    """
    if not settings.load().updates_off_reason:
        systemctl.run("--no-block", "start", _TIMER, check=False)


def _schedule_check(seconds: float) -> None:
    """Start an additional check after some seconds. With 0, only cancel the one that is planned.

    The transient timer depends on the regular one, so whatever stops periodic checks stops both.
    """
    systemctl.run("stop", f"{_CHECK}.timer", check=False)
    if seconds:
        properties = ("AccuracySec=1s", f"Requisite={_TIMER}", f"After={_TIMER}")
        argv = ["systemd-run", "--quiet", f"--unit={_CHECK}.service", f"--on-active={seconds:.0f}s"]
        proc.run([*argv, *(f"--timer-property={each}" for each in properties)], check=False)


def _installer() -> Installer:
    """Import the installer lazily, so that status queries do not load TUF and cryptography."""
    from services.update.agent.installer import this_machine

    return this_machine()


def main() -> int:
    """Run the service on the system bus."""
    secrets.protect(SettingsHost())
    try:
        with open_dbus_connection("SYSTEM") as connection:
            run(connection, _installer)
    except StrakeError as error:
        sys.exit(error.render())
    return 0


if __name__ == "__main__":
    sys.exit(main())
