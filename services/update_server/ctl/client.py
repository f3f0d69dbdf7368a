"""The client of the REST API."""

from __future__ import annotations

import json
import ssl
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from services.lib.errors import StrakeError
from services.lib.http.client import Client as HttpClient
from services.lib.http.errors import HttpError
from services.lib.http.route import Response
from services.lib.http.tls import client_context
from services.update_server.ctl.flags import UsageError

TIMEOUT_SECONDS = 60
_MAX_ERROR_BYTES = 1 << 16


class ApiError(StrakeError):
    """The server is unreachable, or refused a request."""

    def __init__(self, message: str, hint: str = "", http_status: int = 0) -> None:
        super().__init__(message, hint)
        self.http_status = http_status


def _tls_context(flags: Mapping[str, Any]) -> ssl.SSLContext:
    try:
        return client_context(ca_file=flags["ca-file"], verify=not flags["skip-ssl-verify"])
    except OSError as error:
        raise UsageError(f"cannot load --ca-file {flags['ca-file']}: {error}") from None


def path(*segments: object) -> str:
    """Join the segments of a URL path, and quote each."""
    return "/".join(quote(str(part), safe="", errors="surrogateescape") for part in segments)


class Client:
    """Sends requests to one server. All requests raise ApiError."""

    def __init__(self, flags: Mapping[str, Any]) -> None:
        """Take the global flags. Raises UsageError."""
        self.url: str = flags["server"].rstrip("/")
        self._key = flags["key"].strip()
        self._debug = flags["debug"]
        self._unchecked_user: str = flags["user"]
        try:
            parts = urlsplit(self.url)
            valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
        except ValueError:
            valid = False
        if not valid:
            raise UsageError(f"--server {self.url!r} is not a URL", "write http://HOST:PORT")
        if not (self._key.isascii() and self._key.isprintable()):
            raise UsageError("the value of --key is not a token")
        # Loading the system's CAs takes longer than most commands do.
        self.tls = _tls_context(flags) if parts.scheme == "https" else None
        self._http = HttpClient(
            TIMEOUT_SECONDS, tls=lambda: self.tls or client_context(), redirects=False
        )

    def get(self, route: str, **query: object) -> Any:
        return self.send("GET", route, None, **query)

    def send(self, method: str, route: str, body: object = None, **query: object) -> Any:
        """Send a request below /api/v1/, and return the JSON response, or None if it is empty."""
        data = b"".join(self.stream(method, route, body, **query))
        try:
            return json.loads(data) if data else None
        except ValueError:
            raise ApiError(f"{self.url} did not answer with JSON", "check --server") from None

    def stream(
        self, method: str, route: str, body: object = None, **query: object
    ) -> Iterator[bytes]:
        """Send a request below /api/v1/, and yield the response in chunks."""
        # --user is checked before the first request. It is cleared first, because the check is a
        # request too.
        expected = self._unchecked_user
        self._unchecked_user = ""
        if expected and (owner := self.get("whoami")["user"]) != expected:
            raise ApiError(
                f"the token belongs to {owner}, not to {expected}",
                "correct or leave out --user and UPDATECTL_USER",
            )
        given = {name: value for name, value in query.items() if value is not None}
        url = f"{self.url}/api/v1/{route}?{urlencode(given, errors='replace')}".removesuffix("?")
        headers = {"Authorization": f"Bearer {self._key}"} if self._key else {}
        data = None if body is None else json.dumps(body).encode()
        if data:
            headers["Content-Type"] = "application/json"
        with self.open(method, url, headers, data) as response:
            yield from response.chunks()

    @contextmanager
    def open(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
    ) -> Iterator[Response]:
        """Send any request to the server."""
        self.trace(f"> {method} {url}")
        try:
            with self._http.open(
                url, method=method, headers=headers, body=body, any_status=True
            ) as response:
                self.trace(f"< {response.status} {response.reason}")
                if response.status >= 300:
                    raise self._refusal(response)
                yield response
        except HttpError as error:
            hint = "check that the server runs, and --server or UPDATECTL_SERVER"
            if isinstance(error.__cause__, ssl.SSLCertVerificationError):
                hint = "pass the server's CA certificate with --ca-file"
            raise ApiError(f"no response from {self.url}: {error.reason}", hint) from None

    def trace(self, line: str) -> None:
        if self._debug:
            print(line, file=sys.stderr)

    def _refusal(self, response: Response) -> ApiError:
        try:
            document = json.loads(response.read_start(_MAX_ERROR_BYTES))
            message = str(document["message"])
            hint = str(document.get("hint", ""))
        except (ValueError, KeyError, TypeError, HttpError):
            moved = response.headers.get("Location")
            message = f"{self.url} returned HTTP {response.status} {response.reason}"
            hint = f"it redirects to {moved}; check --server" if moved else "check --server"
        if response.status == 401:
            flag = "--key or UPDATECTL_KEY" if "/api/" in response.url else "--machine-token"
            hint = f"pass a valid token with {flag}"
        return ApiError(message, hint, response.status)
