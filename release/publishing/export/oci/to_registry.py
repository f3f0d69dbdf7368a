"""Push an export to a registry."""

import json
import math
import time
from collections.abc import Callable, Sequence
from functools import partial
from http import HTTPStatus
from typing import TypeVar
from urllib.parse import urljoin

from tuf.api.exceptions import DownloadError

from release.publishing.export.oci import tags
from release.publishing.export.oci.contents import ExportError
from release.publishing.export.oci.run import Chunks
from services.lib.http.client import Body
from services.lib.http.errors import BUSY_STATUSES, HttpError, StatusError
from services.lib.http.route import Response
from services.lib.oci import artifact, endpoints, reference
from services.lib.oci.artifact import File
from services.lib.oci.endpoints import Places
from services.lib.oci.logins import Login
from services.lib.oci.registry import Registry
from services.lib.runtime.retry import Backoff
from services.lib.trust import HttpFetcher, MinimumRate
from services.lib.trust.oci_stores import NoExportError, read_tag

_TIMEOUT_S = 300.0
"""A registry may move a large blob into its store before it answers."""
_BACKOFF = Backoff(1.0, 15.0, factor=4)
_RETRIES = 3
_MAX_RETRY_AFTER_S = 120.0
_MAX_TAG_LENGTH = 128
_LAST_TAG = 2 * artifact.MAX_REFERENCES
"""The highest number in the series of tags, which has room for two exports."""
_MANIFEST_REFUSED = (
    "the registry is read-only, does not let a tag be moved, or limits the layers of a manifest to"
    f" fewer than {artifact.MAX_REFERENCES}"
)
_HINTS: dict[int, str] = {
    HTTPStatus.METHOD_NOT_ALLOWED: "the registry is read-only, or it is a pull-through cache",
    HTTPStatus.REQUEST_ENTITY_TOO_LARGE: "raise the upload limit of the registry or of its proxy",
    HTTPStatus.NOT_FOUND: "check the URL; some registries need the repository to be created first",
    HTTPStatus.BAD_REQUEST: "the registry must accept OCI artifacts, and let a tag be moved",
}
_T = TypeVar("_T")


class RegistryDestination:
    """A tag in a registry. Raises OciError if the URL or podman's settings are not valid."""

    def __init__(
        self, url: str, podman: Places | None = None, sleep: Callable[[float], None] = time.sleep
    ) -> None:
        places = podman or Places()
        (endpoint,) = endpoints.endpoints(reference.parse(url), places, push=True)
        _, user, password = reference.split_login(url)
        login = Login(user, password, "the URL") if user else None
        self._http = HttpFetcher(_TIMEOUT_S, MinimumRate(grace=math.inf), sleep=sleep)
        self._registry = Registry(endpoint, self._http.client, places, login, push=True)
        self._sleep = sleep

    def __str__(self) -> str:
        return str(self._registry.reference)

    def current(self) -> bytes | None:
        """Return the tagged document, or None if the tag does not exist."""
        try:
            return read_tag(self._registry, self._http)
        except NoExportError:
            return None
        except DownloadError as error:
            raise self._failure("the tag", error) from error

    def has(self, file: File) -> bool:
        """Return whether the registry has a blob of that digest and size."""

        def ask() -> bool:
            try:
                size = self._send("HEAD", f"blobs/sha256:{file.sha256}").getheader("Content-Length")
            except StatusError as error:
                if error.status == HTTPStatus.NOT_FOUND:
                    return False
                raise
            return size in (None, str(file.size))

        return self._retried(file.path, ask)

    def read(self, sha256: str) -> bytes:
        """Return a small blob, or nothing if it is missing."""
        return self._retried("the catalog", partial(self._get, f"blobs/sha256:{sha256}"))

    def put(self, file: File, chunks: Chunks) -> None:
        """Upload a blob in one piece. The registry checks it against its digest."""

        def upload() -> None:
            opened = self._send("POST", "blobs/uploads/", body=b"")
            if not (location := opened.getheader("Location")):
                raise HttpError(
                    opened.url, "the server did not open an upload", "check that it is a registry"
                )
            url = urljoin(opened.url, location)
            url += f"{'&' if '?' in url else '?'}digest=sha256:{file.sha256}"
            self._send("PUT", url, "application/octet-stream", Body(file.size, chunks))

        self._retried(file.path, upload)
        if not self.has(file):
            raise ExportError(
                f"{self} does not have {file.path} intact after its upload",
                f"delete the damaged blob sha256:{file.sha256} from the registry, and export again",
            )

    def publish(self, manifests: Sequence[bytes], index: bytes) -> None:
        """Give each manifest a tag, as `tags` describes. Then move the tag, and read it back."""
        tag = self._registry.reference.tag
        if len(tags.name(tag, _LAST_TAG)) > _MAX_TAG_LENGTH:
            raise ExportError(
                f"the tag of {self} is too long for the suffix -files-{_LAST_TAG}",
                "choose a shorter tag",
            )
        new = {File.of("", manifest).sha256: manifest for manifest in manifests}
        old = artifact.listed(self.current() or b"")
        tag_count = len(old) + len(new)
        plan = tags.plan(self._tagged(tag_count), old, list(new))
        for number, digest in plan.before.items():
            self._put_manifest(tags.name(tag, number), artifact.MANIFEST, new[digest])
        self._put_manifest(tag, artifact.INDEX, index)
        if self.current() != index or new.keys() - self._tagged(tag_count).values():
            raise ExportError(
                f"{self} does not serve what was pushed",
                "another export may be running, or a cache is in the way; export again",
            )
        for number, digest in plan.after.items():
            self._put_manifest(tags.name(tag, number), artifact.MANIFEST, new[digest])

    def tag_manifest(self, manifest: bytes) -> None:
        """Point the tag at the manifest or the index of a container image, and read it back."""
        self._put_manifest(
            self._registry.reference.tag, json.loads(manifest)["mediaType"], manifest
        )
        if self.current() != manifest:
            raise ExportError(f"{self} does not serve what was pushed", "export again")

    def _tagged(self, at_least: int) -> dict[int, str]:
        """Return the digests that the series of tags names, by the tag's number.

        A retention rule may have left gaps, so a missing tag ends the search only from the number
        `at_least` on.
        """
        held = {}
        for number in range(_LAST_TAG + 1):
            tag = tags.name(self._registry.reference.tag, number)
            if digest := self._retried(f"the tag {tag}", partial(self._digest, tag)):
                held[number] = digest
            elif number >= at_least:
                break
        return held

    def _digest(self, tag: str) -> str | None:
        digest = self._registry.digest(tag)
        if digest == "":  # The tag exists, but the registry does not report its digest.
            return File.of("", self._get(f"manifests/{tag}")).sha256
        return digest

    def _get(self, path: str) -> bytes:
        try:
            with self._registry.send("GET", path, None) as response:
                return response.read_all(artifact.MAX_MANIFEST_BYTES)
        except StatusError as error:
            if error.status == HTTPStatus.NOT_FOUND:
                return b""
            raise

    def _put_manifest(self, tag: str, kind: str, data: bytes) -> None:
        try:
            self._retried(
                f"the tag {tag}", partial(self._send, "PUT", f"manifests/{tag}", kind, data)
            )
        except ExportError as error:
            if getattr(error.__cause__, "status", 0) == HTTPStatus.METHOD_NOT_ALLOWED:
                raise ExportError(error.message, _MANIFEST_REFUSED) from error
            raise

    def _send(
        self, method: str, path: str, kind: str = "", body: bytes | Body | None = None
    ) -> Response:
        headers = {"Content-Type": kind} if kind else {}
        with self._registry.send(method, path, None, headers, body) as response:
            return response

    def _retried(self, what: str, action: Callable[[], _T]) -> _T:
        pauses = _BACKOFF.delays(_RETRIES)
        while True:
            try:
                return action()
            except HttpError as error:
                pause = next(pauses, None) if error.transient else None
                if pause is None:
                    raise self._failure(what, error) from error
                requested_pause = min(getattr(error, "retry_after_s", 0), _MAX_RETRY_AFTER_S)
                self._sleep(requested_pause or pause)

    def _failure(self, what: str, error: HttpError | DownloadError) -> ExportError:
        status = getattr(error, "status", 0) or getattr(error, "status_code", 0)
        hint = getattr(error, "hint", "") or "run the export again; it continues where it stopped"
        if status in BUSY_STATUSES:
            hint = "the registry is busy, down or full; another export continues where this stopped"
        hint = _HINTS.get(status, hint)
        return ExportError(f"cannot push {what} to {self}: {error}", hint)
