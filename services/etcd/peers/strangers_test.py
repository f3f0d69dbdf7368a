import asyncio

import pytest

from services.etcd.client.testkit import cluster
from services.etcd.daemon.errors import PeerError, UpstreamPeerError
from services.etcd.peers import strangers
from services.etcd.peers.wire import FrameKind, FrameReader, frame
from tests.harness.ports import reserve


def test_an_upstream_member_is_named_once(monkeypatch):
    logged = []
    monkeypatch.setattr(strangers.log, "warning", lambda *args, extra: logged.append(args[2]))
    for line in (b"GET /version ", b"GET /raft/stream/message/1 ", b"POST /raft ") * 2:
        assert strangers.refuse_http(line + b"HTTP/1.1", "a host").startswith(b"HTTP/1.1 404")
    assert len(logged) == 1 and "cannot mix" in logged[0]


def test_only_http_is_refused():
    assert b"use a client URL" in strangers.refuse_http(b"GET /v2/keys HTTP/1.1", "a host")
    assert not strangers.refuse_http(frame(FrameKind.HELLO, b"GET /"), "a host")
    with pytest.raises(PeerError, match="upstream etcd or a client URL"):
        list(FrameReader().feed(b"HTTP/1.1 400 Bad Request"))


def test_a_joining_upstream_member_is_not_taken_for_a_client():
    assert b"cannot mix" in strangers.refuse_http(b"GET /downgrade/enabled HTTP/1.1", "a joiner")


def test_upstream_is_recognized_at_its_peer_url(tmp_path):
    ports = reserve(2)
    with cluster(tmp_path, ports=ports), pytest.raises(UpstreamPeerError, match="cannot mix"):
        asyncio.run(strangers.refuse_upstream(f"http://127.0.0.1:{ports[1]}", None))
