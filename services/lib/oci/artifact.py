"""A release repository as an artifact of the OCI image specification, version 1.1.

    TAG ──▶ index ──▶ manifest ──▶ config: the catalog, with the digests of the metadata files
                                   layers: every file of the repository, titled with its path

One tag reaches everything, so any tool copies the whole repository, and one request replaces it.
The manifest grows with every release. The index exists so that a machine never has to read it: both
carry the same `Head` as annotations. A tool that copies only the manifest leaves a working copy.

Nothing here is trusted. It only says where to find files, which TUF then verifies.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from services.lib.oci.reference import OciError

INDEX = "application/vnd.oci.image.index.v1+json"
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
MAX_MANIFEST_BYTES = 4 << 20
"""The size up to which registries are expected to accept a manifest."""
REF_NAME = "org.opencontainers.image.ref.name"
LAYOUT_FILE, LAYOUT_INDEX, LAYOUT_BLOBS = "oci-layout", "index.json", "blobs/sha256"

_CATALOG = "application/vnd.tuf.repository.v1+json"
_FILE = "application/vnd.tuf.file"
"""Not a layer type of images, so that copying tools leave the bytes as they are."""
_TITLE = "org.opencontainers.image.title"
_SHA256 = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class File:
    """A blob, with the path that it has in the repository."""

    path: str
    sha256: str
    size: int

    @classmethod
    def of(cls, path: str, data: bytes) -> File:
        """Describe `data`."""
        return cls(path, hashlib.sha256(data).hexdigest(), len(data))

    def descriptor(self, media_type: str) -> dict[str, object]:
        """Return the OCI descriptor."""
        return {"mediaType": media_type, "digest": f"sha256:{self.sha256}", "size": self.size}


@dataclass(frozen=True, slots=True)
class Head:
    """All that an update check needs if nothing has changed.

    Attributes:
        timestamp: the contents of timestamp.json.
        root: the version of the newest root metadata.
        catalog: the SHA-256 of the catalog.
        channels: the channels that were exported.
    """

    timestamp: bytes
    root: int
    catalog: str
    channels: tuple[str, ...]

    def annotations(self) -> dict[str, str]:
        """Return the annotations of the index and of the manifest."""
        return {
            "tuf.timestamp": self.timestamp.decode(),
            "tuf.root": str(self.root),
            "tuf.catalog": self.catalog,
            "tuf.channels": ",".join(self.channels),
        }


@dataclass(frozen=True, slots=True)
class Catalog:
    """The SHA-256 of each file outside `targets/`, and the export options that left files out."""

    files: Mapping[str, str]
    filters: str = ""

    def encode(self) -> bytes:
        """Return the config blob."""
        return encode({"files": self.files, "filters": self.filters})


def encode(document: Mapping[str, object]) -> bytes:
    """Encode JSON compactly, and always in the same way."""
    return json.dumps(document, separators=(",", ":"), sort_keys=True).encode()


def manifest(head: Head, catalog: File, files: Iterable[File]) -> bytes:
    """Return the manifest that lists every file."""
    layers = [
        {**file.descriptor(_FILE), "annotations": {_TITLE: file.path}}
        for file in sorted(files, key=lambda file: file.path)
    ]
    return encode(
        {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": catalog.descriptor(_CATALOG),
            "layers": layers,
            "annotations": head.annotations(),
        }
    )


def index(head: Head, listing: bytes) -> bytes:
    """Return the index whose only entry is the manifest `listing`."""
    return encode(
        {
            "schemaVersion": 2,
            "mediaType": INDEX,
            "manifests": [File.of("", listing).descriptor(MANIFEST)],
            "annotations": head.annotations(),
        }
    )


def parse_head(data: bytes, where: str) -> Head:
    """Parse the annotations of an index or a manifest. Raises OciError."""
    try:
        found = json.loads(data)["annotations"]
        channels = tuple(name for name in found["tuf.channels"].split(",") if name)
        catalog = checked_sha256(found["tuf.catalog"])
        return Head(found["tuf.timestamp"].encode(), int(found["tuf.root"]), catalog, channels)
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise OciError(
            f"{where} is not an export of releases, or its manifest is damaged",
            "name the place that `export oci` wrote to, and not a container image",
        ) from error


def parse_catalog(data: bytes, where: str) -> Catalog:
    """Parse the config blob. Raises OciError."""
    try:
        found = json.loads(data)
        files = {path: checked_sha256(digest) for path, digest in found["files"].items()}
        return Catalog(files, str(found.get("filters", "")))
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise OciError(f"the catalog of {where} is damaged", "export or copy it again") from error


def tagged(layout_index: bytes, tag: str, where: str) -> str:
    """Return the SHA-256 of `tag` in a layout's index.json, or else of its only image.

    Raises:
        OciError: the file is malformed, or it is unclear which image is meant.
    """
    try:
        entries = [
            (entry.get("annotations", {}).get(REF_NAME, ""), digest_of(entry))
            for entry in json.loads(layout_index)["manifests"]
        ]
        wanted = {digest for name, digest in entries if name.rpartition(":")[2] == tag}
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise OciError(f"{where}/{LAYOUT_INDEX} is damaged", "export or copy it again") from error
    found = wanted or {digest for name, digest in entries if name} or {d for _, d in entries}
    if len(found) != 1:
        raise OciError(
            f"{where} holds {len(found)} images, and not exactly one with the tag {tag}",
            f"export the releases again, or copy them with the tag {tag}",
        )
    return found.pop()


def digest_of(descriptor: Mapping[str, str]) -> str:
    """Return the SHA-256 of a descriptor, in hexadecimal. Raises ValueError or KeyError."""
    return checked_sha256(descriptor["digest"].removeprefix("sha256:"))


def checked_sha256(text: str) -> str:
    """Return `text`, which becomes part of a path. Raises ValueError unless it is a SHA-256."""
    if not _SHA256.fullmatch(text):
        raise ValueError("not a SHA-256 digest")
    return text
