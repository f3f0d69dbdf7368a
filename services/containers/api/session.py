"""Serve the HTTP requests of one connection."""

from __future__ import annotations

import base64
import re
import select
import socket
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler
from time import monotonic
from urllib.parse import parse_qsl

from services.containers.api import events, routes
from services.containers.api.errors import Forbidden, Invalid, with_status
from services.containers.api.jobs import Job, Jobs, as_error
from services.containers.api.messages import Request, new_request_id
from services.containers.api.replies import Reply, reply_to
from services.containers.api.request_body import Body

SILENCE_S = 300
"""How long a client may send or read nothing, within a request or between two."""
_LINGER_S = 2
_UPLOAD_POLL_S = 0.05


def parse_request_id(text: str) -> str:
    """Return an X-Request-Id as hexadecimal digits. geard's clients may send base64."""
    if re.fullmatch(r"[0-9a-fA-F]{32}", text):
        return text.lower()
    if re.fullmatch(r"[\w-]{22}(==)?", text, re.ASCII):
        return base64.urlsafe_b64decode(f"{text[:22]}==").hex()
    raise Invalid("X-Request-Id must be 32 hexadecimal digits or 22 characters of URL-safe base64")


class Session(BaseHTTPRequestHandler):
    """The constructor returns when the connection is no longer needed."""

    protocol_version = "HTTP/1.1"
    default_request_version = "HTTP/1.0"
    timeout = SILENCE_S

    def __init__(
        self,
        connection: socket.socket,
        client: str,
        table: Sequence[routes.Route],
        jobs: Jobs,
        admit: Callable[[], None],
    ) -> None:
        """`client` is a name for the log. `admit` raises if the client may no longer be served."""
        self._client = client
        self._routes = table
        self._jobs = jobs
        self._admit = admit
        self._unread_input = False
        super().__init__(connection, ("", 0), None)  # type: ignore[arg-type]

    def version_string(self) -> str:
        return "gear"

    def log_message(self, *arguments: object, **options: object) -> None:
        """Reads are not logged, and `Jobs` logs the changes."""

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """Answer a request that is not valid HTTP. The base class's message may quote a secret."""
        self.close_connection = True
        self._unread_input = True
        Reply(self).fail(with_status(code, self.responses[code][0].lower()))

    def finish(self) -> None:
        # Closing with unread input resets the connection, and the client could miss the error.
        deadline = monotonic() + _LINGER_S
        with suppress(OSError):
            self.connection.settimeout(_LINGER_S)
            while self._unread_input and monotonic() < deadline and self.connection.recv(65536):
                pass
        super().finish()

    def _serve(self) -> None:
        reply = reply_to(self)
        body = None
        try:
            self._admit()  # `body` is still None, so a refusal closes the connection.
            body = Body(self.headers, self.rfile)
            request = self._read_request(body, reply.follows)
            reply.headers["X-Request-Id"] = request.id
            if request.method == "GET":
                self._answer_read(request, reply)
            else:
                job, is_new = self._jobs.submit(request, self._client)
                # The job's thread reads an upload from this connection. TLS allows only one thread
                # at a time, so write no progress until the upload has ended.
                while is_new and not body.finished and not job.result:
                    job.wait(_UPLOAD_POLL_S)
                self._close_if_unread(body)
                self._follow(job, reply)
        except (ConnectionError, TimeoutError):
            self.close_connection = True
        except Exception as error:  # noqa: BLE001 - the client must get an answer
            self._close_if_unread(body)
            reply.fail(as_error(error))

    do_GET = do_HEAD = do_PUT = do_POST = do_PATCH = do_DELETE = _serve

    def _close_if_unread(self, body: Body | None) -> None:
        if body is None or not body.finished:
            self.close_connection = True
            self._unread_input = True

    def _read_request(self, body: Body, follows: bool) -> Request:
        if "Origin" in self.headers:
            # A browser that holds a client certificate would send it for any site's request.
            raise Forbidden("the API does not accept requests from web pages")
        path, _, query = self.path.partition("?")
        if not (path.isascii() and path.isprintable()):
            raise Invalid("the path must be percent-encoded")
        route, _ = routes.find(self.command, path, self._routes)
        upload: Iterable[bytes] = body
        given_id = self.headers.get("X-Request-Id", "").strip()
        return Request(
            self.command,
            path,
            dict(parse_qsl(query, keep_blank_values=True)),
            b"" if route.upload else body.read(route.max_bytes),
            id=parse_request_id(given_id) if given_id else new_request_id(),
            follows=follows,
            upload=upload if route.upload else (),
        )

    def _answer_read(self, request: Request, reply: Reply) -> None:
        response = routes.handle(request, self._routes)
        if response.stream is None:
            reply.succeed(response)
            return
        with closing(response.stream) as stream:
            # A stream that fails at once still gets the status of its error.
            first = next(stream, b"")
            reply.succeed(response)
            reply.data(first)
            for chunk in stream:
                if chunk:
                    reply.data(chunk)
                else:
                    self._check_connected()
            reply.end()

    def _follow(self, job: Job, reply: Reply) -> None:
        next_line = 0
        while True:
            lines, result = job.read(next_line, timeout=1)
            for line in lines:
                reply.progress(line)
                next_line = line["Line"] + 1
            if result:
                reply.succeed(events.to_response(result))
                return
            self._check_connected()

    def _check_connected(self) -> None:
        # POLLRDHUP also reports a client that has only finished sending. On a Unix socket, such a
        # client still waits for the answer, so only POLLHUP, a full close, counts there.
        poll = select.poll()
        is_unix = self.connection.family == socket.AF_UNIX
        poll.register(self.connection, select.POLLHUP if is_unix else select.POLLRDHUP)
        if poll.poll(0):
            raise ConnectionResetError
