"""A python-tuf fetcher that reads a bucket with the publisher's credentials."""

from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path

from tuf.ngclient.fetcher import FetcherInterface

from release.repository.bucket.contents import chunks
from release.repository.bucket.errors import BucketError
from release.repository.bucket.path import BucketPath, path_at
from release.repository.bucket.providers import is_bucket
from services.lib.oci.endpoints import Places
from services.lib.trust import DirectoryFetcher, Source
from services.lib.trust.fetch import FetchError, RefusedError


class BucketFetcher(FetcherInterface):
    """A fetcher whose URLs are `DirectoryFetcher.BASE` and then a path below `directory`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def part(self, url: str, start: int, length: int | None) -> Iterator[bytes]:
        """Yield `length` bytes of a file from offset `start`. Raises DownloadError."""
        try:
            path = self.directory / url.removeprefix(DirectoryFetcher.BASE)
            yield from chunks(path, start, length)
        except FileNotFoundError as error:
            hint = "check that the bucket holds a complete repository"
            message = f"{error.filename} does not exist"
            raise RefusedError(message, HTTPStatus.NOT_FOUND, hint) from None
        except BucketError as error:
            raise FetchError(error.message, error.hint) from error
        except ValueError as error:
            raise FetchError(str(error), "") from error

    def _fetch(self, url: str) -> Iterator[bytes]:
        return self.part(url, 0, None)


def source_at(location: str | Path, podman: Places | None = None) -> Source:
    """Like `Source.at`, which machines use, but `location` may also be a bucket."""
    if not is_bucket(str(location)):
        return Source.at(str(location), podman=podman)
    directory = location if isinstance(location, BucketPath) else path_at(str(location))
    return Source.at(str(directory), BucketFetcher(directory))
