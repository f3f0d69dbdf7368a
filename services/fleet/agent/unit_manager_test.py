"""Tests for units that systemd stops together with a unit that they require."""

import asyncio

import pytest

from services.fleet import unit as units
from services.fleet.agent import unit_manager
from services.fleet.agent.containers import Containers
from services.fleet.agent.unit_files import UnitFiles
from services.lib.runtime import tasks
from services.lib.runtime.tasks import cancel
from services.lib.systemd.manager import JobEnded, UnitChanged, UnitStatus

DB, APP = "example-db.service", "example-app.service"
SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"


class FakeSystemd:
    """APP requires DB. A stop leaves APP in the state `stopped_as`."""

    def __init__(self, stopped_as):
        self.active, self.stopped_as = {}, stopped_as

    async def watch(self, changed, subscribed):
        self.changed = changed
        subscribed()

    async def status(self, names):
        return {name: UnitStatus("loaded", self.active.get(name, "inactive"), "") for name in names}

    async def get(self, name, key, interface="Unit"):
        return "exit-code" if key == "Result" else []

    async def is_loaded(self, name):
        return False

    needs_reload = is_loaded

    async def start(self, name):
        for each in dict.fromkeys((DB, name)):
            self.run_job(each, "start", "active")
        return "start"

    async def stop(self, name):
        self.run_job(APP, "stop", self.stopped_as)
        self.run_job(name, "stop", "inactive")

    def run_job(self, name, job, active):
        self.active[name] = active
        self.changed(UnitChanged(name, {"ActiveState": active}))
        self.changed(JobEnded(name, job, "done"))


async def settle():
    for _ in range(20):
        await asyncio.sleep(0)


@pytest.mark.parametrize("stopped_as", ["inactive", "failed"])
@pytest.mark.parametrize("launched", [True, False])
@pytest.mark.parametrize("replaced", [True, False])
def test_unit_comes_back_after_its_dependency_is_replaced_but_not_after_it_is_stopped(
    tmp_path, monkeypatch, stopped_as, launched, replaced
):
    monkeypatch.setattr(unit_manager, "Containers", lambda: Containers(tmp_path))

    async def test():
        files = UnitFiles(tmp_path / "fleet", tmp_path / "system")
        manager = unit_manager.UnitManager("m", files, FakeSystemd(stopped_as), 30.0, None)
        monitor = asyncio.create_task(manager.monitor())
        await manager.load(units.unit(DB, SERVICE))
        await manager.load(units.unit(APP, f"[Unit]\nRequires={DB}\n{SERVICE}"))
        if launched:
            await manager.start(DB)
        await manager.start(APP)
        await settle()
        await manager.stop(DB)
        await settle()
        await manager.load(units.unit(DB, SERVICE + ("Nice=1\n" if replaced else "")))
        if launched and replaced:
            await manager.start(DB)
        await settle()
        await cancel(monitor)
        return manager.local[APP].state

    is_due_to_start = not tasks.run(test()).since
    assert is_due_to_start == replaced


def test_variables_are_in_a_private_file_for_as_long_as_their_version_is_loaded(tmp_path):
    first, second, lost = "1" * 32, "2" * 32, "3" * 32
    stored, directory = {first: {"A": "1"}, second: {"A": "2"}}, tmp_path / "fleet/variables"

    async def fetch(name, variables_id):
        return stored.pop(variables_id, None)

    async def test():
        files = UnitFiles(tmp_path / "fleet", tmp_path / "system")
        manager = unit_manager.UnitManager("m", files, FakeSystemd("inactive"), 30.0, fetch)

        async def load(variables_id):
            option = f"--env-file=/run/fleet/variables/%n/{variables_id}"
            await manager.load(units.unit(DB, f"[Service]\nExecStart=/bin/podman run {option} db"))
            return "".join(path.read_text() for path in directory.glob("*/*"))

        assert [await load(version) for version in (lost, first, first)] == ["", "A=1\n", "A=1\n"]
        assert await load(second) == "A=2\n"
        assert (directory / DB / second).stat().st_mode & 0o777 == 0o600
        await manager.unload(DB)
        assert list(directory.iterdir()) == []

    tasks.run(test())
