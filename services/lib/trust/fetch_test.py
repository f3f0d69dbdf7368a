from __future__ import annotations

import datetime
import itertools
import socketserver
import threading
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from tuf.api.exceptions import DownloadError, DownloadHTTPError, SlowRetrievalError

from services.lib import trust
from services.lib.trust.explain import explain

_OK = b"HTTP/1.1 200 OK\r\n"
_MOVED = b"HTTP/1.1 302 Found\r\nLocation: /found\r\n"
_BYTE = itertools.repeat(b"x")


class _Server(socketserver.ThreadingTCPServer):
    """A server that sends canned bytes for each path, and records when a client disconnects."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.responses: dict[str, Iterable[bytes]] = {}
        self.disconnected = threading.Event()

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.server_address[1]}"


class _Handler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        assert isinstance(self.server, _Server)
        path = self.rfile.readline().split()[1].decode()
        while self.rfile.readline().strip():
            pass
        try:
            for data in self.server.responses.get(path, [b"HTTP/1.1 404 None\r\n\r\n"]):
                self.wfile.write(data)
        except (BrokenPipeError, ConnectionResetError):
            self.server.disconnected.set()


@pytest.fixture
def server() -> Iterator[_Server]:
    with _Server() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.mark.parametrize(
    "response",
    [
        pytest.param([_OK, b"Content-Length: 100000000\r\n\r\n"], id="content"),
        pytest.param([_OK, b"X-Header: "], id="a header"),
        pytest.param([_OK, b"Transfer-Encoding: chunked\r\n\r\n1;"], id="the size of a chunk"),
        pytest.param([_MOVED, b"X-Header: "], id="a redirect"),
    ],
)
def test_slow_retrieval(server: _Server, response: list[bytes]) -> None:
    """A clock that advances ten minutes on every reading simulates a slow server."""
    server.responses["/slow"] = itertools.chain(response, _BYTE)
    ticks = itertools.count(step=600)
    fetcher = trust.HttpFetcher(clock=lambda: float(next(ticks)))
    with pytest.raises(SlowRetrievalError, match="below the minimum rate"):
        list(fetcher.fetch(f"{server.url}/slow"))
    assert server.disconnected.wait(60)


@pytest.mark.parametrize(
    ("pace", "elapsed", "received", "allowed"),
    [
        pytest.param(trust.MinimumRate(30, 1000), 30, 0, True, id="grace"),
        pytest.param(trust.MinimumRate(30, 1000), 31, 0, False, id="nothing after the grace"),
        pytest.param(trust.MinimumRate(30, 1000), 40, 10_000, True, id="just enough"),
        pytest.param(trust.MinimumRate(30, 1000), 41, 10_000, False, id="too little"),
    ],
)
def test_pace(pace: trust.MinimumRate, elapsed: float, received: int, allowed: bool) -> None:
    assert pace.allows(elapsed, received) is allowed


def test_redirect_with_an_endless_body(server: _Server) -> None:
    """The body of a redirect is not read, because no length limit would apply to it."""
    body = itertools.repeat(bytes(1 << 20), 500)
    server.responses |= {
        "/moved": itertools.chain([_MOVED, b"\r\n"], body),
        "/found": [_OK, b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n"],
    }
    assert b"".join(trust.HttpFetcher().fetch(f"{server.url}/moved")) == b"abcde"
    assert server.disconnected.wait(60)


def test_connection_reset_has_its_own_hint(server: _Server) -> None:
    server.responses["/root.json"] = []
    with pytest.raises(DownloadError) as caught:
        list(trust.HttpFetcher(sleep=lambda _: None).fetch(f"{server.url}/root.json"))
    explained = explain(caught.value, datetime.datetime.now(datetime.UTC), "root.json")
    assert explained.hint == "the connection was reset; try again"


def test_urls_are_not_quoted_twice(server: _Server) -> None:
    """Role names may contain any character, and python-tuf has already percent-encoded them."""
    server.responses["/1.%2E%2E%2Fa%3F%23%25.json"] = [_OK, b"\r\nfound"]
    server.responses["/a%20b%C3%A9"] = [_OK, b"\r\nfound"]
    for path in ("1.%2E%2E%2Fa%3F%23%25.json", "a bé"):
        assert list(trust.HttpFetcher().fetch(f"{server.url}/{path}")) == [b"found"]


def test_invalid_and_unreachable_urls(server: _Server) -> None:
    fetcher = trust.HttpFetcher()
    with pytest.raises(DownloadHTTPError) as caught:
        list(fetcher.fetch(f"{server.url}/nothing"))
    assert caught.value.status_code == 404
    for url in ("http://127.0.0.1:1/x", "ftp://127.0.0.1/x", "file:///etc/passwd", "http://[/x"):
        with pytest.raises(DownloadError):
            list(fetcher.fetch(url))


def test_directory_fetcher_rejects_path_traversal(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("x")
    (tmp_path / "repository").mkdir()
    fetcher = trust.DirectoryFetcher(tmp_path / "repository")
    for url in ("directory:../secret", "directory:a/../../secret", "/etc/passwd"):
        with pytest.raises(DownloadError, match="is not inside"):
            list(fetcher.fetch(url))
    with pytest.raises(DownloadHTTPError):
        list(fetcher.fetch("directory:nothing"))


def test_range_requests(server: _Server, tmp_path: Path) -> None:
    server.responses["/able"] = [b"HTTP/1.1 206 Partial\r\nContent-Length: 3\r\n\r\nbcd"]
    server.responses["/not"] = [_OK, b"Content-Length: 6\r\n\r\nabcdef"]
    assert b"".join(trust.HttpFetcher().part(f"{server.url}/able", 1, 3)) == b"bcd"
    with pytest.raises(trust.RangeNotSupportedError):
        list(trust.HttpFetcher().part(f"{server.url}/not", 1, 3))
    (tmp_path / "file").write_bytes(b"abcdef")
    assert b"".join(trust.DirectoryFetcher(tmp_path).part("directory:file", 1, 3)) == b"bcd"
