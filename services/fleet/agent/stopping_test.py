"""Tests for killing a unit's containers before the lease expires."""

import asyncio
import signal
import subprocess
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from services.fleet import unit as units
from services.fleet.agent.containers import Containers, kill_processes
from services.fleet.agent.stopping import Stopper
from services.fleet.agent.unit_files import now
from services.lib.runtime import tasks

WRITER = units.unit("db.service", "[Service]\nExecStart=/bin/db\n[X-Fleet]\nCutOff=stop\n")


@pytest.fixture
def process():
    with subprocess.Popen(["sleep", "60"]) as running:
        yield running
        running.terminate()


def test_the_deadline_needs_neither_a_search_nor_an_engine_nor_systemd(process):
    async def hang(*_):
        await asyncio.sleep(60)

    async def wait_for_exit(_condition):
        await asyncio.to_thread(process.wait, 30)

    async def stop():
        stopper = Stopper(Mock(), AsyncMock(), containers, margin=10.0)
        await stopper.stop(WRITER, wait_for_exit, deadline=now() + 10.1)

    containers = Mock(Containers, of=hang, stop=AsyncMock())
    containers.listed_processes.return_value = {}
    cgroup = Path(f"/proc/{process.pid}/cgroup").read_text()
    containers.find_processes.return_value = {process.pid: cgroup}
    tasks.run(stop())
    assert process.returncode == -signal.SIGKILL


def test_a_reused_pid_is_not_killed(process):
    kill_processes({process.pid: "0::/machine.slice/libpod-gone.scope\n"})
    process.terminate()
    assert process.wait() == -signal.SIGTERM
