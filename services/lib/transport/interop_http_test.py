"""The server on real sockets, against HTTP clients: http.client, h2, h2load, nghttp, curl."""

from __future__ import annotations

import http.client
import socket
from pathlib import Path

import h2.config
import h2.connection
import h2.events

from services.lib.proc import run
from services.lib.transport.testkit_service import TIMEOUT, ServerThread
from tests.harness.programs import programs


def peer(name: str) -> str:
    """Return the path of a third-party client program."""
    return str(programs("peers") / name)


def test_http11(toy: ServerThread) -> None:
    client = http.client.HTTPConnection("127.0.0.1", toy.port, timeout=TIMEOUT)
    client.request("GET", "/health?x=1")
    assert client.getresponse().read() == b"GET /health?x=1 0 1.1"
    client.request("POST", "/up", body=iter([b"a" * 70_000, b"b"]), encode_chunked=True)
    assert client.getresponse().read() == b"POST /up 70001 1.1"
    client.request("GET", "/stream")
    assert len(client.getresponse().read().split()) == 100_000
    client.close()


def test_h2_library(toy: ServerThread) -> None:
    """Send plain HTTP requests over HTTP/2 with the `h2` library."""
    client = h2.connection.H2Connection(h2.config.H2Configuration(header_encoding="utf-8"))
    client.initiate_connection()
    headers = [(":method", "POST"), (":scheme", "http"), (":path", "/x"), (":authority", "a")]
    for n in range(10):
        client.send_headers(2 * n + 1, headers)
        client.send_data(2 * n + 1, b"y" * 1000, end_stream=True)
    bodies: dict[int, bytes] = {}
    ended: set[int] = set()
    with socket.create_connection(("127.0.0.1", toy.port), TIMEOUT) as sock:
        sock.sendall(client.data_to_send())
        while len(ended) < 10:
            for event in client.receive_data(sock.recv(65_536)):
                if isinstance(event, h2.events.DataReceived):
                    bodies[event.stream_id] = bodies.get(event.stream_id, b"") + event.data
                elif isinstance(event, h2.events.StreamEnded):
                    ended.add(event.stream_id)
            sock.sendall(client.data_to_send())
    assert set(bodies.values()) == {b"POST /x 1000 2"}


def test_h2load(toy: ServerThread, tmp_path: Path) -> None:
    body = tmp_path / "body"
    body.write_bytes(b"\0\0\0\0\x03abc")
    url = f"http://127.0.0.1:{toy.port}/test.Toy/Echo"
    command = [peer("h2load"), "-n2000", "-c4", "-m16", f"-d{body}", "-Hte: trailers"]
    command += ["-Hcontent-type: application/grpc", url]
    assert "2000 succeeded, 0 failed, 0 errored" in run(command, timeout=60).text


def test_nghttp(toy: ServerThread) -> None:
    command = [peer("nghttp"), "--no-dep", f"http://127.0.0.1:{toy.port}/health"]
    assert run(command, timeout=60).text == "GET /health 0 2"


def test_curl(toy: ServerThread) -> None:
    url = f"http://127.0.0.1:{toy.port}"
    command = [peer("curl"), "-s", "--http2-prior-knowledge", "-d", "abc", url + "/a"]
    assert run(command, timeout=60).text == "POST /a 3 2"
    command = [peer("curl"), "-s", url + "/a", url + "/b"]
    assert run(command, timeout=60).text == "GET /a 0 1.1GET /b 0 1.1"
