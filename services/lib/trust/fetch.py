"""python-tuf fetchers: one for a repository in a local directory, and the one for HTTP."""

from __future__ import annotations

import errno
import io
import os
import stat
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http import HTTPStatus
from pathlib import Path

from tuf.api.exceptions import DownloadError, DownloadHTTPError, SlowRetrievalError
from tuf.ngclient.fetcher import FetcherInterface

from services.lib.http import errors as http_errors
from services.lib.http import proxies as proxy_settings
from services.lib.http.client import Client
from services.lib.http.download import Downloader, Server
from services.lib.http.errors import BUSY_STATUSES
from services.lib.http.pacing import MinimumRate
from services.lib.text.redaction import without_secrets
from services.lib.trust.errors import RangeNotSupportedError

_CHUNK = 1 << 16
_CONNECTIONS = 8
_CHANGING_FILES = ("/timestamp.json", ".root.json")
"""The endings of the URLs that an HTTP cache must not answer.

timestamp.json is the only file that changes under the same name. The client also asks for the next
root, such as 5.root.json, and a cached "not found" would hide a new one.
"""
_LOGIN = "DOWNLOAD_USER and DOWNLOAD_PASSWORD in the machine's /etc/coreos/update.conf"
_LATER = "a machine tries again by itself"


class FetchError(DownloadError):
    """A download failed, and `hint` names the likely cause."""

    def __init__(self, message: str, hint: str) -> None:
        super().__init__(message)
        self.hint = hint


class SlowFetchError(FetchError, SlowRetrievalError):
    """The server has stalled, or is below the minimum rate."""


class RefusedError(DownloadHTTPError):
    """A file is missing or forbidden, or the server is busy for `retry_after_s` seconds."""

    def __init__(self, message: str, status: int, hint: str, retry_after_s: float = 0) -> None:
        super().__init__(message, status)
        self.hint = hint
        self.retry_after_s = retry_after_s


class HttpFetcher(FetcherInterface):
    """An HTTP and HTTPS fetcher that uses the system's CA certificates and proxy variables.

    A mirror may redirect from HTTPS to HTTP, because signatures protect the content.

    Args:
        timeout: the limit for each socket operation, in seconds.
        pace: the rate below which a download is given up.
        login: a user name and password for HTTP basic authentication.
        proxies: defaults for the proxy variables. The environment overrides them.
        rate_limit: the highest rate in bytes per second, or 0 for no limit.
    """

    def __init__(
        self,
        timeout: float = 20.0,
        pace: MinimumRate | None = None,
        clock: Callable[[], float] = time.monotonic,
        login: tuple[str, str] | None = None,
        *,
        proxies: Mapping[str, str] | None = None,
        rate_limit: int = 0,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        variables = {**proxies, **proxy_settings.environment()} if proxies else None
        self.client = Client(
            timeout,
            agent="services.lib.trust",
            login=login,
            proxies=variables,
            allow_downgrade=True,
        )
        self._downloader = Downloader(pace or MinimumRate(), rate_limit, clock, sleep)
        self.connections = 1 if rate_limit else _CONNECTIONS
        """How many downloads may run at once. The rate limit applies to each of them."""

    def part(self, url: str, start: int, length: int) -> Iterator[bytes]:
        """Yield `length` bytes of a file from offset `start`. Raises like `download`."""
        return self.download(self.client, url, without_secrets(url), (start, length))

    def _fetch(self, url: str) -> Iterator[bytes]:
        return self.download(self.client, url, without_secrets(url))

    def download(
        self, server: Server, url: str, shown: str, span: tuple[int, int] | None = None
    ) -> Iterator[bytes]:
        """Yield a file in chunks, or only its `span`, which is an offset and a length.

        `server` sends the requests, and `shown` is the name of the file in error messages. Raises
        DownloadError or RangeNotSupportedError.
        """
        fresh = url.endswith(_CHANGING_FILES)
        try:
            yield from self._downloader.download(server, url, shown, span, bypass_caches=fresh)
        except http_errors.NoRangesError as error:
            raise RangeNotSupportedError(error.message) from error
        except http_errors.StatusError as error:
            hint = error.hint or _status_hint(error.status, error.has_login)
            raise RefusedError(error.message, error.status, hint, error.retry_after_s) from error
        except (http_errors.StalledError, http_errors.TooSlowError) as error:
            raise SlowFetchError(error.message, error.hint) from error
        except http_errors.HttpError as error:
            raise FetchError(error.message, error.hint) from error


class DirectoryFetcher(FetcherInterface):
    """A fetcher for a repository in a local directory. Its URLs start with `BASE`.

    `opener` returns a descriptor for a relative path, if this process cannot open files itself.
    """

    BASE = "directory:"

    def __init__(self, directory: Path, opener: Callable[[str], int] | None = None) -> None:
        self.directory = directory
        self._opener = opener

    def has(self, relative: str) -> bool:
        """Return whether a file exists and can be opened."""
        with suppress(DownloadError), self._open(self.BASE + relative):
            return True
        return False

    def part(self, url: str, start: int, length: int) -> Iterator[bytes]:
        """Yield `length` bytes of a file from offset `start`.

        Raises:
            DownloadError: the file cannot be read.
        """
        with self._open(url) as file:
            file.seek(start)
            while length and (chunk := file.read(min(length, _CHUNK))):
                length -= len(chunk)
                yield chunk

    def _fetch(self, url: str) -> Iterator[bytes]:
        with self._open(url) as file:
            while chunk := file.read(_CHUNK):
                yield chunk

    @contextmanager
    def _open(self, url: str) -> Iterator[io.FileIO]:
        relative = url.removeprefix(self.BASE)
        if relative == url or ".." in relative.split("/"):
            raise DownloadError(f"{url} is not inside {self.directory}")
        relative = relative.lstrip("/")
        path = self.directory / relative
        try:
            with (
                _regular(self._opener(relative), path) if self._opener else open_file(path) as file
            ):
                yield file
        except (FileNotFoundError, NotADirectoryError):
            hint = (
                "check that the directory holds a complete repository,"
                " and that its medium is attached"
            )
            raise RefusedError(f"{path} does not exist", HTTPStatus.NOT_FOUND, hint) from None
        except OSError as error:
            hint = "check that the medium is still attached, intact and readable"
            raise FetchError(f"{path}: {error.strerror}", hint) from error


def open_file(path: Path) -> io.FileIO:
    """Open a regular file in an untrusted directory, without blocking on a FIFO or a device.

    Raises:
        OSError: the path cannot be opened, or is not a regular file.
    """
    return _regular(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC), path)


def _regular(descriptor: int, path: Path) -> io.FileIO:
    try:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "not a file", str(path))
    except BaseException:
        os.close(descriptor)
        raise
    return io.FileIO(descriptor, "rb")


def _status_hint(status: int, has_login: bool) -> str:
    if status == HTTPStatus.UNAUTHORIZED:
        problem = "rejected the login; check" if has_login else "requires a login; set"
        return f"the server {problem} {_LOGIN}"
    if status == HTTPStatus.FORBIDDEN:
        return f"access is denied or the file is missing; check the URL, any proxy, and {_LOGIN}"
    if status in (HTTPStatus.NOT_FOUND, HTTPStatus.GONE):
        return "check that the URL points to a repository, and that a mirror has all of its files"
    if status == HTTPStatus.TOO_MANY_REQUESTS:
        return f"the server limits the number of requests; {_LATER}"
    if status in BUSY_STATUSES or status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return f"the server, or a proxy before it, is busy or down; {_LATER}"
    return "the server does not answer with the file; check that the URL points to a repository"
