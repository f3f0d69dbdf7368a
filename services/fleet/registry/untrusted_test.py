"""Malformed values under a worker's own keys harm neither the engine nor the API."""

import json
import random

import pytest

from services.fleet import unit as units
from services.fleet.api import schema
from services.fleet.api.events import EventTranslator
from services.fleet.api.registry_backend import RegistryBackend
from services.fleet.engine import ClusterState, step
from services.fleet.events import Ready, UnitSet
from services.fleet.model import FleetMachine, JobState, Resources
from services.fleet.registry import Change, Item, MemoryStore, Registry, changes, retained_units
from services.fleet.registry.feed import EventDecoder
from services.lib.errors import StrakeError
from services.lib.runtime import tasks

ME = "a" * 32
WEB = units.unit("web.service", "[Service]\nExecStart=/bin/web\n", JobState.LAUNCHED)
AMOUNTS = {"cpu": 1.0, "memory": 1 << 30, "disk": 1 << 30, "ports": [80]}
MACHINE = {
    "address": "10.0.0.1",
    "metadata": {"a": "b"},
    "room": AMOUNTS,
    "hostname": "one",
    "disk_full": False,
    "kept": ["web.service"],
}
SERVICE = {"health": "starting", "address": "10.1.0.2", "ports": ["80/tcp"]}
STATE = {
    "hash": WEB.hash,
    "load": "loaded",
    "active": "active",
    "sub": "running",
    "since": 1.0,
    "used": AMOUNTS | {"details": {"outcome": "exited", "cause": "why", "restarts": 1} | SERVICE},
}
ODD = (
    *(None, True, -1, 1e-320, 1e308, 10**400, float("nan"), float("inf")),
    *("", "\x1b[2J", "\ud800", [], [1, "a"], [[]], {}, {"a": 1}, {"a": []}),
)


def variants(fields):
    """Yield `fields` with each value in turn replaced by each odd one."""
    for key, value in fields.items():
        for odd in (*ODD, *(variants(value) if isinstance(value, dict) else ())):
            yield fields | {key: odd}


def values(fields):
    encoded = [json.dumps(variant).encode() for variant in variants(fields)]
    return [*encoded, b"", b"\xff", b"[]", b"{}", b"[" * 100_000]


def test_engine_and_api_survive_any_value():
    items = [Item(f"machines/{ME}", value, 1) for value in values(MACHINE)]
    items += [Item(f"states/{ME}/web.service", value, 1) for value in values(STATE)]
    for name in ("", "a/b", "\udcff", "\n"):
        items.append(Item(f"states/{ME}/{name}", changes.dump(STATE), 1))
    random.Random(1).shuffle(items)

    async def test():
        store, decoder, view = MemoryStore(), EventDecoder(), ClusterState()
        registry = Registry(store)
        api, translator = RegistryBackend(registry), EventTranslator(registry)
        await registry.put(WEB)
        for event in (UnitSet(WEB), Ready()):
            step(view, event)
        for item in items:
            await store.commit([Change(puts=((item.key, item.value),))])
            for event in decoder.events([item]):
                await registry.write(step(view, event))
            shown = [
                *map(schema.machine_json, await api.machines()),
                *map(schema.state_json, await api.states()),
                *map(schema.unit_json, await api.units()),
                *map(schema.event_json, await translator.translate([item])),
            ]
            text = json.dumps(shown, allow_nan=False)
            assert "\\u001b" not in text and "\\ud" not in text
        assert view.jobs[WEB.name].holder is view.hosts[ME]

    tasks.run(test())


def test_machine_with_a_malformed_registration_is_visible_and_cordoned():
    machine = changes.decode_machine(ME, b"{", b'{"metadata":{"role":"web"},"cordoned":false}')
    assert machine == FleetMachine(ME, metadata={"role": "web"}, cordoned=True)


@pytest.mark.parametrize(
    ("address", "is_valid"),
    [("fd00::1", True), ("one.example.com", True), ("-oOption", False), ("a b", False)],
)
def test_address_is_fit_for_ssh(address, is_valid):
    value = changes.dump(MACHINE | {"address": address})
    assert changes.decode_machine(ME, value, None).address == (address if is_valid else "")


def test_ordinary_amounts_are_decoded():
    assert Resources.from_json(AMOUNTS) == Resources(1.0, 1 << 30, 1 << 30, frozenset({80}))


def test_workers_unit_file_is_submitted_only_on_request_and_while_it_is_kept():
    async def test():
        registry = Registry(store := MemoryStore())
        api, lease = RegistryBackend(registry), await store.grant(1)
        await registry.join(FleetMachine(ME, kept=(WEB.name,)), lease)
        await store.commit([changes.keep(WEB, ME, 0, by_worker=True)])
        with pytest.raises(StrakeError, match="only the worker aaaaaaaa has this version"):
            await api.recover([WEB.name], discard=False)
        assert not await registry.units()
        await api.recover([WEB.name], discard=False, trust_workers=True)
        assert await registry.units() == (WEB,)
        await api.recover([WEB.name], discard=False)  # The registry has the same file.

        await store.revoke(lease)
        assert (await retained_units.announcements(store, WEB.name))[0] == []
        await api.recover([], discard=False)
        assert not store.keys.read("kept/")

    tasks.run(test())


def test_a_member_that_keeps_the_same_file_vouches_for_the_worker():
    async def test():
        registry = Registry(store := MemoryStore())
        api, lease = RegistryBackend(registry), await store.grant(1)
        await registry.join(FleetMachine(ME, kept=(WEB.name,)), lease)
        other = units.unit(WEB.name, "[Service]\nExecStart=/bin/other\n", JobState.LAUNCHED)
        await store.commit([changes.keep(WEB, "b" * 32, lease), changes.keep(other, ME, 0, True)])
        with pytest.raises(StrakeError, match="only the worker"):
            await api.recover([WEB.name], discard=False)
        await store.commit([changes.keep(WEB, ME, 0, by_worker=True)])
        await api.recover([WEB.name], discard=False)
        assert await registry.units() == (WEB,)

    tasks.run(test())
