"""Test helpers that run the real registry and engine with fake agents in one event loop."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace

import pytest

from services.fleet.api import journal_relay
from services.fleet.api.access import Access
from services.fleet.api.backend import UnitQuery
from services.fleet.api.handler import Api
from services.fleet.api.registry_backend import RegistryBackend
from services.fleet.api.router import Router
from services.fleet.engine.leader import Engine
from services.fleet.model import FleetMachine, JobState, Outcome
from services.fleet.registry import Item, MemoryStore, Registry, Store, changes
from services.fleet.registry.members import MemberHealth
from services.fleet.unit_state import UnitState
from services.lib.runtime.tasks import cancel
from services.lib.transport.http import HttpRequest, HttpResponse

FAILURE_MARKER = "fails-here"
"""The fake agents report a unit as failed if its unit file contains this string."""
CRASH_MARKER = "crashes-here"
"""Likewise for a crash loop."""


@asynccontextmanager
async def running(
    *machines: FleetMachine, store: Store | None = None, journal: Sequence[str] = ()
) -> AsyncIterator[RegistryBackend]:
    """Run a cluster and yield its API backend.

    Every unit's journal is `journal`, which the test may append to.
    """
    registry = Registry(store or MemoryStore())
    await registry.open()
    tasks = [asyncio.create_task(fake_agent(registry, machine)) for machine in machines]
    tasks += [
        asyncio.create_task(_serve_fake_journal(registry.store, member, journal))
        for member in machines
    ]
    tasks.append(asyncio.create_task(Engine(registry, machines[0].id).run()))
    while len(await registry.machines()) < len(machines):
        await asyncio.sleep(0.01)
    try:
        yield RegistryBackend(registry, _fake_etcd_health)
    finally:
        await cancel(*tasks)


class ClusterApi(Api):
    """An API handler whose cluster starts on the first request, in the server's event loop."""

    def __init__(self, *machines: FleetMachine, access: Callable[[], Access] = Access) -> None:
        self._started: AbstractAsyncContextManager[RegistryBackend] | None = None
        self._members = machines
        self.journal: list[str] = []
        self._roles = access

    async def __call__(self, request: HttpRequest) -> HttpResponse:
        if self._started is None:
            self._started = running(*self._members, journal=self.journal)
            super().__init__(await self._started.__aenter__(), self._roles)
        return await super().__call__(request)


def serve_only(monkeypatch: pytest.MonkeyPatch, is_known: Callable[[str], bool]) -> None:
    """Make all API handlers behave like an older server, which knows only some routes' paths."""
    match = Router._match

    def older(router: Router, segments: Sequence[str]) -> object:
        routes, names = match(router, segments)
        return {method: route for method, route in routes.items() if is_known(route.path)}, names

    monkeypatch.setattr(Router, "_match", older)


async def _fake_etcd_health() -> Sequence[MemberHealth]:
    return MemberHealth("one", "http://one:2379"), MemberHealth("two", "http://two:2379", "NOSPACE")


async def _serve_fake_journal(store: Store, machine: FleetMachine, journal: Sequence[str]) -> None:
    async def read(query: UnitQuery) -> bytes:
        if query.lines is None:
            return f"{query.unit} is active on {machine.address}\n-- status: 0\n".encode()
        end = len(journal)
        start = int(query.after.removeprefix("i=") or max(0, end - query.lines))
        lines = (*journal[start:end], f"-- cursor: i={end}")
        return "".join(f"{line}\n" for line in lines).encode()

    await journal_relay.serve_queries(store, machine.id, read)


async def fake_agent(registry: Registry, machine: FleetMachine) -> None:
    """Register a machine and acknowledge its assignments until cancelled."""
    lease = await registry.store.grant(60)
    await registry.join(machine, lease)
    prefix = f"placed/{machine.id}/"
    async for items in registry.store.watch(prefix, 1):
        for item in items:
            if item.value is not None:
                await _acknowledge(registry, machine.id, lease, item)


async def _acknowledge(registry: Registry, machine_id: str, lease: int, item: Item) -> None:
    name = item.key.rpartition("/")[2]
    assignment = changes.decode_assignment(item.value or b"")
    if assignment.desired is JobState.INACTIVE:
        await registry.store.commit(changes.release(name, machine_id, item.revision))
        return
    launched = assignment.desired is JobState.LAUNCHED
    active, sub = ("active", "running") if launched else ("inactive", "dead")
    stored = await registry.get(f"units/{name}")
    if launched and any(
        FAILURE_MARKER.encode() in (entry.value or b"") for entry in stored.values()
    ):
        active = sub = "failed"
    since = time.time() if launched else 0.0
    state = UnitState(name, machine_id, assignment.hash, "loaded", active, sub, since)
    if launched and any(CRASH_MARKER.encode() in (entry.value or b"") for entry in stored.values()):
        state = replace(state, outcome=Outcome.CRASH_LOOP, cause="it crashes", restarts=5)
    await registry.store.commit([changes.report(state, lease)])
