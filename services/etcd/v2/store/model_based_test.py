"""Seeded random requests, compared with the reference model."""

import asyncio
import copy
from random import Random

import pytest

from services.etcd.state.state_machine import RequestField
from services.etcd.state.wire import read_entry
from services.etcd.v2.store.errors import V2Error
from services.etcd.v2.store.model import Event, Write
from services.etcd.v2.store.testkit import Cluster, in_loop, plain
from services.etcd.v2.store.testkit_model import Model

NAMES = (b"a", b"a", b"a", b"a-b", b"a0", b"_h")


def random_path(random, names=NAMES):
    depth = random.choice((0, *[1, 1, 2, 2, 2, 3] * 4))
    return b"".join(b"/" + random.choice(names) for _ in range(depth))


def random_write(random, model, methods=("PUT",) * 6 + ("DELETE",) * 3 + ("POST",), names=NAMES):
    def chance(probability):
        return random.random() < probability

    method, path = random.choice(methods), random_path(random, names)
    refresh = method == "PUT" and chance(0.15)
    modified = model.nodes[path].modified if path in model.nodes else 1
    return Write(
        method,
        path,
        b"" if refresh else random.choice((b"", b"1", b"2")),
        dir=chance(0.25),
        ttl=random.randrange(20) if refresh or chance(0.25) else None,
        refresh=refresh,
        recursive=chance(0.3),
        prev_exist=random.choice((None, None, None, True, False)),
        prev_value=random.choice((b"1", b"2")) if chance(0.15) else b"",
        prev_index=modified + chance(0.3) if chance(0.15) else 0,
    )


def read(member, path, recursive):
    try:
        return plain(member.v2.get(path, recursive))
    except V2Error as error:
        return plain(error)


@pytest.mark.parametrize("seed", range(4))
@in_loop
async def test_sequential_requests_to_lagging_members_match_the_model(seed):
    random, cluster, model = Random(seed), Cluster(3), Model()
    _, live = cluster.members[1].watch(b"/")
    for _ in range(500):
        cluster.time += random.randrange(1, 10**8)
        member, request = random.choice(cluster.members), random_write(random, model)
        outcomes = member.begin(request)
        while not outcomes:
            member.send()
            member.apply()
            await asyncio.sleep(0)
        assert [plain(outcome) for outcome in outcomes] == [model.write(request, cluster.time)]
        path, recursive = random_path(random), random.random() < 0.5
        assert read(member, path, recursive) == model.get(path, recursive)
        if random.random() < 0.1:
            cluster.first.apply()
            cluster.tick()
            model.expire(cluster.time)
            # A set on a lagging member can leave stale metadata, whose removal takes a revision.
            model.index = cluster.first.machine.store.revision

    await cluster.settle(20)
    assert [plain(event) for event in live] == [e for e in model.events if b"/_" not in e[1][0]]
    assert len({member.machine.store.hash() for member in cluster.members}) == 1
    _, past = cluster.first.watch(b"/", since=1)
    await cluster.settle(20)
    assert [plain(event) for event in past] == model.events
    cluster.compact()
    assert read(cluster.first, b"", True) == model.get(b"", True)
    # Released members stop at an entry of any type that they do not know.
    kinds = {read_entry(data).field_number for data in cluster.log[:-1]}
    assert kinds == {RequestField.TXN}


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(4))
@in_loop
async def test_concurrent_requests_are_linearizable(seed):
    """Each success must be right at its index, and each error at an index during the request."""
    random, cluster, model, calls = Random(seed), Cluster(3), Model(), []
    for _ in range(1500):
        member = random.choice(cluster.members)
        if sum(not outcomes for _, _, outcomes in calls[-50:]) < 5:
            request = random_write(random, model, ("PUT", "PUT", "DELETE"), (b"a", b"a", b"b"))
            newest = max(each.machine.store.revision for each in cluster.members)
            calls.append((request, newest, member.begin(request)))
        if random.random() < 0.6:
            member.send()
        random.choice(cluster.members).apply(random.randrange(1, 8))
    await cluster.settle(20)

    states = {1: copy.deepcopy(model)}
    finished = [(request, newest, outcome) for request, newest, (outcome,) in calls]
    successes = [call for call in finished if isinstance(call[2], Event)]
    for request, _, event in sorted(successes, key=lambda call: call[2].index):
        assert plain(event) == model.write(request, cluster.time)
        model.events.clear()
        states[model.index] = copy.deepcopy(model)
    for request, newest, error in finished:
        if not isinstance(error, Event):
            assert error.index >= newest
            assert plain(error) == states[error.index].write(request, cluster.time)
    assert len(successes) > 100
    assert read(cluster.first, b"", True) == model.get(b"", True)
