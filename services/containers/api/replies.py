"""Write a response in the form that the client accepts: geard's forms, or `events`."""

from __future__ import annotations

from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler

from services.containers.api import errors, events
from services.containers.api.events import Event
from services.containers.api.messages import Response
from services.lib.errors import StrakeError

_JSON = "application/json"
_TEXT = "text/plain"


class Reply:
    """geard's forms: a document, no content, or, with `stream=true`, lines of text under 202.

    The calls are: any number of `progress`, then `succeed` or `fail`. For a response with a stream,
    `succeed` is followed by any number of `data`, then `end` or `fail`.
    """

    def __init__(self, http: BaseHTTPRequestHandler, accept: str = "") -> None:
        # For example, "text/plain; stream=true, */*" has two ranges.
        ranges = [part.split(";") for part in accept.lower().replace(" ", "").split(",")]
        self._http = http
        self._accepted = [media_type for media_type, *_ in ranges]
        self.follows = accept == events.MEDIA_TYPE or any(
            "stream=true" in parameters for parameters in ranges
        )
        """Whether the client has asked for the progress lines."""
        self._started = False
        self._chunked = False
        self.headers: dict[str, str] = {}

    def progress(self, event: Event) -> None:
        if self.follows:
            self._start(_TEXT)
            self._write(_encode(f"{event['Progress']}\n"))

    def succeed(self, response: Response) -> None:
        self.headers |= response.headers
        if response.stream:
            self._start(response.content_type)
            return
        media_type, body = self._represent(response)
        if self.follows and media_type == _TEXT:
            self._start(_TEXT)
        if self._started:
            self._write(body)
            self.end()
        else:
            self._send(200 if media_type else 204, media_type, body)

    def data(self, chunk: bytes) -> None:
        self._write(chunk)

    def end(self) -> None:
        if self._chunked:
            self._http.wfile.write(b"0\r\n\r\n")

    def fail(self, error: StrakeError) -> None:
        if not self._started:
            self._send(errors.status_of(error), _JSON, events.encode(errors.to_json(error)))
            return
        # The status has been sent. Without the last chunk, the client sees a failed transfer.
        self._http.close_connection = True
        if self.headers["Content-Type"] == _TEXT:
            self._write(_encode(f"{error.render()}\n"))

    def _represent(self, response: Response) -> tuple[str, bytes]:
        """Return the media type and the body. Both are empty if there is no content."""
        wanted = next((kind for kind in self._accepted if kind in (_JSON, _TEXT)), "")
        if response.prefer_text and self.follows:
            wanted = _TEXT
        elif response.prefer_text and not wanted:
            if self._http.command != "GET":
                return "", b""  # geard reports on a change only in a stream.
            wanted = _TEXT
        if response.text is not None and (wanted == _TEXT or response.data is None):
            return _TEXT, _encode(response.text)
        return ("", b"") if response.data is None else (_JSON, events.encode(response.data))

    def _send(self, status: int, media_type: str, body: bytes) -> None:
        content = {"Content-Type": media_type, "Content-Length": str(len(body))}
        self._head(status, content if media_type else {})
        if self._http.command != "HEAD":
            self._http.wfile.write(body)

    def _start(self, media_type: str) -> None:
        if not self._started:
            self._started = True
            self._chunked = self._http.request_version == "HTTP/1.1"
            if not self._chunked:
                self._http.close_connection = True  # Only that marks the end of the body.
            framing = {"Transfer-Encoding": "chunked"} if self._chunked else {}
            self._head(202 if self.follows else 200, {"Content-Type": media_type, **framing})

    def _head(self, status: int, headers: Mapping[str, str]) -> None:
        self.headers |= headers
        if self._http.close_connection:
            self.headers["Connection"] = "close"
        self._http.send_response(status)
        for name, value in self.headers.items():
            self._http.send_header(name, value.encode("unicode_escape").decode())
        self._http.end_headers()

    def _write(self, data: bytes) -> None:
        if data:
            self._http.wfile.write(b"%x\r\n%b\r\n" % (len(data), data) if self._chunked else data)


class EventReply(Reply):
    """The form of gear's own client, which `events` describes.

    Here, `end` sends the second result that follows a stream. `super().end()` ends the HTTP body.
    """

    def progress(self, event: Event) -> None:
        self._event(event)

    def succeed(self, response: Response) -> None:
        self._event(events.from_response(response))
        if not response.stream:
            super().end()

    def data(self, chunk: bytes) -> None:
        self._event({"Bytes": len(chunk)}, chunk)

    def end(self) -> None:
        self.succeed(Response())

    def fail(self, error: StrakeError) -> None:
        self._event(events.from_error(error))
        super().end()

    def _event(self, event: Event, payload: bytes = b"") -> None:
        self._start(events.MEDIA_TYPE)
        self._write(events.encode(event) + payload)


def reply_to(http: BaseHTTPRequestHandler) -> Reply:
    """Choose the form. As in geard, X-Accept overrides Accept."""
    accept = http.headers.get("X-Accept") or http.headers.get("Accept") or ""
    if accept == events.MEDIA_TYPE:
        return EventReply(http, accept)
    return Reply(http, accept)


def _encode(text: str) -> bytes:
    return text.encode(errors="replace")
