"""python-tuf fetchers: one for a repository in a local directory, and the one for HTTP."""

from __future__ import annotations

import errno
import io
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tuf.api.exceptions import DownloadError, DownloadHTTPError
from tuf.ngclient.fetcher import FetcherInterface

from services.lib.trust.http_fetch import HttpFetcher
from services.lib.trust.pacing import MinimumRate

__all__ = ["DirectoryFetcher", "HttpFetcher", "MinimumRate", "open_file"]

_CHUNK = 1 << 16
_NOT_FOUND = 404


class DirectoryFetcher(FetcherInterface):
    """A fetcher for a repository in a local directory. Its URLs start with `BASE`."""

    BASE = "directory:"

    def __init__(self, directory: Path) -> None:
        self._directory = directory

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
            raise DownloadError(f"{url} is not inside {self._directory}")
        path = self._directory / relative.lstrip("/")
        try:
            with open_file(path) as file:
                yield file
        except (FileNotFoundError, NotADirectoryError):
            raise DownloadHTTPError(f"{path} does not exist", _NOT_FOUND) from None
        except OSError as error:
            raise DownloadError(f"{path}: {error.strerror}") from error


def open_file(path: Path) -> io.FileIO:
    """Open a regular file in an untrusted directory, without blocking on a FIFO or a device.

    Raises:
        OSError: the path cannot be opened, or is not a regular file.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "not a file", str(path))
    except BaseException:
        os.close(descriptor)
        raise
    return io.FileIO(descriptor, "rb")
