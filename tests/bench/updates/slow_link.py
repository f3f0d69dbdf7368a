"""An HTTP proxy on loopback that behaves like a distant server behind a line of limited bandwidth.

A request waits for three round trips: the handshakes of TCP and TLS 1.3, and its own. The response
then follows TCP's slow start (RFC 6928), and all connections share the bandwidth. Nothing is lost.
"""

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer

from tests.harness.servers import in_thread

ROUND_TRIP_S = 0.05
BYTES_PER_S = 12.5e6

_ROUND_TRIPS_TO_FIRST_BYTE = 3
_INITIAL_WINDOW = 10 * 1460
_CHUNK = 1 << 16
_BUFFERED_S = 0.02
"""How far a transmission may be backdated, so that a thread that wakes late wastes no bandwidth.

On a real line, a router's queue has the same effect.
"""


class _Link(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, server_port: int) -> None:
        super().__init__(("127.0.0.1", 0), _Connection)
        self.server_port = server_port
        self._lock = threading.Lock()
        self._busy_until = 0.0

    def transmit(self, size: int) -> None:
        """Wait until the line has carried `size` bytes, after those of other connections."""
        with self._lock:
            start = max(self._busy_until, time.monotonic() - _BUFFERED_S)
            done = self._busy_until = start + size / BYTES_PER_S
        _sleep_until(done)


class _Connection(StreamRequestHandler):
    server: _Link

    def handle(self) -> None:
        time.sleep(_ROUND_TRIPS_TO_FIRST_BYTE * ROUND_TRIP_S)
        address = ("127.0.0.1", self.server.server_port)
        with suppress(ConnectionError), socket.create_connection(address) as upstream:
            for line in self.rfile:
                upstream.sendall(line)
                if not line.strip():
                    break
            window = _INITIAL_WINDOW
            while True:
                acknowledged = time.monotonic() + ROUND_TRIP_S
                if not self._forward(upstream, window):
                    return
                _sleep_until(acknowledged)
                window *= 2

    def _forward(self, upstream: socket.socket, window: int) -> bool:
        """Pass on one window of the response. Return False if the response has ended."""
        while window and (data := upstream.recv(min(window, _CHUNK))):
            self.server.transmit(len(data))
            self.wfile.write(data)
            window -= len(data)
        return window == 0


@contextmanager
def slow_link(server_port: int) -> Iterator[str]:
    """Yield the URL at which the server on a loopback port answers through the link."""
    with _Link(server_port) as link, in_thread(link):
        yield f"http://127.0.0.1:{link.server_address[1]}"


def _sleep_until(moment: float) -> None:
    time.sleep(max(0.0, moment - time.monotonic()))
