"""A loopback server that gives prepared responses, for the failures that etcd rarely shows."""

from __future__ import annotations

import json
import socket
import socketserver
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from tests.harness.ports import reserve_one

SILENT = None
"""A response that never comes."""


class MockServer(NamedTuple):
    """A running server, and the requests that it has received."""

    url: str
    requests: list[bytes]


def reply(status: int, document: object = None, location: str = "", index: int = 0) -> bytes:
    """Return an HTTP response with a JSON body, or with an empty one."""
    body = "" if document is None else json.dumps(document)
    extra = f"Location: {location}\r\n" if location else ""
    extra += f"X-Etcd-Index: {index}\r\n" if index else ""
    return f"HTTP/1.1 {status} Reason\r\n{extra}Content-Length: {len(body)}\r\n\r\n{body}".encode()


def broken_stream(index: int, *events: tuple[str, int]) -> bytes:
    """Return a watch that breaks off after some events, given by their key and index."""
    head = f"HTTP/1.1 200 OK\r\nX-Etcd-Index: {index}\r\nX-Etcd-Stream: complete\r\n"
    lines = (json.dumps({"node": {"key": key, "modifiedIndex": at}}) for key, at in events)
    body = "".join(f"{line}\n" for line in lines)
    return f"{head}Content-Length: {len(body) + 1}\r\n\r\n{body}".encode()


def dead_url() -> str:
    """Return a URL on which nothing listens."""
    return f"http://127.0.0.1:{reserve_one()}"


@contextmanager
def server(*responses: bytes | None) -> Iterator[MockServer]:
    """Give each connection the next response, and repeat the last one."""
    requests: list[bytes] = []

    def handle(sock: socket.socket, *_: object) -> None:
        response = responses[min(len(requests), len(responses) - 1)]
        requests.append(sock.recv(1 << 16))
        if response is SILENT:
            sock.recv(1)
        else:
            sock.sendall(response)

    with socketserver.TCPServer(("127.0.0.1", 0), handle) as listener:  # type: ignore[arg-type]
        thread = threading.Thread(target=listener.serve_forever, args=(0.005,))
        thread.start()
        try:
            yield MockServer(f"http://127.0.0.1:{listener.server_address[1]}", requests)
        finally:
            listener.shutdown()
            thread.join()
