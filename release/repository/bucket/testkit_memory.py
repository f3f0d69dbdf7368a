"""A bucket in memory, whose requests a test can count, interleave and disturb.

It is obstore's own `MemoryStore`. `servers_test.py` makes the same requests to it and real servers.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, cast
from urllib.parse import unquote

from obstore.exceptions import GenericError
from obstore.store import MemoryStore

from release.repository.bucket import BucketPath
from release.repository.bucket.client import Bucket
from tests.harness.servers import in_thread

Intercept = Callable[[str, str, Callable[[], Any]], Any]
"""Gets the name of an obstore method, the key, and a function that performs the request."""


def no_reply() -> Exception:
    """Return what obstore raises when a connection breaks."""
    return GenericError("error sending request")


class Connection:
    """One client's view of a store.

    Attributes:
        requests: the method and the key of each request.
        ignored: the conditions that the server ignores: `create`, `update` or both.
    """

    def __init__(self, store: MemoryStore | None = None) -> None:
        self.store = store or MemoryStore()
        self.requests: list[tuple[str, str]] = []
        self.ignored: set[str] = set()
        self.intercept: Intercept = lambda method, key, send: send()

    def path(self, key: str = "os") -> BucketPath:
        """Return a path whose requests pass through this connection."""
        return BucketPath(Bucket("s3", "test", cast("MemoryStore", self)), key)

    def downloads(self) -> set[str]:
        """Return the keys whose content was read."""
        return {key for method, key in self.requests if method in ("get", "get_range")}

    def __getattr__(self, method: str) -> Callable[..., Any]:
        def request(key: str | None, *arguments: object, **options: object) -> object:
            if ("create" if options.get("mode") == "create" else "update") in self.ignored:
                options.pop("mode", None)
            name = "head" if options.get("options") == {"head": True} else method
            self.requests.append((name, key or ""))
            send = getattr(self.store, method)
            return self.intercept(name, key or "", lambda: send(key, *arguments, **options))

        return request


@contextmanager
def public_url(
    read: Callable[[str], bytes | None], *, ranges: bool = True, open_ranges: bool = True
) -> Iterator[str]:
    """Serve on loopback what `read` returns for each path, and yield the URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            data = read(unquote(self.path.lstrip("/")))
            part = re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", ""))
            if data and part and ranges and (part[2] or open_ranges):
                last = int(part[2] or len(data) - 1)
                self.send_response(206)
                self.send_header("Content-Range", f"bytes {part[1]}-{last}/{len(data)}")
                data = data[int(part[1]) : last + 1]
            else:
                self.send_response(404 if data is None else 200)
            self.send_header("Content-Length", str(len(data or b"")))
            self.end_headers()
            self.wfile.write(data or b"" if self.command == "GET" else b"")

        def do_HEAD(self) -> None:
            self.do_GET()

        def log_message(self, *_: object) -> None:
            pass

    class Server(ThreadingHTTPServer):
        request_queue_size = 64

    with Server(("127.0.0.1", 0), Handler) as server, in_thread(server):
        yield f"http://127.0.0.1:{server.server_port}"
