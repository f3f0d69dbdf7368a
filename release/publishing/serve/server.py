"""The HTTP server for a release repository."""

import os
import re
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from release.publishing.serve import live
from release.publishing.serve.files import Response, respond
from release.publishing.serve.watch import BackgroundVerifier
from release.publishing.site.page import not_found_page
from release.repository import Store
from release.repository.bucket import BucketPath
from release.repository.bucket.contents import chunks

_CHUNK = 1 << 18
_HOST = re.compile(r"[A-Za-z0-9.-]+(:\d+)?|\[[0-9a-fA-F:.]+\](:\d+)?")


class Server(ThreadingHTTPServer):
    """A server for the repository in `directory`. Port 0 selects a free port.

    Web pages are rendered on each request, with the latest results of `watch`, which verifies the
    repository in the background. Every other path is served as a static file.
    """

    daemon_threads = True
    request_queue_size = 64  # A machine opens eight connections at once, and the default is five.

    def __init__(
        self,
        directory: Path,
        watch: BackgroundVerifier,
        host: str,
        port: int,
        page_settings: live.PageSettings,
    ) -> None:
        self.directory = directory
        self.watch = watch
        self.page_settings = page_settings
        super().__init__((host, port), _Handler)

    def handle_error(self, request: object, client_address: object) -> None:
        """Print one line for a failed request. Ignore client disconnects and timeouts."""
        error = sys.exception()
        if not isinstance(error, ConnectionError | TimeoutError):
            print(f"error: a request failed: {error!r}", file=sys.stderr)

    @property
    def url(self) -> str:
        """The URL of the front page."""
        host = self.server_address[0]
        return f"http://{host!s}:{self.server_port}/"


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server_version = "strake"
    sys_version = ""
    server: Server

    def do_GET(self) -> None:
        self._serve(with_body=True)

    def do_HEAD(self) -> None:
        self._serve(with_body=False)

    def _serve(self, *, with_body: bool) -> None:
        server = self.server
        headers = {name.lower(): value for name, value in self.headers.items()}
        path = self.path.partition("?")[0]
        if live.is_page(path):
            page = self._render_page(path, headers.get("host", ""))
            status = 404 if page is None else 200
            self._send_page(
                page or not_found_page(server.page_settings.theme),
                with_body=with_body,
                status=status,
            )
            return
        if not with_body:
            headers.pop("range", None)  # Ranges apply only to GET (RFC 9110, 14.2).
        response = respond(self.server.directory, self.path, headers)
        # A browser gets an error page. Other clients get only the status.
        if response.status == 404 and "text/html" in headers.get("accept", ""):
            self._send_page(
                not_found_page(server.page_settings.theme), with_body=with_body, status=404
            )
            return
        self.send_response(response.status)
        for name, value in response.headers.items():
            self.send_header(name, value)
        if response.status != 304:
            self.send_header("Content-Length", str(response.size))
        self.end_headers()
        if with_body and response.path is not None:
            self._send_file(response)

    def _render_page(self, path: str, host: str) -> str | None:
        server = self.server
        # A page shows the repository's URL. Use the name by which the client has reached us, unless
        # the Host header is malformed.
        url = f"http://{host}/" if _HOST.fullmatch(host) else server.url
        verification = server.watch.poll()
        # If the repository is in a bucket, list its files once for the whole page.
        with Store(server.directory).indexed():
            return live.render_page(server.directory, verification, server.page_settings, url, path)

    def _send_page(self, text: str, *, with_body: bool, status: int = 200) -> None:
        page = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(page)))
        self.send_header("Cache-Control", "no-store")
        self.end_headers()
        if with_body:
            self.wfile.write(page)

    def _send_file(self, response: Response) -> None:
        assert response.path is not None
        self.wfile.flush()
        try:
            if isinstance(response.path, BucketPath):
                self.wfile.writelines(chunks(response.path, response.start, response.size))
                return
            with response.path.open("rb") as file:
                start = response.start
                left = response.size
                while left:
                    sent = os.sendfile(
                        self.connection.fileno(), file.fileno(), start, min(left, _CHUNK)
                    )
                    # The file has become shorter than the Content-Length that was sent. Closing the
                    # connection tells the client that the body is incomplete.
                    if sent == 0:
                        self.close_connection = True
                        return
                    start = start + sent
                    left = left - sent
        except BrokenPipeError, ConnectionResetError:
            self.close_connection = True

    def log_message(self, *_: object) -> None:
        pass
