"""systemd's manager, on the system bus."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from jeepney import DBusAddress, HeaderFields, MatchRule, Message, MessageType, new_method_call
from jeepney.bus_messages import message_bus
from jeepney.io.asyncio import DBusRouter, open_dbus_router
from jeepney.io.common import RouterClosed

from tools.errors import StrakeError

_NAME = "org.freedesktop.systemd1"
_PATH = "/org/freedesktop/systemd1"
_MANAGER = DBusAddress(_PATH, _NAME, f"{_NAME}.Manager")
_SIGKILL = 9


class SystemdError(StrakeError):
    """systemd refuses something."""

    def __init__(self, name: str, message: str) -> None:
        super().__init__(f"systemd: {message}")
        self.name = name


class BusError(StrakeError):
    """The message bus cannot be reached, or has ended."""


@dataclass(frozen=True, slots=True)
class UnitStatus:
    """What systemd says of a unit."""

    load: str
    active: str
    sub: str


class Systemd:
    """Its methods raise SystemdError and BusError."""

    def __init__(self, router: DBusRouter) -> None:
        self._router = router
        self._reloading = asyncio.Lock()
        self._asked = self._done = 0

    async def status(self, names: Iterable[str]) -> Mapping[str, UnitStatus]:
        """How units are. One that waits for its turn to start or stop counts as doing so."""
        (rows,) = await self._call("ListUnitsByNames", "as", list(names))
        found = {}
        for name, _, load, active, sub, _, _, _, job_type, _ in rows:
            starts, stops = (
                job_type in ("start", "restart"),
                (job_type, active) == ("stop", "active"),
            )
            shown = "activating" if starts else "deactivating" if stops else active
            found[name] = UnitStatus(load, shown, sub)
        return found

    async def ends(self, name: str) -> bool:
        """Whether a unit is being stopped, and not to be started anew."""
        (rows,) = await self._call("ListUnitsByNames", "as", [name])
        return any(job_type == "stop" for *_, job_type, _ in rows)

    async def start(self, name: str) -> None:
        """Have a unit started. It takes its time for that."""
        await self._call("StartUnit", "ss", name, "replace")

    async def restart(self, name: str) -> None:
        """Have a unit started, and stopped before if it runs."""
        await self._call("RestartUnit", "ss", name, "replace")

    async def stop(self, name: str) -> None:
        """Have a unit stopped."""
        await self._call("StopUnit", "ss", name, "replace")

    async def kill(self, name: str) -> None:
        """End all processes of a unit at once."""
        await self._call("KillUnit", "ssi", name, "all", _SIGKILL)

    async def forget_failure(self, name: str) -> None:
        """Take a failed unit for one that never ran, so that systemd can let go of it."""
        await self._call("ResetFailedUnit", "s", name)

    async def is_stale(self, name: str) -> bool:
        """Whether systemd knows a unit from other files than there are now."""
        try:
            (path,) = await self._call("GetUnit", "s", name)
        except SystemdError:
            return False
        unit = DBusAddress(path, _NAME, "org.freedesktop.DBus.Properties")
        ((_, stale),) = await self._send(
            new_method_call(unit, "Get", "ss", (f"{_NAME}.Unit", "NeedDaemonReload"))
        )
        return bool(stale)

    async def reload(self) -> None:
        """Have all files read again. Who asks while that is done shares the next time."""
        self._asked = mine = self._asked + 1
        async with self._reloading:
            if self._done < mine:
                now = self._asked
                await self._call("Reload")
                self._done = now

    async def _call(self, member: str, signature: str = "", *values: object) -> tuple[Any, ...]:
        return await self._send(new_method_call(_MANAGER, member, signature or None, values))

    async def _send(self, message: Message) -> tuple[Any, ...]:
        try:
            answer = await self._router.send_and_get_reply(message)
        except (RouterClosed, OSError) as error:
            raise BusError("the message bus has ended", "systemctl status dbus") from error
        if answer.header.message_type is MessageType.error:
            name = answer.header.fields.get(HeaderFields.error_name, "")
            raise SystemdError(name, str(answer.body[0]) if answer.body else name)
        return tuple(answer.body)

    async def watch(self, changed: Callable[[str], None]) -> None:
        """Tell the name of each unit that changes, for as long as this runs; "" when it begins."""
        rule = MatchRule(
            type="signal",
            interface="org.freedesktop.DBus.Properties",
            member="PropertiesChanged",
            path_namespace=f"{_PATH}/unit",
        )
        rule.add_arg_condition(0, f"{_NAME}.Unit")
        queue: asyncio.Queue[Message] = asyncio.Queue()
        with self._router.filter(rule, queue=queue):
            await self._send(message_bus.AddMatch(rule))
            await self._call("Subscribe")
            changed("")
            while True:
                message = await queue.get()
                changed(unescaped(message.header.fields[HeaderFields.path]))


def unescaped(path: str) -> str:
    """The name of the unit that an object on the bus stands for."""
    last = path.rpartition("/")[2]
    data = re.sub(r"_([0-9a-f]{2})", lambda found: chr(int(found[1], 16)), last)
    return data.encode("latin-1").decode("utf-8", "replace")


@asynccontextmanager
async def connected() -> AsyncIterator[Systemd]:
    """The manager of this machine. Raises BusError."""
    try:
        opened = open_dbus_router("SYSTEM")
        router = await opened.__aenter__()
    except (OSError, EOFError, KeyError) as error:
        raise BusError(f"cannot reach the message bus: {error}", "systemctl status dbus") from error
    try:
        yield Systemd(router)
    finally:
        await opened.__aexit__(None, None, None)
