"""The systemd client, against a fake message bus."""

from __future__ import annotations

import asyncio
import uuid
from contextlib import asynccontextmanager

import pytest
from jeepney import DBusAddress, HeaderFields, Parser, new_error, new_method_return, new_signal

from services.lib.systemd.manager import (
    BusError,
    JobEnded,
    SystemdError,
    UnitChanged,
    connected,
    unit_name_from_path,
    unit_path,
)

UNIT = DBusAddress(
    "/org/freedesktop/systemd1/unit/web_401_2eservice", interface="org.freedesktop.DBus.Properties"
)
CHANGE = ("org.freedesktop.systemd1.Unit", {"SubState": ("s", "dead")}, [])
JOB = (7, "/job/7", "web@1.service", "dependency")


async def serve(reader, writer):
    """Act as systemd: accept StartUnit, reject StopUnit, and disconnect on Reload."""
    await reader.readline()
    writer.write(b"OK " + b"0" * 32 + b"\r\n")
    await reader.readline()
    parser = Parser()
    while data := await reader.read(1 << 16):
        for call in parser.feed(data):
            replies = [new_method_return(call, "s", (":1.1",))]
            match call.header.fields[HeaderFields.member]:
                case "StopUnit":
                    replies = [new_error(call, "systemd1.NoSuchUnit", "s", ("not loaded",))]
                case "Subscribe":
                    replies.append(new_signal(UNIT, "PropertiesChanged", "sa{sv}as", CHANGE))
                    replies.append(new_signal(UNIT, "JobRemoved", "uoss", JOB))
                case "Reload":
                    writer.close()
                    return
            writer.writelines(reply.serialise(serial=1) for reply in replies)
    writer.close()


@pytest.fixture
def bus(monkeypatch):
    name = uuid.uuid4().hex
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", f"unix:abstract={name}")

    @asynccontextmanager
    async def opened():
        server = await asyncio.start_unix_server(serve, f"\0{name}")
        async with asyncio.timeout(60), server, connected() as systemd:
            yield systemd

    return opened


def test_more_concurrent_calls_than_the_socket_buffer_holds(bus):
    async def run():
        async with bus() as systemd:
            return await asyncio.gather(*(systemd.start(f"a@{n}.service") for n in range(2000)))

    assert len(asyncio.run(run())) == 2000


def test_error_reply_keeps_its_dbus_name(bus):
    async def run():
        async with bus() as systemd:
            await systemd.stop("a.service")

    with pytest.raises(SystemdError, match="not loaded") as caught:
        asyncio.run(run())
    assert caught.value.name == "systemd1.NoSuchUnit"


def test_watch_reports_changes_until_the_connection_is_lost(bus):
    async def run():
        async with bus() as systemd:
            changes = asyncio.Queue()
            watching = asyncio.create_task(systemd.watch(changes.put_nowait, lambda: None))
            assert await changes.get() == UnitChanged("web@1.service", {"SubState": "dead"})
            assert await changes.get() == JobEnded("web@1.service", "/job/7", "dependency")
            for ending in (systemd.reload(), watching, systemd.start("a.service")):
                with pytest.raises(BusError, match="lost the connection"):
                    await ending

    asyncio.run(run())


@pytest.mark.usefixtures("bus")
def test_no_bus():
    with pytest.raises(BusError, match="cannot connect"):
        asyncio.run(connected().__aenter__())


@pytest.mark.parametrize("name", ["web@1.service", "1st.timer", "mnt-a\\x2db.mount"])
def test_unit_path_round_trip(name):
    assert unit_path(name).replace("/", "").isidentifier()
    assert unit_name_from_path(unit_path(name)) == name
