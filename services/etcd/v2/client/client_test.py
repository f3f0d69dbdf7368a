"""Failover, redirects, timeouts, TLS and proxies. etcdctl's differential test covers the rest."""

from __future__ import annotations

import pytest

from services.etcd.v2.client.errors import ClientError, ClusterError, DeadlineError, TransportError
from services.etcd.v2.client.failover import FailoverClient
from services.etcd.v2.client.keys import Keys
from services.etcd.v2.client.members import Members
from services.etcd.v2.client.testkit import SILENT, broken_stream, dead_url, reply, server
from services.etcd.v2.client.transport import Request, Tls, Transport
from services.lib.certificates.testkit_tls import BODY, private_server

FOUND = reply(200, {"action": "get", "node": {"key": "/a", "value": "b", "modifiedIndex": 7}})
GET = Request("GET", "/")


def in_order(*urls, **options):
    cluster = FailoverClient(urls, **{"header_timeout": 60, "total_timeout": 60, **options})
    cluster.endpoints = list(urls)
    return cluster


@pytest.mark.parametrize("failure", [reply(500), reply(502), b"", FOUND[:-3], b"SSH-2.0\r\n"])
def test_failover_stays_with_the_endpoint_that_works(failure):
    with server(failure) as bad, server(FOUND) as good:
        keys = Keys(in_order(dead_url(), bad.url, good.url))
        assert [keys.get("/a").node.value for _ in range(2)] == ["b", "b"]
    assert (len(bad.requests), len(good.requests)) == (1, 2)


@pytest.mark.parametrize(
    "write",
    [
        lambda keys: keys.delete("/a"),
        lambda keys: keys.set("/a", "b", prev_exist=False),
        lambda keys: keys.create_in_order("/a", "b"),
    ],
)
def test_a_create_or_delete_fails_over_only_if_it_was_not_sent(write):
    with server(b"") as bad, server(FOUND) as good:
        with pytest.raises(TransportError, match="^EOF$"):
            write(Keys(in_order(bad.url, good.url)))
        assert not good.requests
        assert write(Keys(in_order(dead_url(), good.url))).node.key == "/a"


def test_a_request_whose_connection_timed_out_was_not_sent():
    with server(SILENT) as silent:
        stuck_in_handshake = silent.url.replace("http:", "https:")
        with pytest.raises(TransportError, match="timeout") as caught:
            in_order(stuck_in_handshake, header_timeout=0.05).send(GET, once=True)
    assert not caught.value.sent


def test_timeouts():
    with server(SILENT) as silent:
        with pytest.raises(ClusterError) as caught:
            in_order(silent.url, header_timeout=0.05).send(GET)
        assert f"#0: client: endpoint {silent.url} exceeded header timeout" in caught.value.detail
        assert not caught.value.unreachable
        with pytest.raises(DeadlineError):
            in_order(silent.url, total_timeout=0.05).send(GET)


def test_a_redirect_repeats_the_method_the_body_and_the_password():
    with server(FOUND) as leader, server(reply(307, location=f"{leader.url}/moved?x")) as follower:
        Keys(in_order(follower.url, credentials=("bob", "pw"))).set("/a", "b")
    (request,) = leader.requests
    assert request.startswith(b"PUT /moved?x ") and request.endswith(b"\r\n\r\nvalue=b")
    assert b"Authorization: Basic Ym9iOnB3\r\n" in request


def test_redirects_are_limited():
    with server(reply(307, location="/again")) as loop, pytest.raises(ClusterError) as caught:
        in_order(loop.url).send(GET)
    assert caught.value.detail == "error #0: client: too many redirects\n"
    assert len(loop.requests) == 11


def test_sync_replaces_the_endpoints():
    members = [{"clientURLs": ["http://a:1", "http://a:2"]}, {"clientURLs": None}]
    with server(reply(200, {"members": members})) as member:
        cluster = in_order(member.url)
        Members(cluster).sync()
    assert sorted(cluster.endpoints) == ["http://a:1", "http://a:2"]


def test_a_watch_polls_again_after_an_empty_response_and_resumes_on_another_member():
    with server(reply(200), FOUND, b"") as first, server(FOUND) as second:
        events = Keys(in_order(first.url, second.url, total_timeout=0)).watch("/a", after_index=3)
        assert [next(events).node.value for _ in range(2)] == ["b", "b"]
    indexes = [each.split(b"waitIndex=")[1][:1] for each in first.requests + second.requests]
    assert indexes == [b"4", b"4", b"8", b"8"]


def test_a_key_cannot_leave_the_keys_api():
    with server(FOUND) as member:
        Keys(in_order(member.url)).delete("../members/1\r\n")
    assert member.requests[0].startswith(b"DELETE /v2/keys/members/1%0D%0A ")


@pytest.mark.parametrize("document", [[], {}, {"node": 1}, {"node": {"nodes": [1]}}])
def test_a_response_of_another_service_is_an_error(document):
    with server(reply(200, document)) as other, pytest.raises(ClientError, match="invalid json"):
        Keys(in_order(other.url)).get("/a")


def test_tls(tmp_path):
    with private_server(tmp_path) as secure:
        ca_file, pair = str(secure.ca_file), str(tmp_path / "server.pem")
        assert Transport(Tls(ca_file, pair, pair)).send(secure.url, GET).body == BODY
        with pytest.raises(TransportError, match="x509: certificate signed by unknown authority"):
            Transport().send(secure.url, GET)
        with pytest.raises(TransportError, match="x509: .*not valid for 'example.test'"):
            Transport(Tls(ca_file, server_name="example.test")).send(secure.url, GET)
    with pytest.raises(ClientError, match="tls: cannot load"):
        Transport(Tls("", ca_file, ca_file))


def test_proxy_variables_apply_except_on_loopback():
    with server(FOUND, reply(403)) as proxy, server(FOUND) as local:
        env = {"HTTP_PROXY": proxy.url.replace("//", "//bob:pw@"), "https_proxy": proxy.url}
        transport = Transport(env=env)
        transport.send(local.url, GET)
        transport.send("http://etcd.test:2379/version", GET)
        with pytest.raises(TransportError, match="proxyconnect"):
            transport.send("https://etcd.test:2379/version", GET)
    plain, tunnel = proxy.requests
    assert plain.startswith(b"GET http://etcd.test:2379/version ")
    assert b"Proxy-Authorization: Basic Ym9iOnB3\r\n" in plain
    assert tunnel.startswith(b"CONNECT etcd.test:2379 ")


def wait_indexes(mock):
    return [int(r.split(b"waitIndex=")[1].split()[0]) for r in mock.requests if b"wait" in r]


def test_a_watch_resumes_where_it_began_and_in_the_middle_of_an_index():
    streams = broken_stream(5), broken_stream(9, ("/a", 7)), broken_stream(9, ("/a", 7), ("/b", 7))
    with server(*streams) as member:
        events = Keys(in_order(member.url)).watch("/", recursive=True)
        assert [next(events).node.key for _ in range(2)] == ["/a", "/b"]
    assert wait_indexes(member) == [0, 6, 7]


def test_a_watch_goes_on_after_its_history_is_gone():
    cleared, gaps = reply(400, {"errorCode": 401}), []
    nodes = [{"key": "/old", "modifiedIndex": 2}, {"key": "/new", "modifiedIndex": 8}]
    listing = reply(200, {"node": {"dir": True, "nodes": nodes}}, index=20)
    with server(broken_stream(5), cleared, listing, broken_stream(20, ("/next", 21))) as member:
        events = Keys(in_order(member.url)).watch("/", recursive=True, on_gap=gaps.append)
        assert [next(events).node.key for _ in range(2)] == ["/new", "/next"]
    assert wait_indexes(member) == [0, 6, 21] and len(gaps) == 1
    with server(cleared) as member, pytest.raises(ClientError, match="401"):
        next(Keys(in_order(member.url)).watch("/", after_index=3, on_gap=gaps.append))
