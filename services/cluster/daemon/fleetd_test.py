"""fleetd as a whole, with a fake systemd, a registry in memory, and its files in a folder."""

import asyncio
import os
import signal
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from services.cluster.daemon import control_plane, features, fleetd
from services.cluster.dns import feature as dns
from services.cluster.dns.testkit import until
from services.fleet import unit as units
from services.fleet.agent import unit_manager
from services.fleet.agent.containers import Containers
from services.fleet.agent.unit_files import UnitFiles
from services.fleet.model import JobState
from services.fleet.registry import MemoryStore, Registry, members
from services.lib.runtime import tasks
from services.lib.systemd.manager import JobEnded, UnitChanged, UnitStatus
from tests.harness import ports


class FakeSystemd:
    def __init__(self, stopping):
        self.active, self.stopping = {}, stopping

    async def watch(self, changed, subscribed):
        self.changed = changed
        subscribed()

    async def status(self, names):
        return {name: UnitStatus("loaded", self.active.get(name, "inactive"), "") for name in names}

    async def get(self, name, key, interface="Unit"):
        return "" if key == "Result" else []

    async def is_loaded(self, name):
        return False

    needs_reload = is_loaded

    async def is_stopping(self, name):
        return self.stopping

    async def start(self, name, job="start", active="active"):
        self.active[name] = active
        self.changed(UnitChanged(name, {"ActiveState": active}))
        self.changed(JobEnded(name, job, "done"))
        return job

    async def kill(self, name):
        pass

    async def stop(self, name):
        return await self.start(name, "stop", "inactive")


@pytest.mark.parametrize("by_systemd", [True, False])
def test_stopping_leaves_no_task_and_no_child(tmp_path_factory, monkeypatch, by_systemd):
    folder, store, systemd = tmp_path_factory.mktemp("d"), MemoryStore(), FakeSystemd(by_systemd)
    config, pid_file = folder / "fleet.conf", folder / "pid"
    config.write_text(f"etcd_servers=http://127.0.0.1:{ports.reserve_one()}\ndisable_dns=true\n")
    check = f"echo $$ >{pid_file}; exec sleep 600"
    text = f"[Service]\nExecStart=/bin/true\n[X-Fleet]\nCutOff=stop\nHealthCheck={check}\n"

    @asynccontextmanager
    async def connected():
        yield systemd

    for module, name, value in (
        (fleetd, "connected", connected),
        (fleetd, "sd_notify", lambda _: None),
        (fleetd, "SOCKET", f"unix://{folder}/s"),
        (fleetd, "UnitFiles", partial(UnitFiles, folder / "state", folder / "links")),
        (fleetd, "GatewayStore", lambda *_: store),
        (fleetd, "Members", partial(members.Members, saved=folder / "members")),
        (fleetd.machine_id, "read", lambda: "a" * 32),
        (fleetd.last_address, "PATH", folder / "address"),
        (fleetd.identity, "load", lambda: None),
        (control_plane, "GatewayStore", lambda *_: MemoryStore()),
        (unit_manager, "Containers", partial(Containers, folder)),
        (features, "MODULES", {"dns": dns.__name__}),
        (dns, "STATE_DIR", folder / "state"),
        (dns, "_RECORDS_ON_DISK", folder / "records"),
        (dns, "LocalUnits", partial(dns.LocalUnits, run=folder)),
        (dns.resolver, "undo", partial(asyncio.sleep, 0)),
    ):
        monkeypatch.setattr(module, name, value)

    async def main():
        await Registry(store).put(units.unit("example.service", text, JobState.LAUNCHED))
        daemon = asyncio.create_task(fleetd.Daemon(config).run())
        await until(lambda: daemon.done() or (pid_file.exists() and pid_file.read_text()))
        assert not daemon.done(), daemon.exception()
        os.kill(os.getpid(), signal.SIGTERM)
        await daemon
        assert asyncio.all_tasks() == {asyncio.current_task()}

    tasks.run(main())
    assert not Path("/proc", pid_file.read_text().strip()).exists()
    assert systemd.active["example.service"] == ("inactive" if by_systemd else "active")
