"""A unit can ask for an architecture, although x86-64 machines do not declare theirs."""

from __future__ import annotations

import asyncio
import random

from services.fleet import architecture, unit
from services.fleet.api.registry_backend import RegistryBackend
from services.fleet.engine.leader import Engine
from services.fleet.model import FleetMachine, JobState, Unit
from services.fleet.registry import MemoryStore, Registry
from services.fleet.unit import fleet_section
from services.lib.release import architectures
from services.lib.runtime import tasks

ARM = {"architecture": "arm64"}


def asking(name, value):
    text = f"[Service]\nExecStart=/bin/true\n[X-Fleet]\nMachineMetadata=architecture={value}\n"
    return Unit(name, text, JobState.LAUNCHED, unit.stored_requirements(name, unit.parse(text)))


async def join(registry, name, metadata):
    await registry.join(FleetMachine(name, metadata=metadata), await registry.store.grant(600))


async def labels(registry):
    return {each.id: each.metadata.get("architecture") for each in await registry.machines()}


async def holder(registry, name):
    async with asyncio.timeout(60):
        async for items in registry.store.watch(f"holder/{name}", 0):
            return items[0].value.decode()
    raise AssertionError("the watch ended")


def test_only_other_architectures_declare_the_key(monkeypatch):
    monkeypatch.setattr(architectures, "running", lambda: architectures.X86_64)
    assert architecture.declared() == {}
    monkeypatch.setattr(architectures, "running", lambda: architectures.ARM64)
    assert architecture.declared() == ARM


def test_the_leader_labels_machines_once_the_cluster_has_a_use_for_it():
    async def body():
        registry = Registry(MemoryStore())
        await join(registry, "pc", {})
        running = asyncio.create_task(Engine(registry, "pc").run())
        await registry.put(Unit("any.service", "[Service]\nExecStart=/bin/a\n", JobState.LAUNCHED))
        assert await holder(registry, "any.service") == "pc"
        assert await labels(registry) == {"pc": None}
        await registry.put(asking("arm.service", "arm64"))
        await registry.put(asking("x86.service", "x86-64"))
        assert await holder(registry, "x86.service") == "pc"
        await join(registry, "graviton", ARM)
        assert await holder(registry, "arm.service") == "graviton"
        assert await labels(registry) == {"pc": "x86-64", "graviton": "arm64"}
        await tasks.cancel(running)

    tasks.run(body())


def test_a_submission_labels_machines_for_a_leader_that_does_not():
    async def body():
        registry = Registry(MemoryStore())
        await join(registry, "pc", {})
        await RegistryBackend(registry, None).put(asking("x86.service", "x86-64"))
        assert await labels(registry) == {"pc": "x86-64"}

    tasks.run(body())


def test_labelling_never_changes_what_a_machine_or_an_administrator_has_said():
    async def body():
        dice, registry, expected = random.Random(1), Registry(MemoryStore()), {}
        for name in map(str, range(60)):
            own, override = dice.choice([None, "arm64", "mine"]), dice.choice([None, None, "", "x"])
            await join(registry, name, {"architecture": own} if own else {})
            if override is not None:
                await registry.change_machine(name, {"architecture": override})
            if dice.random() < 0.5:
                await registry.change_machine(name, {"zone": "a"}, cordoned=True)
            expected[name] = (own or "x86-64") if override is None else override or None
        before = {m.id: (m.cordoned, m.metadata.get("zone")) for m in await registry.machines()}
        await registry.default_metadata([*expected, "gone"], "architecture", "x86-64")
        assert await labels(registry) == expected
        after = {m.id: (m.cordoned, m.metadata.get("zone")) for m in await registry.machines()}
        assert after == before
        assert not await registry.get("changed/gone")

    tasks.run(body())


def test_another_name_of_an_architecture_gets_a_warning():
    (warning,) = fleet_section.lint(unit.parse(asking("a.service", "amd64").contents))
    assert warning.endswith("matches no machine: write architecture=x86-64")
    assert not list(fleet_section.lint(unit.parse(asking("a.service", "arm64").contents)))
