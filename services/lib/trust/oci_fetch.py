"""The python-tuf fetcher for a repository that was exported as an OCI artifact.

TUF and OCI both name a file by its SHA-256, so nearly every file is fetched without a lookup. The
catalog is read only for the few files whose digest TUF does not give, such as a new root.

The *catalog* is a blob that maps paths to digests. The *head* is what the tag's annotations say:
the TUF timestamp, the newest root's version, and the catalog's digest.

For example, python-tuf asks for `targets/alpha/400.0.0/DIGEST.manifest.json`, and gets the blob
`sha256:DIGEST`. The name `metadata/2.root.json` has no digest, so it is looked up in the catalog.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from http import HTTPStatus
from pathlib import Path

from tuf.api.exceptions import DownloadError, DownloadHTTPError
from tuf.ngclient.fetcher import FetcherInterface

from services.lib.oci import artifact
from services.lib.oci.reference import OciError
from services.lib.text.controls import excerpt
from services.lib.trust.errors import MetadataError, UnreachableError
from services.lib.trust.fetch import FetchError
from services.lib.trust.oci_stores import Store, bounded

_TARGET = re.compile(r"(targets/(?:.*/)?)([0-9a-f]{64})\.([^/]*)")
"""The path of a target. The groups are its directory, its SHA-256 and its file name."""
_ROOT = re.compile(r"metadata/(?P<version>\d+)\.root\.json")
_GONE = (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)


class OciFetcher(FetcherInterface):
    """A fetcher for an export. Its URLs start with `BASE`.

    It reads the tag once, so a session sees consistent files even if the tag moves meanwhile.
    """

    BASE = "oci:"

    def __init__(self, store: Store) -> None:
        self._store = store
        self.connections: int = getattr(store, "connections", 1)
        self._head: artifact.Head | None = None
        self._cache: Path | None = None

    @property
    def head(self) -> artifact.Head:
        """The annotations of the tag, which are read once. Raises DownloadError or TrustError."""
        if self._head is None:
            try:
                self._head = artifact.parse_head(self._store.top(self._cache), str(self._store))
            except OciError as error:
                raise UnreachableError(error.message, error.hint) from error
        return self._head

    def forget(self, cache: Path | None = None) -> None:
        """Drop the head and the catalog, so that the next request reads the tag again.

        Each session begins with this call. `cache` is the session's directory, in which the store
        may keep a copy of the tagged index.
        """
        self._head = None
        self._cache = cache
        self.__dict__.pop("_catalog", None)

    def part(self, url: str, start: int, length: int) -> Iterator[bytes]:
        """Yield `length` bytes of a file from offset `start`. Raises DownloadError."""
        return self._file(url.removeprefix(self.BASE), (start, length))

    def known(self, url: str, sha256: str) -> Iterator[bytes]:
        """Yield a metadata file by its `sha256`, which the timestamp or the snapshot has given."""
        return self._blob(artifact.checked_sha256(sha256), url.removeprefix(self.BASE))

    def _fetch(self, url: str) -> Iterator[bytes]:
        return self._file(url.removeprefix(self.BASE), None)

    def _file(self, path: str, span: tuple[int, int] | None) -> Iterator[bytes]:
        head = self.head
        root = _ROOT.fullmatch(path)
        # To look for a new root, each session asks for 3.root.json if the newest is 2.root.json.
        # The head shows that this file does not exist, so the catalog need not be downloaded.
        is_after_newest_root = root is not None and int(root["version"]) > head.root
        if path == "metadata/timestamp.json":
            yield head.timestamp
        elif target := _TARGET.fullmatch(path):
            directory, sha256, name = target.groups()
            yield from self._blob(sha256, directory + name, span)
        elif is_after_newest_root or path not in self._catalog.files:
            raise DownloadHTTPError(f"{self._store} has no {path}", HTTPStatus.NOT_FOUND)
        else:
            yield from self._blob(self._catalog.files[path], path, span)

    @cached_property
    def _catalog(self) -> artifact.Catalog:
        name = "the catalog"
        data = bounded(self._blob(self.head.catalog, name), name)
        try:
            intact = hashlib.sha256(data).hexdigest() == self.head.catalog
            # Parsing b"" raises the error for a damaged catalog.
            return artifact.parse_catalog(data if intact else b"", str(self._store))
        except OciError as error:
            raise MetadataError(error.message, error.hint) from error

    def _blob(self, sha256: str, path: str, span: tuple[int, int] | None = None) -> Iterator[bytes]:
        """Yield a blob. `path` is its name in error messages.

        A missing or forbidden blob raises FetchError, and never an error with the status 403 or
        404. python-tuf takes those to mean that a file does not exist, so an incomplete export
        could hide a new root.
        """
        try:
            yield from self._store.blob(sha256, path, span)
        except DownloadHTTPError as error:
            if error.status_code in _GONE:
                message = f"{self._store} is missing the blob sha256:{sha256} ({path})"
                raise FetchError(message, self._why_missing(path)) from error
            if error.status_code == HTTPStatus.FORBIDDEN:
                raise FetchError(f"{path}: {error}", getattr(error, "hint", "")) from error
            raise
        except OciError as error:
            raise UnreachableError(error.message, error.hint) from error

    def _why_missing(self, path: str) -> str:
        """Return the hint for a missing blob. `filters` are export options that omit files."""
        with suppress(DownloadError, MetadataError):
            if path.startswith("targets/") and self._catalog.filters:
                filters = excerpt(self._catalog.filters)
                return f"the export was made with {filters}; export again, if need be without that"
        return (
            "the copy is incomplete, the medium was removed, or the registry collected manifests"
            " that had no tag; export again"
        )
