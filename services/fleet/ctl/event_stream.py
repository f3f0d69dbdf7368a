"""The API's stream of all that changes, as server-sent events."""

from __future__ import annotations

import json
import socket
from typing import Any

from services.fleet.ctl.errors import ApiError

_READ = 1 << 18
_HEAD = 1 << 16


class Stream:
    """Raises OSError when it has ended, or is broken, and ApiError: a server has no such stream."""

    def __init__(self, sock: socket.socket, request: bytes) -> None:
        self._socket, self._raw, self._text = sock, b"", b""
        try:
            sock.sendall(request)
            while b"\r\n\r\n" not in self._raw:
                self._receive()
                if len(self._raw) > _HEAD:
                    raise ApiError("no HTTP server answers")
            head, _, self._raw = self._raw.partition(b"\r\n\r\n")
            if head.split(b" ", 2)[1:2] != [b"200"] or b"event-stream" not in head:
                raise ApiError("the server does not tell of changes")
        except (OSError, ApiError):
            sock.close()
            raise

    def read(self, seconds: float) -> list[dict[str, Any]]:
        """What has happened; the first of it is waited for so long."""
        self._socket.settimeout(seconds)
        try:
            self._receive()
        except TimeoutError:
            return []
        self._unwrap()
        *events, self._text = self._text.split(b"\n\n")
        lines = (line for event in events for line in event.split(b"\n"))
        return [json.loads(line[6:]) for line in lines if line.startswith(b"data: ")]

    def close(self) -> None:
        """Listen no longer."""
        self._socket.close()

    def _receive(self) -> None:
        data = self._socket.recv(_READ)
        if not data:
            raise ConnectionResetError("the server closed the connection")
        self._raw += data

    def _unwrap(self) -> None:
        """Take the chunks that are whole."""
        while True:
            size, found, rest = self._raw.partition(b"\r\n")
            length = int(size.partition(b";")[0] or b"0", 16) if found else 0
            if not found or len(rest) < length + 2:
                return
            if not length:
                raise ConnectionResetError("the stream has ended")
            self._text += rest[:length]
            self._raw = rest[length + 2 :]
