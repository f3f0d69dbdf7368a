"""The lock against our etcd and against upstream's."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from services.etcd.client.testkit import cluster
from services.update.locksmith.connection import Connection
from services.update.locksmith.errors import RebootPostponedError
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.semaphore import (
    PREFIX,
    Semaphore,
    SemaphoreError,
    failure_key,
    semaphore_key,
)
from services.update.locksmith.testkit import SERVERS, holder

A, B = holder("a", "2.0.0"), holder("b", "2.0.0")


def anyone(leaving):
    return 0


@pytest.fixture(scope="module", params=SERVERS)
def connection(request, tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("etcd"), program=SERVERS[request.param]) as running:
        yield Connection(running.endpoints)


@pytest.fixture
def lock(connection):
    connection.run(lambda etcd: etcd.kv.delete(PREFIX, prefix=True))
    return EtcdLock(connection)


def test_second_machine_waits_until_the_first_has_released(lock):
    lock.acquire(A, anyone)
    lock.acquire(A, anyone)
    with pytest.raises(RebootPostponedError, match=r"held by a \(id-a, for ") as raised:
        lock.acquire(B, anyone)
    assert raised.value.command == "locksmithctl unlock id-a"
    lock.release(B)
    lock.release(A)
    lock.release(A)
    assert lock.read().values == {semaphore_key(""): b'{"semaphore":1,"max":1,"holders":[]}'}
    lock.acquire(B, anyone)


def test_racing_machines_get_no_more_than_the_maximum(lock):
    def attempt(name):
        try:
            lock.acquire(holder(name), anyone)
        except RebootPostponedError:
            return False
        return True

    lock.set_maximum(2)
    with ThreadPoolExecutor(6) as pool:
        assert sum(pool.map(attempt, "abcdef")) == 2
    assert lock.read().semaphore("").available == 0


def test_members_of_different_groups_see_each_other_in_a_race(lock):
    seen = []

    def admit(leaving):
        seen.append(leaving)
        if len(seen) == 1:
            EtcdLock(lock.connection, "other").acquire(B, lambda _: 2)
        return 1

    lock.acquire(A, admit)
    assert seen == [set(), {2}]


def test_clone_neither_shares_nor_releases_the_lock(lock):
    clone = replace(A, token="another")
    lock.set_maximum(2)
    lock.acquire(A, anyone)
    with pytest.raises(RebootPostponedError) as raised:
        lock.acquire(clone, anyone)
    assert "the same machine ID" in raised.value.hint
    lock.release(clone)
    assert lock.read().semaphore("").holders == ("id-a",)


def test_document_of_real_locksmith_is_obeyed(lock):
    value = '{"semaphore":0,"max":1,"holders":["abc"]}'
    lock.connection.run(lambda etcd: etcd.kv.put(semaphore_key(""), value))
    with pytest.raises(RebootPostponedError, match="held by abc$"):
        lock.acquire(A, anyone)
    lock.unlock("abc")
    lock.acquire(A, anyone)


def test_maximum_of_zero_pauses_reboots(lock):
    assert lock.set_maximum(0) == 1
    with pytest.raises(RebootPostponedError, match="its maximum is 0"):
        lock.acquire(A, anyone)


def test_unlock_by_an_operator_is_noticed(lock):
    lock.acquire(A, anyone)
    assert lock.confirm(A) == set()
    lock.unlock("a")
    with pytest.raises(RebootPostponedError, match="released by somebody else"):
        lock.confirm(A)
    assert not lock.keep(A, failed=True)
    assert lock.read().failures() == ()


def test_failed_release_is_blocked_in_every_group_until_unlock(lock):
    other = EtcdLock(lock.connection, "other")
    lock.acquire(A, anyone)
    assert lock.keep(replace(A, state="rolled back"), failed=True)
    with pytest.raises(RebootPostponedError, match=r"release 2\.0\.0 failed on a"):
        other.acquire(B, anyone)
    lock.unlock("id-a")
    other.acquire(B, anyone)
    with pytest.raises(SemaphoreError, match="holder does not exist"):
        lock.unlock("id-a")


def test_failed_release_stays_blocked_for_a_while_after_a_newer_one_succeeded(lock):
    lock.acquire(A, anyone)
    lock.keep(A, failed=True)
    lock.release(replace(A, version="3.0.0"))
    with pytest.raises(RebootPostponedError, match="failed on a"):
        lock.acquire(B, anyone)
    assert lock.connection.run(lambda etcd: etcd.kv.get(failure_key("id-a", "2.0.0"))).first.lease
    lock.acquire(replace(B, version="3.0.0"), anyone)
    lock.unlock("a")
    assert lock.read().failures() == ()


def test_release_that_succeeds_on_a_second_try_is_unblocked(lock):
    lock.acquire(A, anyone)
    lock.keep(A, failed=True)
    lock.acquire(A, anyone)
    lock.release(A)
    lock.acquire(B, anyone)


def test_write_whose_response_was_lost_is_not_repeated(lock, monkeypatch):
    write = EtcdLock._write
    monkeypatch.setattr(EtcdLock, "_write", lambda *arguments: write(*arguments) and None)
    lock.lock(A)
    lock.unlock("id-a")
    assert lock.read().semaphore("") == Semaphore()
