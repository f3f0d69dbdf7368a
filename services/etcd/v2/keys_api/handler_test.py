"""`/v2/keys` on a running server: the cases that the differential test does not reach."""

from __future__ import annotations

import json
import signal
import socket
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPResponse, IncompleteRead

import pytest

from services.etcd.v2.testkit import FORM, TIMEOUT, ours, send

PUT = (
    b"PUT /v2/keys/raw HTTP/1.1\r\nHost: a\r\nContent-Type: %b\r\n" % FORM["Content-Type"].encode()
)
CHUNKED_PUT = PUT + b"Transfer-Encoding: chunked\r\n\r\n"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with ours(tmp_path_factory.mktemp("v2")) as cluster:
        yield cluster.endpoints[0]


def connect(server):
    host, _, port = server.rpartition(":")
    return socket.create_connection((host, int(port)), TIMEOUT)


def half_closed(server, request):
    """Send bytes and shut down the sending side, as netcat does. Return all that comes back."""
    with connect(server) as sock:
        sock.sendall(request)
        sock.shutdown(socket.SHUT_WR)
        return sock.makefile("rb").read()


def watch(stack, server, target):
    connection = stack.enter_context(closing(HTTPConnection(server, timeout=TIMEOUT)))
    connection.request("GET", target)
    return stack.enter_context(connection.getresponse())


def wait_for_watchers(server, count):
    deadline = time.monotonic() + TIMEOUT
    while send(server, "GET", "/v2/stats/store").json()["watchers"] != count:
        assert time.monotonic() < deadline
        time.sleep(0.02)


def test_half_closed_client_gets_the_response_to_a_write(server):
    response = half_closed(server, PUT + b"Content-Length: 7\r\n\r\nvalue=1")
    assert b"\r\nX-Etcd-Index: " in response
    assert b'"key":"/raw","value":"1"' in response


def test_pipelined_writes_are_answered_in_order(server):
    requests = (PUT + b"Content-Length: 9\r\n\r\nvalue=%03d" % number for number in range(100))
    lines = half_closed(server, b"".join(requests)).split(b"\n")
    values = [json.loads(line)["node"]["value"] for line in lines if line.startswith(b"{")]
    assert values == [f"{number:03}" for number in range(100)]


@pytest.mark.parametrize(
    ("request_bytes", "cause"),
    [
        (PUT + b"Content-Length: 9\r\n\r\nvalue=1", "unexpected EOF"),
        (CHUNKED_PUT + b"zz\r\n", "invalid byte in chunk length"),
        (CHUNKED_PUT + b"1\r\nabc\r\n", "malformed chunked encoding"),
        (PUT + b"Content-Length: 12000000\r\n\r\n" + b"a" * 12_000_000, "http: POST too large"),
    ],
    ids=["truncated", "chunk size", "chunk end", "too large"],
)
def test_broken_body_is_an_invalid_form(server, request_bytes, cause):
    head, _, body = half_closed(server, request_bytes).partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 400 ")
    expected = {"errorCode": 210, "message": "Invalid POST form", "cause": cause, "index": 0}
    assert json.loads(body) == expected


def test_chunked_form_follows_100_continue(server):
    with connect(server) as sock:
        sock.sendall(PUT + b"Expect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n")
        assert sock.recv(100) == b"HTTP/1.1 100 Continue\r\n\r\n"
        sock.sendall(b"4\r\nvalu\r\n3\r\ne=2\r\n0\r\n\r\n")
        with HTTPResponse(sock) as response:
            response.begin()
            assert json.load(response)["node"]["value"] == "2"


def test_key_may_fill_the_request_head(server):
    key = "/" + "k" * 500_000
    assert send(server, "PUT", f"/v2/keys{key}", "value=1").json()["node"]["key"] == key
    answer = send(server, "GET", f"/v2/keys{key * 3}")
    assert (answer.status, answer.body) == (431, b"431 Request Header Fields Too Large")


def test_long_poll_over_http_1_0_ends_with_the_connection(server):
    with connect(server) as sock:
        sock.sendall(b"GET /v2/keys/old?wait=true HTTP/1.0\n\n")
        assert sock.recv(1000).startswith(b"HTTP/1.0 200 OK\r\n")
        written = send(server, "PUT", "/v2/keys/old", "value=1")
        assert sock.makefile("rb").read() == written.body


def test_disconnected_clients_leave_no_watches(server):
    with ExitStack() as stack:
        for _ in range(20):
            watch(stack, server, "/v2/keys/gone?wait=true")
            with connect(server) as sock:
                sock.sendall(b"GET /v2/keys/gone?wait=true HTTP/1.1\r\nHost: a\r\n\r\n")
        wait_for_watchers(server, 20)
    wait_for_watchers(server, 0)


def test_slow_reader_of_a_stream_misses_no_event(server):
    with ExitStack() as stack:
        stream = watch(stack, server, "/v2/keys/slow?wait=true&stream=true&recursive=true")
        for number in range(40):
            send(server, "PUT", f"/v2/keys/slow/{number}", "value=" + "x" * 300_000)
        keys = [json.loads(stream.readline())["node"]["key"] for _ in range(40)]
    assert keys == [f"/slow/{number}" for number in range(40)]


def test_requests_are_counted(server):
    send(server, "GET", "/v2/keys/absent?quorum=true")
    metrics = send(server, "GET", "/metrics").body.decode().splitlines()
    assert 'etcd_http_received_total{method="QGET"} 1' in metrics
    assert 'etcd_http_failed_total{code="404",method="QGET"} 1' in metrics


def test_member_without_a_quorum_reads_locally_and_stops_despite_watches(tmp_path):
    options = {"heartbeat-interval": "50", "election-timeout": "500"}
    with ours(tmp_path, 2, options) as cluster, ExitStack() as stack:
        server = cluster.endpoints[0]
        send(server, "PUT", "/v2/keys/a", "value=1")
        poll = watch(stack, server, "/v2/keys/b?wait=true")
        cluster[1].stop()
        refused = send(server, "PUT", "/v2/keys/a", "value=2")
        assert (refused.status, refused.json()["errorCode"]) == (500, 300)
        # If the stopped member was the leader, the write waits for a new one and is never proposed.
        timeouts = ("etcdserver: request timed out", "context deadline exceeded")
        assert refused.json()["cause"].startswith(timeouts)
        assert send(server, "GET", "/v2/keys/a").json()["node"]["value"] == "1"
        cluster[0].stop(signal.SIGTERM)
        with pytest.raises(IncompleteRead):
            poll.read()
