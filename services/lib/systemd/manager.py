"""An asyncio client for systemd's D-Bus interface, org.freedesktop.systemd1(5)."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any

from jeepney import DBusAddress, HeaderFields, Message, new_method_call
from jeepney.io.asyncio import DBusConnection, open_dbus_connection

from services.lib.runtime import tasks
from services.lib.systemd.bus import CONNECTION_ERRORS, MANAGER, NAME, PATH, values_of
from services.lib.systemd.bus import BusError as BusError
from services.lib.systemd.bus import SystemdError as SystemdError

_BUS = DBusAddress("/org/freedesktop/DBus", "org.freedesktop.DBus", "org.freedesktop.DBus")
_PROPERTIES = "org.freedesktop.DBus.Properties"
_CHANGES = (
    f"type='signal',interface='{_PROPERTIES}',member='PropertiesChanged',"
    f"path_namespace='{PATH}/unit',arg0='{NAME}.Unit'"
)
_JOBS = f"type='signal',interface='{NAME}.Manager',member='JobRemoved',path='{PATH}'"
_IN_FLIGHT = 32
"""The limit for concurrent calls. The bus allows 128 pending replies per connection."""
_SIGKILL = 9


@dataclass(frozen=True, slots=True)
class UnitStatus:
    """A unit's LoadState, ActiveState and SubState."""

    load: str
    active: str
    sub: str


@dataclass(frozen=True, slots=True)
class UnitChanged:
    """A signal that a unit's properties have changed. systemd sends one for every transition."""

    name: str
    properties: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class JobEnded:
    """A signal that a unit's job has ended, with a result such as `done` or `dependency`."""

    name: str
    job: str
    result: str


Signal = UnitChanged | JobEnded


class Systemd:
    """A client for the systemd manager. Its methods raise SystemdError and BusError."""

    def __init__(self, connection: DBusConnection) -> None:
        self._connection = connection
        self._replies: dict[int, asyncio.Future[Message | None]] = {}
        self._watchers: list[Callable[[Signal], None]] = []
        self._receiver = asyncio.create_task(self._receive())
        self._in_flight = asyncio.Semaphore(_IN_FLIGHT)
        self._reloading = asyncio.Lock()
        self._reloads_requested = 0
        self._reloads_done = 0

    async def status(self, names: Iterable[str]) -> Mapping[str, UnitStatus]:
        """Return the states of units. A queued job makes a unit activating or deactivating."""
        (rows,) = await self._call("ListUnitsByNames", "as", list(names))
        statuses = {}
        for name, _, load, active, sub, _, _, _, job_type, _ in rows:
            if job_type in ("start", "restart"):
                effective = "activating"
            elif job_type == "stop" and active == "active":
                effective = "deactivating"
            else:
                effective = active
            statuses[name] = UnitStatus(load, effective, sub)
        return statuses

    async def is_stopping(self, name: str) -> bool:
        """Return whether a unit has a stop job, as opposed to a restart job or no job."""
        (rows,) = await self._call("ListUnitsByNames", "as", [name])
        return any(job_type == "stop" for *_, job_type, _ in rows)

    async def start(self, name: str) -> str:
        """Queue a start job for a unit, and return the job's path without waiting for it."""
        return str((await self._call("StartUnit", "ss", name, "replace"))[0])

    async def restart(self, name: str) -> str:
        """Queue a restart job for a unit, and return the job's path. A stopped unit is started."""
        return str((await self._call("RestartUnit", "ss", name, "replace"))[0])

    async def stop(self, name: str) -> None:
        """Queue a stop job for a unit, without waiting for it to finish."""
        await self._call("StopUnit", "ss", name, "replace")

    async def kill(self, name: str) -> None:
        """Send SIGKILL to all processes of a unit."""
        await self._call("KillUnit", "ssi", name, "all", _SIGKILL)

    async def reset_failed(self, name: str) -> None:
        """Reset a unit's failed state, so that systemd can unload the unit."""
        await self._call("ResetFailedUnit", "s", name)

    async def is_loaded(self, name: str) -> bool:
        """Return whether systemd has a unit in memory. Unlike other methods, this loads nothing."""
        try:
            await self._call("GetUnit", "s", name)
        except SystemdError:
            return False
        return True

    async def get(self, name: str, key: str, interface: str = "Unit") -> Any:
        """Return a property of a unit from an interface such as `Unit` or `Service`."""
        unit = DBusAddress(unit_path(name), NAME, _PROPERTIES)
        ((_, value),) = await self._call("Get", "ss", f"{NAME}.{interface}", key, to=unit)
        return value

    async def needs_reload(self, name: str) -> bool:
        """Return whether a loaded unit's files have changed on disk since systemd read them."""
        return await self.is_loaded(name) and bool(await self.get(name, "NeedDaemonReload"))

    async def reload(self) -> None:
        """Run a daemon-reload. Calls that arrive during a reload share the next reload."""
        self._reloads_requested += 1
        ticket = self._reloads_requested
        async with self._reloading:
            if self._reloads_done < ticket:
                covered = self._reloads_requested
                await self._call("Reload")
                self._reloads_done = covered

    async def watch(
        self, changed: Callable[[Signal], None], subscribed: Callable[[], None]
    ) -> None:
        """Call `changed` with each signal, in order, until this task is cancelled.

        `subscribed` is called once no further signal can be missed.
        """
        self._watchers.append(changed)
        try:
            for rule in (_CHANGES, _JOBS):
                await self._call("AddMatch", "s", rule, to=_BUS)
            await self._call("Subscribe")
            subscribed()
            await asyncio.shield(self._receiver)  # It ends when the connection is lost.
            raise BusError
        finally:
            self._watchers.remove(changed)

    async def close(self) -> None:
        """Disconnect from the bus. Pending calls raise BusError."""
        await tasks.cancel(self._receiver)
        with suppress(OSError):
            await self._connection.close()

    async def _call(
        self, member: str, signature: str = "", *values: object, to: DBusAddress = MANAGER
    ) -> tuple[Any, ...]:
        async with self._in_flight:
            reply = await self._send(new_method_call(to, member, signature or None, values))
        if reply is None:
            raise BusError
        return values_of(reply)

    async def _send(self, call: Message) -> Message | None:
        """Return the reply to a method call, or None if the connection is lost."""
        if self._receiver.done():
            return None
        serial = next(self._connection.outgoing_serial)
        reply = self._replies[serial] = asyncio.get_running_loop().create_future()
        try:
            await self._connection.send(call, serial=serial)
            return await reply
        except OSError:
            return None
        finally:
            del self._replies[serial]

    async def _receive(self) -> None:
        """Dispatch replies and signals until the connection is lost.

        jeepney's DBusRouter is not used, because it offers no way to wait for a lost connection.
        """
        try:
            with suppress(OSError, EOFError):
                while True:
                    self._dispatch(await self._connection.receive())
        finally:
            for reply in self._replies.values():
                if not reply.done():
                    reply.set_result(None)

    def _dispatch(self, message: Message) -> None:
        fields = message.header.fields
        reply = self._replies.get(fields.get(HeaderFields.reply_serial))
        if reply is not None and not reply.done():
            reply.set_result(message)
        elif signal := _signal(message):
            for changed in self._watchers:
                changed(signal)


def _signal(message: Message) -> Signal | None:
    fields = message.header.fields
    member = fields.get(HeaderFields.member)
    if member == "PropertiesChanged":
        properties = {key: value for key, (_, value) in message.body[1].items()}
        return UnitChanged(unit_name_from_path(fields[HeaderFields.path]), properties)
    if member == "JobRemoved":
        _, job, name, result = message.body
        return JobEnded(name, job, result)
    return None


def unit_path(name: str) -> str:
    """Return the D-Bus object path of a unit."""
    escaped = re.sub(r"^[0-9]|[^A-Za-z0-9]", lambda match: f"_{ord(match[0]):02x}", name)
    return f"{PATH}/unit/{escaped}"


def unit_name_from_path(path: str) -> str:
    """Return the unit name that is escaped in a D-Bus object path."""
    last = path.rpartition("/")[2]
    data = re.sub(r"_([0-9a-f]{2})", lambda match: chr(int(match[1], 16)), last)
    return data.encode("latin-1").decode("utf-8", "replace")


@asynccontextmanager
async def connected() -> AsyncIterator[Systemd]:
    """Connect to the system bus and yield a systemd client. Raises BusError."""
    try:
        connection = await open_dbus_connection("SYSTEM")
    except CONNECTION_ERRORS as error:
        raise BusError(f"cannot connect to the system bus: {error}") from error
    systemd = Systemd(connection)
    try:
        yield systemd
    finally:
        await systemd.close()
