"""The remote destinations of scheduled backups: a web server that accepts PUT, or an S3 bucket."""

from __future__ import annotations

import hashlib
import time
from base64 import b64encode
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import quote

from services.cluster.backup import s3
from services.cluster.backup.archive import BackupError
from services.cluster.backup.settings import PASSWORD, USER
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.http.client import Body, Client, refusal
from services.lib.http.errors import HttpError, StatusError
from services.lib.http.route import Response

_TIMEOUT_S = 300.0
_CONNECT_TIMEOUT_S = 20.0
_BLOCK = 1 << 16
_MAX_ERROR_BYTES = 1 << 16
_EMPTY = hashlib.sha256().hexdigest()
"""The SHA-256 of an empty body. S3's signature covers the body's digest."""


class Remote:
    """A destination with a URL. The methods raise StrakeError or OSError."""

    def __init__(self, destination: str, credentials: Mapping[str, str]) -> None:
        self._destination = destination
        self._credentials = credentials
        self._client = Client(_TIMEOUT_S, connect_timeout=_CONNECT_TIMEOUT_S, redirects=False)

    def store(self, name: str, path: Path) -> None:
        """Upload a file, and download it again to compare it.

        If the download fails or differs, the uploaded file is deleted.
        """

        def blocks() -> Iterator[bytes]:
            with path.open("rb") as file:
                yield from iter(lambda: file.read(_BLOCK), b"")

        expected = files.sha256(path)
        downloaded = hashlib.sha256()
        with self._request("PUT", name, Body(path.stat().st_size, blocks), expected):
            pass
        try:
            with self._request("GET", name) as response:
                for chunk in response.chunks():
                    downloaded.update(chunk)
            if downloaded.hexdigest() != expected:
                raise BackupError(f"{self._destination} returns other contents than it was sent")
        except StrakeError:
            with suppress(StrakeError):  # Otherwise each retry would leave another file.
                self.delete(name)
            raise

    def delete(self, name: str) -> None:
        try:
            with self._request("DELETE", name):
                pass
        except StatusError as error:
            if error.status not in (404, 410):
                raise

    @contextmanager
    def _request(
        self, method: str, name: str, body: Body | None = None, sha256: str = _EMPTY
    ) -> Iterator[Response]:
        credentials = self._credentials
        headers: dict[str, str] = {}
        if self._destination.startswith("s3://"):
            url = s3.url(self._destination, name, credentials)
            headers = s3.headers(
                method, url, sha256, credentials, time.time(), _md5(body) if body else ""
            )
        else:
            url = f"{self._destination.rstrip('/')}/{quote(name)}"
            if credentials:
                login = f"{credentials[USER]}:{credentials[PASSWORD]}".encode()
                headers["Authorization"] = f"Basic {b64encode(login).decode()}"
        with self._client.open(
            url, method=method, secret_headers=headers, body=body, any_status=True
        ) as response:
            if not 200 <= response.status < 300:
                raise self._refusal(response)
            yield response

    def _refusal(self, response: Response) -> StatusError:
        """Return the error for a response that is no success, with S3's explanation or a hint."""
        error = refusal(response)
        if self._destination.startswith("s3://"):
            with suppress(HttpError):
                body = response.read_all(_MAX_ERROR_BYTES)
                code, error.hint = s3.explain(body)
                error.message += f", {code}" if code else ""
                if error.status == 400 and (cause := s3.message(body, self._credentials)):
                    error.message += f": {cause}"
        elif error.status in (401, 403):
            error.hint = f"check {USER} and {PASSWORD}, and that the server allows PUT"
        return error


def _md5(body: Body) -> str:
    digest = hashlib.md5(usedforsecurity=False)
    for chunk in body.chunks():
        digest.update(chunk)
    return b64encode(digest.digest()).decode()
