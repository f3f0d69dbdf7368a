"""A web server on loopback that sends what a test gave it, also what no honest one would send."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from release.testkit import Mirror


class MirrorServer(ThreadingHTTPServer):
    """Sends the files of a mirror, whole or in parts; `moved` has addresses that lead elsewhere."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.mirror = Mirror()
        self.moved: dict[str, str] = {}
        self.parts = True

    @property
    def url(self) -> str:
        """The address of the repository."""
        return f"http://127.0.0.1:{self.server_port}"


class _Handler(BaseHTTPRequestHandler):
    server: MirrorServer

    def do_GET(self) -> None:
        path = self.path[1:]
        content = self.server.mirror.files.get(path)
        asked = self.headers.get("Range", "") if self.server.parts else ""
        if path in self.server.moved:
            self.send_response(302)
            self.send_header("Location", self.server.moved[path])
            content = b""
        else:
            self.send_response(404 if content is None else 206 if asked else 200)
        self.end_headers()
        if asked and isinstance(content, bytes):
            first, last = map(int, asked.removeprefix("bytes=").split("-"))
            content = content[first : last + 1]
        with suppress(BrokenPipeError, ConnectionResetError):
            for piece in content() if callable(content) else [content or b""]:
                self.wfile.write(piece)

    def log_message(self, *_: object) -> None:
        """Nobody reads it."""


@contextmanager
def serving() -> Iterator[MirrorServer]:
    """One that answers until the block ends."""
    with MirrorServer() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
