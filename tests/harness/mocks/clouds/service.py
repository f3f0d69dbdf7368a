"""HTTP server on the loopback interface that mocks a metadata service and injects faults."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.harness.mocks.clouds.instance import Instance


@dataclass(frozen=True, slots=True)
class MockRequest:
    """An HTTP request received by the mock. Header names are lowercase."""

    method: str
    path: str
    query: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""


@dataclass(frozen=True, slots=True)
class MockResponse:
    """An HTTP response of the mock."""

    body: bytes = b""
    status: int = 200
    headers: Mapping[str, str] = field(default_factory=dict)
    hold: float = 0.0
    """For a long poll: the seconds to wait for the instance to change before responding."""


NOT_FOUND = MockResponse(b"Not Found\n", 404)
CloudHandler = Callable[[Instance, MockRequest], MockResponse]
"""A request handler that implements one cloud's metadata API."""


class Fault(StrEnum):
    """A fault that the mock service injects. The values are descriptions for test IDs."""

    NONE = "no fault"
    UNAVAILABLE = "503 at first"
    SERVER_ERROR = "500 at first"
    THROTTLED = "429 at first"
    SLOW = "slow responses"
    STUCK = "no response at first"
    TRUNCATED = "truncated responses at first"
    FORBIDDEN = "always 403"
    UNREACHABLE = "connection refused"
    EMPTY = "no SSH keys or user data"
    CHUNKED = "chunked transfer encoding"
    ENDLESS = "endless response body"


_TRANSIENT_REQUESTS = 3
"""The number of initial requests that a transient fault affects."""
_STATUS = {Fault.UNAVAILABLE: 503, Fault.SERVER_ERROR: 500, Fault.THROTTLED: 429}
_FLOOD_BYTES = 1 << 20
_POLL_S = 0.05


class MetadataServer(ThreadingHTTPServer):
    """The metadata service of one instance. It records every request that it receives.

    Assign to `instance` to change the metadata while the machine runs.
    """

    daemon_threads = True
    block_on_close = False

    def __init__(
        self,
        cloud: CloudHandler,
        instance: Instance,
        fault: Fault,
        delay: float,
        listener: socket.socket | None = None,
    ) -> None:
        self.cloud = cloud
        self.instance = instance
        self.fault = fault
        self.delay = delay
        self.requests: list[MockRequest] = []
        self.stopping = threading.Event()
        super().__init__(("127.0.0.1", 0), _Handler)
        if listener:
            self.socket.close()
            self.socket = listener

    def respond(self, request: MockRequest) -> MockResponse:
        """Return the cloud's response, after holding the request if the cloud does."""
        instance = self.instance
        response = self.cloud(instance, request)
        deadline = time.monotonic() + response.hold
        while self.instance == instance and time.monotonic() < deadline:
            if self.stopping.wait(_POLL_S):
                break
        return self.cloud(self.instance, request) if response.hold else response

    @property
    def url(self) -> str:
        """The base URL of the service."""
        return f"http://127.0.0.1:{self.server_port}"

    def handle_error(self, request: object, client_address: object) -> None:
        """Ignore errors, because clients may disconnect before the response is sent."""


class _Handler(BaseHTTPRequestHandler):
    server: MetadataServer
    protocol_version = "HTTP/1.1"

    def handle_one_request(self) -> None:
        self.raw_requestline = self.rfile.readline(65537)
        if not self.raw_requestline or not self.parse_request():
            self.close_connection = True
            return
        path, _, query = self.path.partition("?")
        size = int(self.headers.get("Content-Length", 0))
        request = MockRequest(
            self.command,
            path,
            query,
            {name.lower(): value for name, value in self.headers.items()},
            self.rfile.read(size),
        )
        self.server.requests.append(request)
        self._reply(request, len(self.server.requests) <= _TRANSIENT_REQUESTS)
        self.wfile.flush()

    def _reply(self, request: MockRequest, early: bool) -> None:
        fault = self.server.fault
        if fault is Fault.STUCK and early:
            self.server.stopping.wait(self.server.delay)
            self.close_connection = True
            return
        if fault is Fault.SLOW:
            time.sleep(self.server.delay)
        if early and fault in _STATUS:
            headers = {"Retry-After": "1"} if fault is Fault.THROTTLED else {}
            self._send(MockResponse(b"try again\n", _STATUS[fault], headers))
        elif fault is Fault.FORBIDDEN:
            self._send(MockResponse(b"Forbidden\n", 403))
        elif fault is Fault.ENDLESS:
            self._flood()
        else:
            response = self.server.respond(request)
            self._send(response, truncate=early and fault is Fault.TRUNCATED)

    def _send(self, response: MockResponse, truncate: bool = False) -> None:
        chunked = self.server.fault is Fault.CHUNKED
        self.send_response(response.status)
        for name, value in response.headers.items():
            self.send_header(name, value)
        if chunked:
            self.send_header("Transfer-Encoding", "chunked")
        else:
            self.send_header("Content-Length", str(len(response.body) + (7 if truncate else 0)))
        self.end_headers()
        if not chunked:
            self.wfile.write(response.body)
            self.close_connection = truncate
            return
        for start in range(0, len(response.body), 10):
            chunk = response.body[start : start + 10]
            self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))
        self.wfile.write(b"0\r\n\r\n")

    def _flood(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.close_connection = True
        while not self.server.stopping.is_set():
            self.wfile.write(bytes(_FLOOD_BYTES))

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        """Suppress the access log."""


@contextmanager
def serve_metadata(
    cloud: CloudHandler,
    instance: Instance | None = None,
    fault: Fault = Fault.NONE,
    delay: float = 0.2,
    listener: socket.socket | None = None,
) -> Iterator[MetadataServer]:
    """Run a cloud's mock metadata service for the duration of the context.

    `delay` is the delay in seconds of the faults `SLOW` and `STUCK`. `listener` replaces the port
    on the loopback interface with a listening socket, such as one in a test's network namespace.
    """
    instance = instance or Instance()
    if fault is Fault.EMPTY:
        instance = Instance(keys=(), user_data=b"")
    with MetadataServer(cloud, instance, fault, delay, listener) as service:
        if fault is Fault.UNREACHABLE:
            service.server_close()
            yield service
            return
        thread = threading.Thread(target=service.serve_forever, args=(0.01,), daemon=True)
        thread.start()
        try:
            yield service
        finally:
            service.stopping.set()
            service.shutdown()
            thread.join()
