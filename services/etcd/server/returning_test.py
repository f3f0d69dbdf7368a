"""Members that return after a membership change or a restore, and copies of members."""

import asyncio
import shutil
import time

import pytest

from services.etcd.member.probes import prober
from services.etcd.offline.data_dir_backup import save_snapshot
from services.etcd.peers.rpc_client import call_url
from services.etcd.server.testkit import apply, in_group, until

LENIENT = {"strict-reconfig-check": "false"}


@pytest.fixture
def warnings(monkeypatch):
    logged = []
    monkeypatch.setattr(prober.log, "warning", lambda text, *args, **_: logged.append(text))
    return logged


async def stop(group, names):
    for name in names:
        node = group.nodes.pop(name)
        await node.transfer_leadership()
        await node.stop()


async def run(group, names):
    for name in names:
        await group.start(name, lambda url: call_url(url, {"ask": "members"}, None))
    for node in group.nodes.values():
        assert await node.joined()


def test_it_catches_up_with_a_leader_that_it_never_knew(tmp_path):
    async def body(group):
        await stop(group, "c")
        await run(group, "")
        await group.leader.membership.add((group.new_url("d"),), learner=False)
        group.options["initial-cluster-state"] = "existing"
        await run(group, "d")
        await group.nodes["d"].membership.remove(group.nodes["a"].member_id)
        await stop(group, "ab")
        await run(group, "c")
        assert (await apply(group.nodes["c"], put={"key": b"k"})).error_code is None

    in_group(tmp_path, body, LENIENT)


def test_it_catches_up_with_a_leader_that_has_moved(tmp_path):
    async def body(group):
        await stop(group, "c")
        await run(group, "")
        moving = group.leader
        name = moving.config.name
        await moving.membership.update(moving.member_id, (group.new_url(name),))
        await stop(group, "ab")
        await run(group, [name, "c"])
        assert (await apply(group.nodes["c"], put={"key": b"k"})).error_code is None

    in_group(tmp_path, body)


def test_a_clone_stops_and_says_why(tmp_path):
    async def body(group):
        await run(group, "")
        shutil.copytree(tmp_path / "c", tmp_path / "clone")
        group.new_url("clone")
        await group.start("clone")
        assert "is a clone of member" in (await group.nodes["clone"].ended).reason
        assert (await apply(group.nodes["c"], put={"key": b"k"})).error_code is None

    in_group(tmp_path, body)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("restored_before", "has_run"), [(False, True), (True, True), (True, False)]
)
def test_a_restored_member_does_not_mix_with_an_old_one(
    tmp_path, warnings, restored_before, has_run
):
    async def body(group):
        snapshot = tmp_path / "snapshot"
        save_snapshot(tmp_path / "a", None, snapshot)
        if restored_before:
            await stop(group, "abc")
            for name in "abc":
                group.restore(name, snapshot)
            await run(group, "abc")
        await apply(group.nodes["c"], put={"key": b"old"})
        await stop(group, "abc")
        for name in "ab":
            group.restore(name, snapshot)
        if has_run:
            await run(group, "ab")
            await stop(group, "ab")
        await group.start("c")
        await group.start("a")
        await until(lambda: any("another" in text for text in warnings))
        await asyncio.sleep(1.2)  # two election timeouts
        assert not group.nodes["a"].replica.leader
        await group.start("b")
        assert await group.nodes["a"].joined()
        assert group.nodes["a"].machine.store.keyspace.get(b"old") is None

    in_group(tmp_path, body)


@pytest.mark.costly
@pytest.mark.parametrize("is_forced", [True, False])
def test_a_repeated_recovery_ignores_the_members_of_the_first(tmp_path, warnings, is_forced):
    async def recover(group):
        if is_forced:
            shutil.rmtree(tmp_path / "a")
            shutil.copytree(tmp_path / "copy", tmp_path / "a")
        else:
            group.restore("a", tmp_path / "snapshot", alone=True)
        group.options["force-new-cluster"] = str(is_forced).lower()
        await run(group, "a")
        del group.options["force-new-cluster"]

    async def body(group):
        await stop(group, "abc")
        shutil.copytree(tmp_path / "a", tmp_path / "copy")
        save_snapshot(tmp_path / "a", None, tmp_path / "snapshot")
        for name in "bc":
            group.forget(name)
        await recover(group)
        group.options["initial-cluster-state"] = "existing"
        for name in "de":
            await group.leader.membership.add((group.new_url(name),), learner=False)
            await run(group, name)
        await apply(group.nodes["d"], put={"key": b"old"})
        await stop(group, "a")
        await recover(group)
        await until(lambda: any("another" in text for text in warnings))
        await asyncio.sleep(1.2)  # two election timeouts
        recovered = group.nodes["a"]
        assert recovered.replica.is_leader and recovered.machine.store.keyspace.get(b"old") is None

    in_group(tmp_path, body, LENIENT)


def test_a_wrong_clock_is_named_and_outvoted(tmp_path, warnings):
    async def body(group):
        leader = group.leader
        clock = leader.prober.clock
        clock.wall = lambda: time.time_ns() + 30 * 86400 * 10**9
        for peer in leader.hub.members:
            await leader.prober.ask(peer)
        await until(lambda: clock.time_ns() < time.time_ns() + 60 * 10**9)
        await until(lambda: any("clock drift" in text for text in warnings))

    in_group(tmp_path, body)
