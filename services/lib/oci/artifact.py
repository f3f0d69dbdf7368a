"""A release repository as an artifact of the OCI image specification, version 1.1.

    TAG ──▶ index ──▶ manifests ──▶ layers: every file of the repository, titled with its path
                                    config: in the last manifest, the catalog of the metadata files

One tag reaches everything, so any tool copies the whole repository, and one request replaces it.
Registries limit the number of layers, so the files are spread over as many manifests as they need.
A machine never reads those: the index carries the `Head` as annotations. A sole manifest carries it
too, so that a tool that copies only that manifest leaves a working copy.

An *export* is a repository in this form, in a registry or in an OCI layout directory.

Nothing here is trusted. It only says where to find files, which TUF then verifies.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass

from services.lib.oci.reference import OciError

INDEX = "application/vnd.oci.image.index.v1+json"
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
MAX_MANIFEST_BYTES = 4 << 20
"""The size up to which registries are expected to accept a manifest."""
MAX_REFERENCES = 190
"""The most layers of a manifest, and manifests of an index. GitLab.com allows 200, and ECR 500."""
MAX_FILES = MAX_REFERENCES**2
REF_NAME = "org.opencontainers.image.ref.name"
LAYOUT_FILE = "oci-layout"
LAYOUT_INDEX = "index.json"
LAYOUT_BLOBS = "blobs/sha256"

_CATALOG = "application/vnd.tuf.repository.v1+json"
_FILE = "application/vnd.tuf.file"
"""Not a layer type of images, so that copying tools leave the bytes as they are."""
_TITLE = "org.opencontainers.image.title"
_PART = "tuf.part"
_SHA256 = re.compile(r"[0-9a-f]{64}")


class PartError(OciError):
    """A tag names one of an export's manifests, and not its index."""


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
class Omitted:
    """What an export left out of a channel.

    Attributes:
        since: the releases before this version.
        kinds: these kinds of artifacts.
        even_current: `since` applied even to the releases that machines would install.
    """

    since: str = ""
    kinds: tuple[str, ...] = ()
    even_current: bool = False


@dataclass(frozen=True, slots=True)
class Catalog:
    """What an export holds.

    Attributes:
        files: the SHA-256 of each file outside `targets/`.
        filters: the export options that left files out, for messages.
        omitted: the same for each channel. It is None in the first format of the catalog, where
            `filters` applied to all channels, and could leave out even a current release.
    """

    files: Mapping[str, str]
    filters: str = ""
    omitted: Mapping[str, Omitted] | None = None

    def encode(self) -> bytes:
        """Return the config blob."""
        document: dict[str, object] = {"files": self.files, "filters": self.filters}
        if self.omitted is not None:
            document["omitted"] = {name: asdict(entry) for name, entry in self.omitted.items()}
        return encode(document)


def encode(document: Mapping[str, object]) -> bytes:
    """Encode JSON compactly, and always in the same way."""
    return json.dumps(document, separators=(",", ":"), sort_keys=True).encode()


def filler() -> bytes:
    """Return the config blob of every manifest but the last."""
    return Catalog({}).encode()


def manifests(head: Head, catalog: File, files: Sequence[File]) -> list[bytes]:
    """Return the manifests that list the files in order.

    Only the last one has the catalog. The others therefore stay the same from one export to the
    next, unless their own files change.
    """
    starts = range(0, len(files), MAX_REFERENCES)
    *full, last = (files[start : start + MAX_REFERENCES] for start in starts)
    if not full:
        return [_manifest(catalog, last, head.annotations())]
    parts = [*((File.of("", filler()), group) for group in full), (catalog, last)]
    return [_manifest(*part, {_PART: str(number)}) for number, part in enumerate(parts, 1)]


def _manifest(config: File, files: Sequence[File], annotations: Mapping[str, str]) -> bytes:
    layers = [{**file.descriptor(_FILE), "annotations": {_TITLE: file.path}} for file in files]
    return encode(
        {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": config.descriptor(_CATALOG),
            "layers": layers,
            "annotations": annotations,
        }
    )


def index(head: Head, listings: Sequence[bytes]) -> bytes:
    """Return the index of the manifests `listings`."""
    return encode(
        {
            "schemaVersion": 2,
            "mediaType": INDEX,
            "manifests": [File.of("", listing).descriptor(MANIFEST) for listing in listings],
            "annotations": head.annotations(),
        }
    )


def listed(data: bytes) -> list[str]:
    """Return the SHA-256 of each manifest of an index. Any other document has none."""
    try:
        return [digest_of(entry) for entry in json.loads(data)["manifests"]]
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return []


def parse_head(data: bytes, where: str) -> Head:
    """Parse the annotations of an index or a manifest. Raises OciError."""
    try:
        annotations = json.loads(data)["annotations"]
        if _PART in annotations:
            raise PartError(
                f"{where} is only one part of an export",
                "use the export's main tag; to copy an export with skopeo, pass --all",
            )
        channels = tuple(name for name in annotations["tuf.channels"].split(",") if name)
        catalog = checked_sha256(annotations["tuf.catalog"])
        return Head(
            annotations["tuf.timestamp"].encode(), int(annotations["tuf.root"]), catalog, channels
        )
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise OciError(
            f"{where} is not an export of releases, or its manifest is damaged",
            "name the place that `export oci` wrote to, and not a container image",
        ) from error


def parse_catalog(data: bytes, where: str) -> Catalog:
    """Parse the config blob. Raises OciError."""
    try:
        document = json.loads(data)
        files = {path: checked_sha256(digest) for path, digest in document["files"].items()}
        omitted = {
            name: Omitted(
                str(entry["since"]), tuple(map(str, entry["kinds"])), bool(entry["even_current"])
            )
            for name, entry in document.get("omitted", {}).items()
        }
        return Catalog(files, str(document.get("filters", "")), omitted or None)
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise OciError(f"the catalog of {where} is damaged", "export or copy it again") from error


def tagged(layout_index: bytes, tag: str, where: str) -> str:
    """Return the SHA-256 of `tag` in a layout's index.json, or else of its only image.

    If some entries have a name, those without one do not count as images.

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
    named = {digest for name, digest in entries if name}
    candidates = wanted or named or {digest for _, digest in entries}
    if len(candidates) != 1:
        raise OciError(
            f"{where} holds {len(candidates)} images, and not exactly one with the tag {tag}",
            f"export the releases again, or copy them with the tag {tag}",
        )
    return candidates.pop()


def digest_of(descriptor: Mapping[str, str]) -> str:
    """Return the SHA-256 of a descriptor, in hexadecimal. Raises ValueError or KeyError."""
    return checked_sha256(descriptor["digest"].removeprefix("sha256:"))


def checked_sha256(text: str) -> str:
    """Return `text`, which becomes part of a path. Raises ValueError unless it is a SHA-256."""
    if not _SHA256.fullmatch(text):
        raise ValueError("not a SHA-256 digest")
    return text
