"""The variables of units: who gets them, where their units go, and when they are deleted."""

import asyncio
import json
from dataclasses import replace

import pytest

from services.fleet import unit as units
from services.fleet.api.access import Role
from services.fleet.api.registry_backend import RegistryBackend
from services.fleet.api.routes import Caller, Request, RequestError
from services.fleet.api.unit_routes import UnitRoutes
from services.fleet.engine.testkit import Harness, machine
from services.fleet.events import MachineSet
from services.fleet.model import FleetMachine, JobState, Placement, Removal
from services.fleet.registry import Guard, MemoryStore, Registry, variables
from services.lib.runtime import tasks

NAME, USED, UNUSED = "db.service", "1" * 32, "2" * 32
TEXT = f"[Service]\nExecStart=/bin/podman run --env-file=/run/fleet/variables/%n/{USED} db\n"
DB = units.unit(NAME, TEXT, JobState.LAUNCHED)
OPERATOR = Caller(Role.OPERATOR)


def routes(registry):
    found = UnitRoutes(RegistryBackend(registry)).routes
    return {route.method: route for route in found if route.path == "units/*/variables/*"}


async def call(registry, method, caller=OPERATOR, variables_id=USED, values=None):
    body = json.dumps({"variables": values or {"A": "secret"}}).encode()
    request = Request(caller, (NAME, variables_id), {}, "application/json", body)
    try:
        return (await routes(registry)[method].call(request)).status
    except RequestError as error:
        return error.status


def test_a_worker_gets_them_only_while_it_has_the_unit():
    async def scenario():
        registry = Registry(MemoryStore())
        assert {route.role for route in routes(registry).values()} == {Role.OPERATOR}
        own, other = (Caller(Role.VIEWER, machine=name) for name in "ab")
        assert await call(registry, "PUT", values={"A\nB": "1"}) == 400
        assert await call(registry, "PUT") == 204
        await registry.put(DB)
        await registry.write([Placement(NAME, "a")])
        assert [await call(registry, "GET", caller) for caller in (own, other)] == [200, 403]
        await registry.write([Removal(NAME, "a", "it has moved")])
        assert await call(registry, "GET", own) == 403
        await registry.destroy(NAME)
        assert await call(registry, "GET") == 410

    tasks.run(scenario())


@pytest.mark.parametrize(("version", "status"), [(0, 409), (1, 204)])
def test_a_unit_on_an_older_release_gets_no_version_that_cannot_run_there(version, status):
    async def scenario():
        registry = Registry(MemoryStore())
        await registry.join(FleetMachine("a", "10.0.0.1", version=version), 0)
        await registry.put(DB)
        await registry.write([Placement(NAME, "a")])
        assert await call(registry, "PUT") == status

    tasks.run(scenario())


def test_a_unit_with_variables_waits_for_a_machine_that_can_give_them():
    cluster = Harness(machine("a"), machine("b"))
    assert cluster.submit(DB) == "db:-"
    cluster.send(MachineSet(replace(machine("b"), version=1)))
    assert cluster.holder(DB) == "b"


def test_unused_variables_are_swept(monkeypatch):
    monkeypatch.setattr(variables, "_SWEEP_S", 0)

    async def scenario():
        registry = Registry(MemoryStore())
        for variables_id in (USED, UNUSED):
            await call(registry, "PUT", variables_id=variables_id)
        await registry.put(DB)
        sweep = asyncio.create_task(variables.sweep(registry.store, Guard("x", exists=False)))
        async with asyncio.timeout(30):
            while await call(registry, "GET", variables_id=UNUSED) != 410:
                await asyncio.sleep(0)
        await tasks.cancel(sweep)
        assert await call(registry, "GET") == 200

    tasks.run(scenario())
