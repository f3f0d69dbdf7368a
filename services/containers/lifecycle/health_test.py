"""HTTP checks against a server on loopback."""

import socket
import threading

import pytest

from services.containers.lifecycle.health import probe


@pytest.mark.parametrize(
    ("answer", "problem"),
    [
        (b"HTTP/1.1 204 No Content\r\n\r\n", ""),
        (b"HTTP/1.0 302 Found\r\n\r\n", ""),
        (b"HTTP/1.1 503 Busy\r\n\r\n", "GET /up returns status 503"),
        (b"+OK\r\n", "does not speak HTTP"),
        (b"", "does not speak HTTP"),
    ],
)
def test_an_http_check(answer, problem):
    def serve():
        with server.accept()[0] as connection:
            connection.recv(1024)
            connection.sendall(answer)

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve)
        thread.start()
        found = probe(*server.getsockname(), "/up")
        thread.join()
    assert found.endswith(problem)
    assert bool(found) == bool(problem)


def test_a_closed_port_is_unhealthy():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        assert probe(*bound.getsockname(), "").endswith("connection refused")
