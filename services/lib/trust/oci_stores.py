"""The places that hold an OCI artifact: a registry, an image layout, and skopeo's `dir:` format.

The artifact is an *export*: a copy of a TUF repository, with its files stored as OCI blobs.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Protocol

from tuf.api.exceptions import DownloadError, DownloadHTTPError

from services.lib.oci import artifact, endpoints, last_index
from services.lib.oci.endpoints import Places
from services.lib.oci.logins import Login
from services.lib.oci.reference import DEFAULT_TAG, Reference
from services.lib.oci.registry import Registry
from services.lib.trust.fetch import DirectoryFetcher, FetchError, HttpFetcher

_DIR_MANIFEST = "manifest.json"


class NoExportError(FetchError):
    """The registry does not know the repository or the tag."""


class Store(Protocol):
    """A holder of manifests and blobs. Its string form names it in error messages."""

    def top(self, cache: Path | None) -> bytes:
        """Return the tagged index or manifest. Raises DownloadError or OciError.

        `cache` is a directory in which the store may keep a copy.
        """

    def blob(self, sha256: str, path: str, span: tuple[int, int] | None = None) -> Iterator[bytes]:
        """Yield a blob, or its range (start, length). `path` is its name for error messages."""


class RegistryStore:
    """A repository in a registry, or the first of its mirrors that has the tag."""

    def __init__(self, reference: Reference, http: HttpFetcher, places: Places) -> None:
        self._reference = reference
        self._http = http
        self.connections = http.connections
        self._places = places
        self._registry: Registry | None = None

    def __str__(self) -> str:
        return str(self._registry.reference if self._registry else self._reference)

    def top(self, cache: Path | None) -> bytes:
        """Return the tagged index from the first mirror that has it, or else from the registry.

        Blobs are then read from the same place. The login from the URL or update.conf is meant for
        the registry itself, so mirrors do not get it.
        """
        *mirrors, own = endpoints.endpoints(self._reference, self._places)
        for mirror in mirrors:
            try:
                return self._top_of(Registry(mirror, self._http.client, self._places), cache)
            except DownloadError:
                continue
        given = self._http.client.login
        login = Login(*given, "the URL or update.conf") if given else None
        return self._top_of(Registry(own, self._http.client, self._places, login), cache)

    def blob(self, sha256: str, path: str, span: tuple[int, int] | None = None) -> Iterator[bytes]:
        """See `Store`. `top` must have been called."""
        assert self._registry is not None
        return self._http.download(self._registry, f"blobs/sha256:{sha256}", f"{self}/{path}", span)

    def _top_of(self, registry: Registry, cache: Path | None) -> bytes:
        self._registry = registry
        download = partial(read_tag, registry, self._http)
        return last_index.read(registry, cache / last_index.FILE, download) if cache else download()


class DirectoryStore:
    """A directory in the format of an OCI image layout, or of skopeo's `dir:` transport."""

    def __init__(self, files: DirectoryFetcher, *, is_layout: bool) -> None:
        self._files = files
        self._is_layout = is_layout

    @classmethod
    def detect(cls, files: DirectoryFetcher) -> DirectoryStore | None:
        """Return the store, or None if the directory is a plain repository or something else."""
        if files.has("metadata/timestamp.json"):
            return None
        if files.has(artifact.LAYOUT_FILE):
            return cls(files, is_layout=True)
        is_skopeos = files.has(_DIR_MANIFEST) and files.has("version")
        return cls(files, is_layout=False) if is_skopeos else None

    def __str__(self) -> str:
        return str(self._files.directory)

    def top(self, cache: Path | None) -> bytes:
        """See `Store`."""
        try:
            if not self._is_layout:
                return self._document(_DIR_MANIFEST)
            digest = artifact.tagged(self._document(artifact.LAYOUT_INDEX), DEFAULT_TAG, str(self))
            data = self._document(f"{artifact.LAYOUT_BLOBS}/{digest}")
        except DownloadHTTPError as error:
            raise FetchError(
                f"the export in {self} is incomplete: {error}",
                "the export or the copy was interrupted; run it again",
            ) from error
        if hashlib.sha256(data).hexdigest() != digest:
            raise FetchError(f"the manifest in {self} is damaged", "export or copy it again")
        return data

    def blob(self, sha256: str, path: str, span: tuple[int, int] | None = None) -> Iterator[bytes]:
        """See `Store`."""
        url = self._files.BASE + (f"{artifact.LAYOUT_BLOBS}/" if self._is_layout else "") + sha256
        return self._files.part(url, *span) if span else self._files.fetch(url)

    def _document(self, path: str) -> bytes:
        return bounded(self._files.fetch(self._files.BASE + path), f"{self}/{path}")


def read_tag(registry: Registry, http: HttpFetcher) -> bytes:
    """Download the tagged index or manifest.

    TUF takes a 403 or 404 to mean that there is no newer root, and carries on. Here those statuses
    mean that the whole export is unavailable, so they become errors without a status.

    Raises:
        DownloadError: the download has failed.
    """
    shown = str(registry.reference)
    tag = registry.reference.tag
    try:
        return bounded(http.download(registry, f"manifests/{tag}", shown), shown)
    except DownloadHTTPError as error:
        if error.status_code == HTTPStatus.NOT_FOUND:
            raise NoExportError(
                f"the registry has no {registry.reference.repository}:{tag}: {error}",
                "check the name and the tag, and that the export or the copy has finished",
            ) from error
        if error.status_code == HTTPStatus.FORBIDDEN:
            raise FetchError(str(error), getattr(error, "hint", "")) from error
        raise


def bounded(chunks: Iterable[bytes], name: str) -> bytes:
    """Join the chunks of a document such as a manifest. Raises FetchError if it is too large."""
    data = bytearray()
    for chunk in chunks:
        data += chunk
        if len(data) > artifact.MAX_MANIFEST_BYTES:
            raise FetchError(f"{name} is larger than a manifest may be", "check the URL")
    return bytes(data)
