"""Situations that upstream etcd gets right only in releases after 3.5.16."""

import pytest

from services.etcd.api import rpc_pb2 as p
from services.etcd.rpc.testkit import serve
from services.etcd.rpc.testkit_upstream import ServerClient
from services.etcd.state.backend import Settings


@pytest.fixture
def client():
    with serve() as running:
        yield ServerClient(running.target)


def test_a_negative_start_revision_does_not_replay_the_history(client):
    stream = client.stream(
        "Watch", [p.WatchRequest(create_request={"key": b"k", "start_revision": -1})]
    )
    assert "has been compacted" in next(stream).cancel_reason
    stream.cancel()


def test_no_progress_is_reported_before_the_start_revision(client):
    requests = [
        p.WatchRequest(create_request={"key": b"k", "start_revision": 9}),
        p.WatchRequest(progress_request={}),
        p.WatchRequest(cancel_request={}),
    ]
    stream = client.stream("Watch", requests)
    assert next(stream).created and next(stream).canceled
    stream.cancel()


def test_a_store_over_its_quota_takes_transactions_that_add_nothing():
    with serve(Settings(quota_bytes=-1)) as running:  # Even the empty store exceeds it.
        client = ServerClient(running.target)
        for operation in ("request_range", "request_delete_range"):
            assert not client.call("Txn", p.TxnRequest(success=[{operation: {"key": b"k"}}])).text
        assert "space exceeded" in client.call("Put", p.PutRequest(key=b"k")).text


@pytest.mark.parametrize("urls", [[], [""], ["host:2380"], ["http://host"]])
def test_a_member_cannot_be_given_invalid_urls(client, urls):
    [member] = client.call("MemberList", p.MemberListRequest()).message.members
    request = p.MemberUpdateRequest(ID=member.ID, peerURLs=urls)
    assert "URLs are invalid" in client.call("MemberUpdate", request).text
