"""A keep-alive HTTP connection to the API that is opened lazily and reopened if it is lost."""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import suppress

from services.fleet.client.errors import ApiError
from services.lib.http.http1 import ProtocolError, Response, read_response

Dial = Callable[[], socket.socket]
"""Opens a socket to the API. Raises ApiError."""

ROTATION_HINT = (
    "check the credentials, or run `fleetctl user renew` if the CA was rotated; after a restore to"
    " an earlier CA, get new ones with `sudo fleetctl user add NAME` on a member"
)
_TLS_HINTS = {
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "check the clocks, or get a new one: `fleetctl user add`",
    "TLSV1_ALERT_UNKNOWN_CA": ROTATION_HINT,
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "pass your certificate with --cert-file and --key-file",
}
"""With TLS 1.3, a client learns only from the first read that its certificate was rejected."""


class Connection:
    """A connection with at most one outstanding request."""

    def __init__(self, dial: Dial) -> None:
        self._dial = dial
        self._socket: socket.socket | None = None
        self._request = b""
        self._reused = False
        self._send_error: Exception | None = None

    def send(self, request: bytes) -> None:
        """Send a request. Errors are deferred until `receive`."""
        self._request = request
        self._reused = self._socket is not None
        self._send()

    def _send(self) -> None:
        try:
            self._socket = self._socket or self._dial()
            # The server may have sent an error response before it closed the connection.
            with suppress(BrokenPipeError, ConnectionResetError):
                self._socket.sendall(self._request)
        except (OSError, ApiError) as error:
            self.close()
            self._send_error = error

    def receive(self) -> Response:
        """Return the response, retrying once if a reused connection was closed. Raises ApiError."""
        try:
            try:
                return self._receive()
            except ConnectionError:
                if not self._reused:
                    raise
                self.close()  # The server closed the idle connection.
                self._send()
                return self._receive()
        except TimeoutError:
            self.close()
            hint = "increase the timeout with --request-timeout=SECONDS"
            raise ApiError("the server did not respond in time", hint=hint) from None
        except ProtocolError as error:
            self.close()
            raise ApiError(str(error)) from error
        except OSError as error:
            self.close()
            hint = _TLS_HINTS.get(getattr(error, "reason", ""), "")
            raise ApiError(f"connection lost: {error.strerror or error}", hint=hint) from error

    def _receive(self) -> Response:
        if self._socket is None:
            assert self._send_error is not None
            raise self._send_error
        response = read_response(self._socket)
        if response.headers.get("connection", "").lower() == "close":
            self.close()
        return response

    def extend_timeout(self, seconds: float) -> None:
        """Raise the open socket's timeout to at least `seconds`."""
        if self._socket is not None and (timeout := self._socket.gettimeout()):
            self._socket.settimeout(max(timeout, seconds))

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None
