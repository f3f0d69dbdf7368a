"""The states of units, with an engine that answers from a list and a /run that is a directory."""

import asyncio
import json
import os
from contextlib import AsyncExitStack, closing
from pathlib import Path

import pytest

from services.cluster.dns import health_check, local_units
from services.cluster.dns.local_units import LocalUnits
from services.cluster.dns.testkit import CONTAINER_ID, ONE, inspected, until
from services.fleet.model import Health, Unit
from services.fleet.unit import discovery
from services.fleet.unit_state import UnitState
from services.lib.runtime import tasks

RUNNING = UnitState("web.service", ONE, "h", "loaded", "active", "running", since=1.0)
CONTAINER = "[Service]\nExecStart=/usr/bin/docker run nginx\n"
CHECK = {"Test": ["CMD", "true"], "Retries": 2}


class FakeMachine:
    """Runs one unit. `state` is what fleetd would report."""

    def __init__(self, run):
        self.run, self.rows, self.processes = run, [], AsyncExitStack()
        self.watches = tasks.Owner()
        self.processes.push_async_callback(self.watches.cancel)
        (run / "flannel").mkdir()
        (run / "flannel/subnet.env").write_text("FLANNEL_SUBNET=10.244.5.1/24\n")

    async def call(self, engine, timeout, *args, check):
        return json.dumps(self.rows)

    def start(self, contents):
        self.unit = Unit("web.service", contents)
        self.units = LocalUnits(lambda: "192.0.2.1", self.amend, self.run, self, self.run)
        self.processes.push_async_callback(self.units.close)
        self.watches.start(self.units.containers.run())
        self.amend()

    def amend(self):
        self.state = self.units.amend(self.unit, RUNNING)

    def add(self, row, runtime="crun"):
        self.rows.append(row)
        (self.run / runtime / CONTAINER_ID).mkdir(parents=True)

    async def becomes(self, health):
        await until(lambda: self.state.health is health)


@pytest.fixture
def run(tmp_path_factory, monkeypatch):
    monkeypatch.setattr(health_check, "_START_INTERVAL_S", 0.01)
    monkeypatch.setattr(discovery, "_MIN_INTERVAL_S", 0.01)
    monkeypatch.chdir(tmp_path_factory.mktemp("run"))

    async def on_machine(test):
        machine = FakeMachine(Path.cwd())
        async with machine.processes:
            await test(machine)

    return lambda test: tasks.run(on_machine(test))


def scenario(test):
    """Make a test out of a coroutine function that takes a `FakeMachine`."""

    def run_test(run):
        run(test)

    return run_test


@scenario
async def test_a_unit_has_its_containers_address_while_that_runs(machine):
    machine.start(CONTAINER)
    assert machine.state.health is Health.STARTING
    process = await asyncio.create_subprocess_exec("sleep", "60")
    try:
        machine.add(inspected(process.pid))
        await machine.becomes(Health.OK)
        assert machine.state.address == "10.244.5.2"
        machine.rows[0]["NetworkSettings"]["Networks"]["bridge"]["IPAddress"] = "10.244.5.130"
        machine.units.containers.inspect_again()
        await until(lambda: machine.state.address == "10.244.5.130")
    finally:
        process.kill()
        await process.wait()
    await machine.becomes(Health.STARTING)


@scenario
async def test_the_next_process_knows_the_containers_at_once(machine):
    machine.add(inspected(os.getpid()))
    machine.start(CONTAINER)
    await machine.becomes(Health.OK)
    before = machine.state
    machine.start(CONTAINER)
    assert machine.state == before


def test_a_unit_whose_container_never_comes_gets_the_machines_address(run, monkeypatch):
    monkeypatch.setattr(local_units, "CONTAINER_WAIT_S", 0.05)

    async def wait(machine):
        machine.add(inspected(os.getpid(), "other.service"))
        machine.start(CONTAINER)
        await machine.becomes(Health.OK)
        assert machine.state.address == ""

    run(wait)


@scenario
async def test_podmans_health_comes_from_its_log(machine):
    directory = machine.run / CONTAINER_ID / "userdata"
    directory.mkdir(parents=True)
    podman = {"OCIRuntime": "crun", "PidFile": str(directory / "pidfile")}
    machine.add(inspected(os.getpid(), Healthcheck=CHECK) | podman)
    machine.start(CONTAINER)
    await until(lambda: machine.state.address)
    assert machine.state.health is Health.STARTING
    (container,) = machine.units.containers.running.values()
    # A container that has never been healthy is still starting, whatever podman calls it.
    Path(container.health_file).write_text(json.dumps({"Status": "unhealthy"}))
    await until(lambda: machine.units.containers.health[container.id] is Health.UNHEALTHY)
    assert machine.state.health is Health.STARTING
    for codes, health in (((1, 0), Health.OK), ((0, 1, 1), Health.UNHEALTHY)):
        log = {"Status": "healthy", "Log": [{"ExitCode": code} for code in codes]}
        Path(container.health_file).write_text(json.dumps(log))
        await machine.becomes(health)


@scenario
async def test_docker_engines_health_comes_from_its_events(machine):
    streams = asyncio.Queue()

    async def serve(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        streams.put_nowait(writer)

    with closing(await asyncio.start_unix_server(serve, "docker.sock")):
        (machine.run / "docker.pid").touch()
        machine.add(inspected(os.getpid(), Healthcheck=CHECK), "docker/runtime-runc/moby")
        machine.start(CONTAINER)
        with closing(await asyncio.wait_for(streams.get(), 30)) as stream:
            for word, health in (("healthy", Health.OK), ("unhealthy", Health.UNHEALTHY)):
                machine.rows[0]["State"]["Health"] = {"Status": word}
                stream.write(b"3\r\n{}\n\r\n")
                await machine.becomes(health)


@scenario
async def test_a_health_check_decides_and_its_result_outlasts_a_restart(machine):
    ready = machine.run / "192.0.2.1"
    contents = f"[X-Fleet]\nHealthCheck=test -e {machine.run}/$ADDRESS\nHealthCheckInterval=10ms\n"
    machine.start(contents)
    assert machine.state.health is Health.STARTING
    ready.touch()
    await machine.becomes(Health.OK)
    machine.start(contents)
    assert machine.state.health is Health.OK
    ready.unlink()
    await machine.becomes(Health.UNHEALTHY)
    ready.touch()
    await machine.becomes(Health.OK)


@scenario
async def test_invalid_settings_that_an_older_fleetd_has_stored_are_ignored(machine):
    machine.start("[X-Fleet]\nHealthCheck=false\nPortNames=80\n")
    assert machine.state == RUNNING
