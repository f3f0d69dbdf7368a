"""The lock is shared with the original locksmith, which uses etcd's v2 API."""

from __future__ import annotations

import json
from urllib.parse import quote, quote_plus, urlencode

import pytest

from services.etcd.v2.testkit import ours, send
from services.update.locksmith.connection import Connection
from services.update.locksmith.errors import RebootPostponedError
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.testkit import holder

A = holder("a")


@pytest.fixture(scope="module")
def endpoint(tmp_path_factory):
    with ours(tmp_path_factory.mktemp("etcd")) as running:
        yield running.endpoints[0]


@pytest.mark.costly
@pytest.mark.parametrize("group", ["", "lb", "rack 1/a"])
def test_both_apis_use_one_lock(endpoint, group):
    directory = f"groups/{quote(quote_plus(group))}/" if group else ""
    target = f"/v2/keys/coreos.com/updateengine/rebootlock/{directory}semaphore"
    lock = EtcdLock(Connection((endpoint,)), group)

    def read():
        node = send(endpoint, "GET", target).json()["node"]
        return json.loads(node["value"]), node["modifiedIndex"]

    def write(holders, condition):
        value = json.dumps({"semaphore": 1 - len(holders or ()), "max": 1, "holders": holders})
        return send(endpoint, "PUT", f"{target}?{condition}", urlencode({"value": value})).status

    assert write(None, "prevExist=false") == 201
    assert write(["old"], f"prevIndex={read()[1]}") == 200
    with pytest.raises(RebootPostponedError, match="is held by old"):
        lock.acquire(A, lambda _: 0)

    assert write([], f"prevIndex={read()[1]}") == 200
    stale = read()[1]
    lock.acquire(A, lambda _: 7)
    assert read()[0] == {"semaphore": 0, "max": 1, "holders": [A.machine]}
    assert write(["old"], f"prevIndex={stale}") == write(None, "prevExist=false") == 412

    # The original unlocks without deleting the key that describes the holder.
    assert write(["old"], f"prevIndex={read()[1]}") == 200
    assert [each.machine for each in lock.read().holders(group)] == ["old"]
    assert not lock.read().leaving_members("")
    with pytest.raises(RebootPostponedError, match="released by somebody else"):
        lock.confirm(A)
    lock.release(A)
    assert read()[0]["holders"] == ["old"]
