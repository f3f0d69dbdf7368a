"""Streaming, resumable reads from http, https, file and copy URLs.

Proxy and CA settings come from `settings.network`. The data is untrusted, so callers must verify
its hash. Since nothing relies on TLS for integrity, a redirect from HTTPS to HTTP is followed.
"""

from __future__ import annotations

import functools
import netrc
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import IO
from urllib.parse import unquote, urlsplit

from services.lib.http.client import Client
from services.lib.http.errors import BUSY_STATUSES, HttpError, StatusError
from services.lib.http.http1 import basic
from services.lib.http.route import Response
from services.lib.http.tls import client_context
from services.lib.text.redaction import shown_location, without_secrets
from tools.debian.address_cache import AddressCache
from tools.debian.errors import MirrorBusyError, MirrorError, MissingError, RefusedError
from tools.debian.settings import Network

TIMEOUT_S = 30.0
CHUNK = 1 << 18
MIRROR_HINT = (
    "check the network, or set STRAKE_DEBIAN_MIRROR to a Debian mirror"
    " or STRAKE_MIRROR to a directory created by the 'mirror sync' command"
)

_ABSENT = (404, 410)
_BANDWIDTH_LIMIT_EXCEEDED = 509


@dataclass(frozen=True, slots=True)
class Body:
    """A response body that starts at `offset`, which is 0 if the mirror cannot resume."""

    stream: Iterator[bytes]
    offset: int

    def chunks(self) -> Iterator[bytes]:
        """Yield the body in chunks. Raises MirrorError if the connection fails."""
        try:
            yield from self.stream
        except (OSError, HttpError) as error:
            raise MirrorError(f"the connection broke: {_reason(error)}", MIRROR_HINT) from error


class Transport:
    """A thread-safe client for mirror URLs."""

    def __init__(self, network: Network = Network()) -> None:  # noqa: B008  # it is frozen
        """Raises MirrorError if the CA certificates cannot be read."""
        try:
            context = client_context(ca_file=network.cafile, ca_directory=network.capath)
        except OSError as error:
            where = network.cafile or network.capath
            raise MirrorError(
                f"cannot read {where}: {_reason(error)}", "set SSL_CERT_FILE"
            ) from error
        self._client = Client(
            TIMEOUT_S,
            agent="strake",
            proxies=network.proxies,
            tls=lambda: context,
            allow_downgrade=True,
            connect=AddressCache().connect,
        )

    @contextmanager
    def open(self, url: str, offset: int = 0) -> Iterator[Body]:
        """Open a URL or a local path for reading, from `offset` if the mirror supports ranges.

        Raises:
            MissingError: the file does not exist.
            MirrorError: the mirror is unreachable or returns another error.
        """
        path = local_path(url)
        if path is not None:
            with _open_file(path) as stream:
                stream.seek(offset)
                yield Body(iter(functools.partial(stream.read, CHUNK), b""), offset)
            return
        with self._request(url, "GET", offset) as response:
            if response.status == HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
                # The offset is at or past the end of the file, so nothing is left to read.
                yield Body(iter(()), offset)
                return
            resumed = response.status == HTTPStatus.PARTIAL_CONTENT
            yield Body(response.chunks(), offset if resumed else 0)

    def exists(self, url: str) -> int | None:
        """Return a file's size in bytes, -1 if the size is unknown, or None if it is missing.

        Raises:
            MirrorError: the mirror is unreachable or returns another error.
        """
        path = local_path(url)
        if path is not None:
            try:
                return path.stat().st_size
            except (FileNotFoundError, NotADirectoryError):
                return None
            except OSError as error:
                raise MirrorError(f"cannot read {path}: {_reason(error)}", MIRROR_HINT) from error
        try:
            with self._request(url, "HEAD", 0) as response:
                return int(response.headers.get("Content-Length", -1))
        except MissingError:
            return None

    def read(self, url: str, limit: int) -> bytes:
        """Read a small file. Raises like `open`, and MirrorError if it exceeds `limit` bytes."""
        data = bytearray()
        with self.open(url) as body:
            for chunk in body.chunks():
                data += chunk
                if len(data) > limit:
                    message = f"{shown_location(url)} is larger than {limit} bytes"
                    raise MirrorError(message, MIRROR_HINT)
        return bytes(data)

    @contextmanager
    def _request(self, url: str, method: str, offset: int) -> Iterator[Response]:
        headers = {"Range": f"bytes={offset}-"} if offset else {}
        shown = without_secrets(url)
        if (login := login_for(url)) and not urlsplit(url).username:
            headers["Authorization"] = basic(login)
        try:
            with self._client.open(
                url, method=method, headers=headers, any_status=True
            ) as response:
                status = response.status
                if status in _ABSENT:
                    raise MissingError(f"{shown}: not found ({status})", MIRROR_HINT)
                refusal = f"{shown}: the mirror returned HTTP {status}"
                if status in BUSY_STATUSES or status == _BANDWIDTH_LIMIT_EXCEEDED:
                    # The StatusError is created only to parse the Retry-After header.
                    pause = StatusError(response, has_login=False, sent_login=False).retry_after_s
                    raise MirrorBusyError(refusal, MIRROR_HINT, pause)
                # Status 416 is no error here: `open` takes it for a download that is complete.
                if status >= 300 and status != HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
                    raise RefusedError(refusal, MIRROR_HINT)
                yield response
        except HttpError as error:
            raise MirrorError(f"cannot reach {shown}: {_reason(error)}", MIRROR_HINT) from error


def login_for(url: str) -> tuple[str, str] | None:
    """Return the user and the password that ~/.netrc has for a URL's host."""
    try:
        entry = netrc.netrc().hosts.get(urlsplit(url).hostname or "")
    except (OSError, ValueError, netrc.NetrcParseError):  # Most users and most hosts need none.
        return None
    if not entry:
        return None
    user, _account, password = entry
    return user, password or ""


def local_path(url: str) -> Path | None:
    """Return the path of a local path or a file: or copy: URL, or None for an HTTP(S) URL.

    Raises:
        MirrorError: the scheme is not supported.
    """
    if url.startswith("/"):
        return Path(url)
    parts = urlsplit(url)
    if parts.scheme in ("file", "copy"):
        return Path(unquote(parts.path))
    if parts.scheme not in ("http", "https") or not parts.netloc:
        raise MirrorError(
            f"{url!r} is neither a directory nor an http, https or file URL", MIRROR_HINT
        )
    return None


def _open_file(path: Path) -> IO[bytes]:
    try:
        return path.open("rb")
    except (FileNotFoundError, NotADirectoryError) as error:
        raise MissingError(f"{path}: not found", MIRROR_HINT) from error
    except OSError as error:
        raise MirrorError(f"cannot read {path}: {_reason(error)}", MIRROR_HINT) from error


def _reason(error: Exception) -> str:
    cause = getattr(error, "reason", error)
    if isinstance(cause, OSError) and cause.strerror:
        return os.fspath(cause.strerror).lower()
    return str(cause).lower() or type(cause).__name__
