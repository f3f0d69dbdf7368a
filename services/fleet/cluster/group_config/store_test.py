import asyncio
from dataclasses import replace

import pytest

from services.fleet.cluster.ca import records
from services.fleet.cluster.group_config import groups, history, keys, report, store
from services.fleet.cluster.group_config.model import Target, digest_of
from services.fleet.cluster.group_config.testkit import World
from services.fleet.registry.memory import MemoryStore
from services.lib.runtime import tasks


class SlowStore(MemoryStore):
    async def commit(self, changes):
        await asyncio.sleep(0)
        return await super().commit(changes)


def texts(memory):
    return {item.value for item in memory.keys.read(keys.TEXTS)}


@pytest.mark.parametrize(
    ("text", "name"),
    [(" all ", "all"), ("zone = a, role=web", "role=web,zone=a"), ("a=b=c/d,a=b=c/d", "a=b=c/d")],
)
def test_a_group_has_one_spelling(text, name):
    assert groups.parse(text) == name


@pytest.mark.parametrize(
    "text",
    ["", "web", "role=", "=web", "a=b,", "a=b,a=c", "a!=b", "a==b", "a=\n", "a=" + "b" * 300],
)
def test_malformed_groups_are_refused(text):
    with pytest.raises(groups.GroupError):
        groups.parse(text)


def test_concurrent_sets_all_get_their_own_revision_and_text():
    async def scenario():
        requests = [store.set_configs(memory, {"all": b"%d" % n}, "root", 1.0) for n in range(30)]
        return await asyncio.gather(*requests)

    memory = SlowStore()
    edits = [edit for (edit,) in tasks.run(scenario())]
    assert sorted(edit.revision for edit in edits) == list(range(1, 31))
    stored = tasks.run(store.read_history(memory, "all"))
    assert {revision.digest for revision in stored.revisions} == set(map(digest_of, texts(memory)))
    assert [r.outcome.value for r in stored.revisions] == ["superseded"] * 19 + ["pending"]


def test_history_is_bounded_but_keeps_the_good_revision_and_shared_texts():
    world = World("a")
    world.set("all", "good")
    world.run(10)
    world.set("role=db", "bad 0")
    for number in range(history.MAX_REVISIONS + 1):
        world.set("all", f"bad {number}")
        world.run(6)
    assert world.outcomes("all") == ["applied"] + ["failed"] * (history.MAX_REVISIONS - 1)
    assert {b"good", b"bad 0"} <= texts(world.store)
    assert b"bad 1" not in texts(world.store)


def test_revisions_are_ordered_in_time_even_if_clocks_differ():
    first, second = history.History("all").add("a", "root", 100).add("b", "root", 50).revisions
    assert second.time > first.time


def test_a_machine_gets_only_the_texts_of_its_target_and_its_groups():
    world = World("web", role="web")
    world.add("db", role="db")
    for group, text in (("role=web", "public"), ("role=db", "secret"), ("role=web", "next")):
        world.set(group, text)
        world.run(10)

    def may_fetch(machine, text):
        return world.call(store.may_fetch(world.store, machine, digest_of(text)))

    assert may_fetch("web", b"next")
    assert not may_fetch("web", b"public")
    assert not may_fetch("web", b"secret")
    assert not may_fetch("", b"next")
    (secret,) = world.machines["db"].status.layers
    for claimed in (secret, replace(secret, group="role=web")):
        world.put(keys.TARGETS + "web", keys.encode_target(Target(9, (claimed,))))
        assert not may_fetch("web", b"secret")


def test_a_worker_whose_token_has_metadata_cannot_claim_another_group():
    world = World("web", role="db", secrets="yes", zone="a")
    enrollment = records.Enrollment(records.WORKER, metadata={"role": "web"})
    world.put(records.MACHINES + "web", enrollment.encode())
    world.put("changed/web", b'{"metadata": {"role": "web"}}')
    own, foreign = ["all", "role=web", "role=web,zone=a"], ["role=db", "secrets=yes"]
    for group in own + foreign:
        world.set(group, group)
        world.run(10)
    assert [layer.group for layer in world.machines["web"].status.layers] == own
    (group,) = report.status_json(world.snapshot, (), {"secrets=yes"})
    assert [machine["state"] for machine in group["machines"]] == ["excluded"]
    claimed = world.snapshot.history("secrets=yes")
    target = Target(99, (claimed.layer(claimed.revisions[-1]),))
    world.put(keys.TARGETS + "web", keys.encode_target(target))
    assert not world.call(store.may_fetch(world.store, "web", digest_of(b"secrets=yes")))

    world.put("changed/web", b'{"metadata": {"role": "web", "secrets": "yes"}}')
    assert world.call(store.may_fetch(world.store, "web", digest_of(b"secrets=yes")))


def test_a_claimed_config_cannot_be_fetched_once_claims_are_denied():
    world = World("worker", role="db")
    world.put(records.MACHINES + "worker", records.Enrollment(records.WORKER).encode())
    world.set("role=db", "secret")
    world.run(10)
    assert world.call(store.may_fetch(world.store, "worker", digest_of(b"secret")))
    world.put(records.BOUND_GROUPS, b"{}")
    assert not world.call(store.may_fetch(world.store, "worker", digest_of(b"secret")))
