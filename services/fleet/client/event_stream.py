"""A client for the API's stream of server-sent events."""

from __future__ import annotations

import json
import socket
from typing import Any

from services.fleet.client.errors import ApiError
from services.lib.http.http1 import READ_BYTES, ResponseParser


class Stream:
    """An open event stream.

    Raises:
        OSError: the stream has ended or is broken.
        ApiError: the server has no event stream.
    """

    def __init__(self, sock: socket.socket, request: bytes) -> None:
        self._socket = sock
        self._parser = ResponseParser(None)
        self._pending = b""
        try:
            sock.sendall(request)
            while (response := self._parser.response) is None:
                self._receive()
            content_type = response.headers.get("content-type", "")
            if response.status != 200 or "event-stream" not in content_type:
                raise ApiError("the server has no event stream")
        except (OSError, ApiError):
            sock.close()
            raise

    def read(self, seconds: float) -> list[dict[str, Any]]:
        """Return the events that have arrived. Wait up to `seconds` if there are none."""
        if b"\n\n" not in self._pending:
            self._socket.settimeout(seconds)
            try:
                self._receive()
            except TimeoutError:
                return []
        # A blank line ends each event. What follows the last one is incomplete.
        *events, self._pending = self._pending.split(b"\n\n")
        lines = (line for event in events for line in event.split(b"\n"))
        payloads = [line.removeprefix(b"data: ") for line in lines if line.startswith(b"data: ")]
        return [json.loads(payload) for payload in payloads]

    def close(self) -> None:
        self._socket.close()

    def _receive(self) -> None:
        if self._parser.complete:
            raise ConnectionResetError("the event stream has ended")
        self._pending += self._parser.feed(self._socket.recv(READ_BYTES))
