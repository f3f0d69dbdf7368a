"""A loopback HTTP server for tests, which can also serve corrupt or malicious responses."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from release.testkit import Mirror


class RepositoryServer(ThreadingHTTPServer):
    """An HTTP server for a mirror's files, with range requests. `redirects` maps paths to URLs."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.mirror = Mirror()
        self.redirects: dict[str, str] = {}
        self.supports_ranges = True
        self.ranges_left: int | None = None
        """If set, the number of range requests after which the server sends whole files."""

    @property
    def url(self) -> str:
        """The URL of the repository."""
        return f"http://127.0.0.1:{self.server_port}"


class _Handler(BaseHTTPRequestHandler):
    server: RepositoryServer

    def do_GET(self) -> None:
        path = self.path[1:]
        content = self.server.mirror.files.get(path)
        byte_range = self.headers.get("Range", "") if self.server.supports_ranges else ""
        if byte_range and self.server.ranges_left is not None:
            self.server.ranges_left -= 1
            byte_range = byte_range if self.server.ranges_left >= 0 else ""
        if path in self.server.redirects:
            self.send_response(302)
            self.send_header("Location", self.server.redirects[path])
            content = b""
        else:
            self.send_response(404 if content is None else 206 if byte_range else 200)
        self.end_headers()
        if byte_range and isinstance(content, bytes):
            first, last = map(int, byte_range.removeprefix("bytes=").split("-"))
            content = content[first : last + 1]
        with suppress(BrokenPipeError, ConnectionResetError):
            for piece in content() if callable(content) else [content or b""]:
                self.wfile.write(piece)

    def log_message(self, *_: object) -> None:
        """Suppress the request log."""


@contextmanager
def serving() -> Iterator[RepositoryServer]:
    """Run a `RepositoryServer` for the duration of the block."""
    with RepositoryServer() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
