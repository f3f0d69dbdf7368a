"""Tests for the systemd watchdog pings."""

import asyncio
import os
import socket
from contextlib import closing

import pytest

from services.cluster.daemon import watchdog
from services.lib.runtime import tasks
from services.lib.runtime.tasks import cancel


@pytest.fixture
def manager(tmp_path, monkeypatch):
    """Yield a socket that receives sd_notify messages in place of systemd."""
    with closing(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)) as sock:
        sock.bind(str(tmp_path / "notify"))
        sock.setblocking(False)
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        yield sock


def test_pings_repeatedly(manager):
    async def body():
        pinging = asyncio.create_task(watchdog.ping({"WATCHDOG_USEC": "20000"}))
        async with asyncio.timeout(60):
            for _ in range(3):
                assert await asyncio.get_running_loop().sock_recv(manager, 99) == b"WATCHDOG=1"
        await cancel(pinging)

    tasks.run(body())


@pytest.mark.parametrize(
    "variables", [{}, {"WATCHDOG_USEC": "20000", "WATCHDOG_PID": str(os.getppid())}]
)
def test_no_pings_if_the_watchdog_is_disabled(manager, variables):
    tasks.run(watchdog.ping(variables))
    with pytest.raises(BlockingIOError):
        manager.recv(99)
