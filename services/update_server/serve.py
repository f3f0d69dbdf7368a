"""The server's process: its socket, TLS, the HTTP server and an orderly shutdown."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import resource
import signal
import socket
import ssl
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import cast

import uvicorn
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from services.lib import files
from services.lib.systemd.notify import sd_notify
from services.update_server import data_dir
from services.update_server.app import OMAHA_PATHS, App
from services.update_server.auth.tokens import first_admin_token
from services.update_server.context import Server
from services.update_server.errors import InvalidError
from services.update_server.options import Options
from services.update_server.store.database import FILE_NAME, Database

_TOKEN_FILE = "admin-token"
_BACKLOG = 4096
_MAX_HEAD = 64 * 1024
_REQUEST_TIMEOUT = 90
_KEEP_ALIVE = 75
"""Longer than the minute for which load balancers commonly reuse an idle connection."""
_SHUTDOWN_TIMEOUT = 5


class _OneWrite:
    """The transport of one Omaha response, which sends the head together with the body.

    uvicorn writes them separately, which costs a second system call and a second packet. Every
    successful response has a body, and the endpoint sends it at once.
    """

    def __init__(self, transport: asyncio.Transport) -> None:
        self._write = transport.write
        self._head = b""
        self.close = transport.close
        self.is_closing = transport.is_closing

    def write(self, data: bytes) -> None:
        if data.startswith(b"HTTP/1.1 200 "):
            self._head = data
        else:
            self._write(self._head + data)
            self._head = b""


class _Protocol(HttpToolsProtocol):
    """Adds what uvicorn lacks: limits on the size of a head, and on the wait for a request."""

    _head_bytes = 0
    _in_body = False
    _idle_since: float | None = None
    """Since when a complete request is awaited, or None while one is being answered."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._idle_since = self.loop.time()
        self._timer = self.loop.call_later(_REQUEST_TIMEOUT, self._close_if_idle)

    def connection_lost(self, exc: Exception | None) -> None:
        self._timer.cancel()
        super().connection_lost(exc)

    def data_received(self, data: bytes | memoryview) -> None:
        # The parser's callbacks below run within the inherited method, and may end the head.
        self._head_bytes += len(data)
        super().data_received(data)
        if self._in_body:
            self._head_bytes = 0
        elif self._head_bytes > _MAX_HEAD and not self.transport.is_closing():
            self.send_400_response("The request's head is too large.")

    def on_headers_complete(self) -> None:
        self._in_body = True
        super().on_headers_complete()
        if self.scope.get("path") in OMAHA_PATHS:
            self.cycle.transport = cast(asyncio.Transport, _OneWrite(self.transport))

    def on_message_complete(self) -> None:
        self._head_bytes = 0
        self._in_body = False
        if not self.cycle.response_complete:
            self._idle_since = None
        super().on_message_complete()

    def on_response_complete(self) -> None:
        # `pipeline` has the requests that the client has sent without waiting for this response.
        self._idle_since = None if self.pipeline else self.loop.time()
        super().on_response_complete()

    def _close_if_idle(self) -> None:
        idle = 0 if self._idle_since is None else self.loop.time() - self._idle_since
        if idle > _REQUEST_TIMEOUT - 1:  # less than a second is left
            self.transport.close()
        else:
            self._timer = self.loop.call_later(_REQUEST_TIMEOUT - idle, self._close_if_idle)


class _HttpServer(uvicorn.Server):
    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Stop at a signal. uvicorn would then raise it again, before the database is closed."""
        loop = asyncio.get_running_loop()
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, self.handle_exit, number, None)
        yield


async def serve(options: Options) -> None:
    """Run the server until SIGTERM or SIGINT.

    Raises:
        StrakeError: it cannot start.
    """
    tls = _tls_context(options)
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    async with contextlib.AsyncExitStack() as stack:
        listener = stack.enter_context(_listen(*options.listen))
        directory = options.data_dir or Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.enter_context(data_dir.locked(directory, shared=True))
        db = await Database.open(options.database or directory / FILE_NAME)
        stack.push_async_callback(db.close)
        await data_dir.require_own_database(directory, db, start_empty=options.start_empty)
        app = App(Server(db), options, directory / data_dir.TRUST)
        await stack.enter_async_context(app.running())
        http = _HttpServer(_config(app, options, tls))
        with http.capture_signals():
            token = await first_admin_token(db, force=options.api.new_admin_token)
            data_dir.remember(directory, db.name if options.database else FILE_NAME)
            _announce(_url(listener, options), token, directory)
            # What exists now lives as long as the process. Scanning it would delay requests.
            gc.freeze()
            gc.set_threshold(20_000, 20, 20)
            await http.serve([listener])


def _config(app: App, options: Options, tls: ssl.SSLContext | None) -> uvicorn.Config:
    return uvicorn.Config(
        app,
        http=_Protocol,
        ws="none",
        lifespan="off",
        interface="asgi3",
        log_config=None,
        access_log=False,
        server_header=False,
        proxy_headers=bool(options.trusted_proxy),
        forwarded_allow_ips=options.trusted_proxy,
        backlog=_BACKLOG,
        timeout_keep_alive=_KEEP_ALIVE,
        timeout_graceful_shutdown=_SHUTDOWN_TIMEOUT,
        ssl_context_factory=(lambda *_: tls) if tls else None,
    )


def _listen(host: str, port: int) -> socket.socket:
    try:
        if host in ("", "::") and socket.has_dualstack_ipv6():
            return socket.create_server(
                ("::", port), family=socket.AF_INET6, backlog=_BACKLOG, dualstack_ipv6=True
            )
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        return socket.create_server((host, port), family=family, backlog=_BACKLOG)
    except OSError as error:
        # Python appends "(while attempting to bind on address ...)".
        cause = (error.strerror or str(error)).partition(" (while")[0]
        raise InvalidError(
            f"cannot listen on {host}:{port}: {cause}", "choose another address with --listen"
        ) from error


def _tls_context(options: Options) -> ssl.SSLContext | None:
    if options.tls_cert is None:
        return None
    try:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(options.tls_cert, options.tls_key, password="")
    except OSError as error:
        raise InvalidError(
            f"cannot use {options.tls_cert} with the key {options.tls_key}: {error.strerror}",
            "both must be PEM files, and the key must have no passphrase",
        ) from error
    # Each check of a machine is a new process, which has no session to resume.
    context.num_tickets = 0
    return context


def _url(listener: socket.socket, options: Options) -> str:
    host, _ = options.listen
    port = listener.getsockname()[1]
    if host in ("", "::", "0.0.0.0"):  # all addresses
        host = "localhost"
    scheme = "https" if options.tls_cert else "http"
    return f"{scheme}://[{host}]:{port}" if ":" in host else f"{scheme}://{host}:{port}"


def _is_logged() -> bool:
    """Return whether standard output goes to the journal, or to a container's log."""
    output = os.fstat(sys.stdout.fileno())
    is_journal = os.environ.get("JOURNAL_STREAM") == f"{output.st_dev}:{output.st_ino}"
    is_container = os.getpid() == 1
    return is_journal or is_container


def _announce(url: str, token: str | None, directory: Path) -> None:
    # The token comes first, so that a script can stop reading at the URL.
    if token and _is_logged():
        files.write(directory / _TOKEN_FILE, f"{token}\n".encode(), mode=0o600)
        print(
            f"The admin token is in {directory / _TOKEN_FILE}. Keep it safe, and delete the file."
        )
    elif token:
        print(f"Admin token: {token}\nKeep the token safe. It is not shown again.")
    print(f"Listening on {url}/", flush=True)
    sd_notify("READY=1")
