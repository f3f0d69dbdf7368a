"""Carry requests as HTTP over any kind of connection, and retry when it breaks."""

from __future__ import annotations

import http.client
import json
import select
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from urllib.parse import urlencode

from services.containers.api import errors, events
from services.containers.api.errors import ApiError, Unreachable
from services.containers.api.events import Event
from services.containers.api.messages import Request, Response, Stream
from services.lib.errors import StrakeError

RETRY_DELAYS_S = (0.1, 1.0, 3.0)
_BROKEN = (OSError, http.client.HTTPException)


class _UploadFailed(Exception):
    """Carries an error of an upload's source, which must not be reported as this host's."""


class HttpTransport:
    """Opens a second connection only while the first is in use by another thread or a stream.

    Args:
        connect: returns a new connection. Raises StrakeError.
        prefix: the start of every error message, which names the host.
    """

    def __init__(self, connect: Callable[[], socket.socket], prefix: str = "") -> None:
        self._connect = connect
        self._prefix = prefix
        self._idle: list[socket.socket] = []
        self._refusal: tuple[Unreachable, float] | None = None
        """The last failure to connect, and the time until which it is raised again."""

    def close(self) -> None:
        while self._idle:
            self._idle.pop().close()

    def send(self, request: Request) -> Response:
        try:
            return self._send_with_retries(request)
        except _UploadFailed as failure:
            raise failure.args[0] from None
        except StrakeError as error:
            raise self._named(error) from None
        except KeyboardInterrupt:
            if request.method != "GET" and not request.upload:
                request.progress("Interrupted. A change that has begun continues on the server.")
            raise

    def _named(self, error: StrakeError) -> ApiError:
        status = errors.status_of(error)
        message = self._prefix + error.message
        return errors.with_status(status, message, error.advice, command=error.command)

    def _send_with_retries(self, request: Request) -> Response:
        """A retry has the same ID, so the server does not run the job again."""
        shown = -1  # The number of the last progress line. After a retry, the server repeats lines.

        def show(event: Event) -> None:
            nonlocal shown
            if event["Line"] > shown:
                shown = event["Line"]
                request.progress(event["Progress"])

        with suppress(*_BROKEN):
            return self._exchange(self._take(), request, show)
        delays = () if request.upload else RETRY_DELAYS_S  # An upload can be read only once.
        for delay in delays:
            time.sleep(delay)
            with suppress(Unreachable, *_BROKEN):
                return self._exchange(self._connect(), request, show)
        hint = (
            "" if request.method == "GET" else "the change may still be made; check, or repeat it"
        )
        raise Unreachable("the connection to gear was lost", hint)

    def _take(self) -> socket.socket:
        """Return an idle connection that is still open, or else a new one."""
        with suppress(IndexError):  # No idle connection is left.
            while connection := self._idle.pop():
                poll = select.poll()
                poll.register(connection, select.POLLIN)
                if not poll.poll(0):
                    return connection
                connection.close()  # The server has closed it.
        # Ten containers on a dead host wait for one timeout, and not for ten.
        if self._refusal:
            last_error, until = self._refusal
            if time.monotonic() < until:
                raise last_error
        try:
            return self._connect()
        except Unreachable as error:
            self._refusal = error, time.monotonic() + 1
            raise

    def _exchange(
        self, connection: socket.socket, request: Request, show: Callable[[Event], None]
    ) -> Response:
        answer = None
        try:
            # A server that refuses a request stops reading it. Its answer says why.
            with suppress(ConnectionError, ssl.SSLError):
                for piece in _encode(request):
                    connection.sendall(piece)
            answer = http.client.HTTPResponse(connection)
            answer.begin()
            if answer.getheader("Content-Type") != events.MEDIA_TYPE:
                raise errors.with_status(answer.status, f"the server answered {answer.reason}")
            while "Progress" in (event := _read_event(answer)):
                show(event)
        except BaseException as error:
            _discard(connection, answer)
            if isinstance(error, ssl.SSLError) and "ALERT" in (error.reason or ""):
                reason = error.reason.rpartition("ALERT_")[2].replace("_", " ").lower()
                raise errors.Forbidden(
                    f"the server refused the client certificate ({reason})",
                    "check --tls-dir, or renew the certificates with `gear tls enable HOST`",
                ) from None
            raise
        if "Stream" not in event:
            self._release(connection, answer)
            return events.to_response(event)
        stream = self._stream(connection, answer)
        next(stream)  # Enter its `try`, so that closing an unread stream closes the connection.
        return replace(events.to_response(event), stream=stream)

    def _stream(self, connection: socket.socket, answer: http.client.HTTPResponse) -> Stream:
        try:
            yield b""
            while "Bytes" in (event := _read_event(answer)):
                yield answer.read(event["Bytes"])
        except BaseException as error:
            _discard(connection, answer)
            if isinstance(error, _BROKEN):
                raise Unreachable(f"{self._prefix}the connection to gear was lost") from None
            raise
        self._release(connection, answer)
        try:
            events.to_response(event)  # This raises if the stream has ended with an error.
        except ApiError as error:
            raise self._named(error) from None

    def _release(self, connection: socket.socket, answer: http.client.HTTPResponse) -> None:
        """Keep the connection for the next request if the response has ended, or else close it."""
        with suppress(*_BROKEN):
            if not answer.read() and not answer.will_close:
                self._idle.append(connection)
                return
        _discard(connection, answer)


def _discard(connection: socket.socket, answer: http.client.HTTPResponse | None) -> None:
    if answer:
        answer.close()
    connection.close()


def _encode(request: Request) -> Iterator[bytes]:
    query = f"?{urlencode(request.query, errors='surrogateescape')}" if request.query else ""
    head = (
        f"{request.method} {request.path}{query} HTTP/1.1\r\nHost: gear\r\n"
        f"Accept: {events.MEDIA_TYPE}\r\nX-Request-Id: {request.id}\r\n"
    )
    if request.upload:
        yield f"{head}Transfer-Encoding: chunked\r\n\r\n".encode()
        yield from _chunked(request.upload)
    else:
        yield f"{head}Content-Length: {len(request.body)}\r\n\r\n".encode() + request.body


def _chunked(upload: Iterable[bytes]) -> Iterator[bytes]:
    try:
        for chunk in filter(None, upload):
            yield b"%x\r\n%b\r\n" % (len(chunk), chunk)
    except (StrakeError, OSError) as error:
        raise _UploadFailed(error) from None
    yield b"0\r\n\r\n"


def _read_event(answer: http.client.HTTPResponse) -> Event:
    line = answer.readline()
    try:
        return dict(json.loads(line))
    except ValueError:
        raise http.client.IncompleteRead(line) from None
