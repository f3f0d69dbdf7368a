"""What a leader decides is void once its term has ended, and its clients lose nothing."""

import asyncio
import os
import threading
from contextlib import contextmanager

import pytest

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.server.testkit import apply, in_group, until


@contextmanager
def hanging_disk(node, monkeypatch):
    recovered, fdatasync = threading.Event(), os.fdatasync

    def sync(fd):
        if os.readlink(f"/proc/self/fd/{fd}").startswith(f"{node.config.data_dir}/"):
            recovered.wait(30)
        fdatasync(fd)

    node.replica.wal_writer.best_latency = 1.0  # so that the shared event loop does not write
    monkeypatch.setattr(os, "fdatasync", sync)
    try:
        yield
    finally:
        recovered.set()


async def grant(group, ttl):
    await apply(group.leader, lease_grant={"ID": 7, "TTL": ttl})
    await until(lambda: all(7 in node.machine.store.lessor for node in group.nodes.values()))


@pytest.mark.costly
def test_renewals_work_while_the_leaders_disk_hangs(tmp_path, monkeypatch):
    async def body(group):
        await grant(group, 3)
        old, (_, healthy) = group.leader, group.follower
        with hanging_disk(old, monkeypatch):
            for _ in range(8):
                await apply(healthy, put={"key": b"k", "lease": 7})
                assert await healthy.leases.renew(7) == 3
                await asyncio.sleep(0.4)
            assert not old.replica.is_leader
        await apply(old, put={"key": b"recovered"})
        assert await healthy.leases.renew(7) == 3

    in_group(tmp_path, body)


def test_an_isolated_leader_neither_renews_nor_revokes(tmp_path):
    async def body(group):
        await grant(group, 600)
        old = group.leader
        others = [node for node in group.nodes.values() if node is not old]
        old.hub.set_members({})
        for _ in range(3):  # Uncommitted batches make later proposals wait in the queue.
            old.replica.propose(b"", old.next_id(), lambda result: None)
            await asyncio.sleep(0.01)
        renewal = asyncio.create_task(old.leases.handle_renew({"lease": 7}))
        await asyncio.sleep(0)
        old.machine.store.lessor.promote(old.now() - 601)
        old.periodic_tasks.tick()
        await until(lambda: any(node.replica.is_leader for node in others))
        old.hub.set_members(old.prober.peer_urls())
        with pytest.raises(EtcdError):
            await renewal
        await apply(old, put={"key": b"recovered"})
        assert await old.leases.renew(7) == 600

    in_group(tmp_path, body)


def test_a_follower_does_not_forward_a_decision(tmp_path):
    async def body(group):
        results = []
        group.follower[1].replica.propose_as_leader(b"", 1, results.append)
        assert [result.error_code for result in results] == [ErrorCode.NOT_LEADER]

    in_group(tmp_path, body)


def test_a_renewal_is_acknowledged_after_its_checkpoint_is_gone(tmp_path):
    async def body(group):
        await grant(group, 600)
        leader = group.leader
        lessor = leader.machine.store.lessor
        lessor.promote(leader.now() - 500)
        leader.periodic_tasks.tick()  # The checkpoint is in the log, and not yet committed.
        await leader.leases.renew(7)
        assert lessor.state() == [(7, 600, 0)]
        await apply(leader, put={"key": b"k"})
        assert lessor.state() == [(7, 600, 0)]

    in_group(tmp_path, body)


@pytest.mark.costly
def test_writes_survive_a_leadership_transfer(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fdatasync", lambda _: None)  # A busy disk can stall the election.

    async def body(group):
        moved = group.leader.membership.move_leader(group.follower[1].member_id)
        writes = [apply(node, put={"key": b"k"}) for node in group.nodes.values()]
        _, *results = await asyncio.gather(moved, *writes)
        assert sorted(result.revision for result in results) == [2, 3, 4], results

    # A transfer that outlasts the election timeout is given up, and writes may then time out.
    in_group(tmp_path, body, {"election-timeout": "5000"})
