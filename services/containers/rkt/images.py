"""rkt's view of the images that it has fetched. Their content is in podman's storage."""

from __future__ import annotations

import hashlib
import json
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from services.containers.rkt import manifest
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.text.redaction import without_login, without_secrets

_FORMAT = 1
_PREFIX = "sha512-"


@dataclass(frozen=True, slots=True)
class Image:
    id: str
    source: str
    """`docker://` and the qualified name, or the `recorded_source` of an ACI."""
    podman_id: str
    manifest: manifest.Manifest
    size: int
    imported: float
    last_used: float
    signed: bool = False
    """Whether this is an ACI whose signature was verified."""
    shared: bool = False
    """Whether podman had the image before rkt asked for it. rkt then leaves it in storage."""

    @property
    def name(self) -> str:
        version = manifest.labels(self.manifest).get("version")
        return f"{self.manifest['name']}:{version}" if version else str(self.manifest["name"])

    @property
    def is_docker(self) -> bool:
        return self.source.startswith("docker://")


def recorded_source(location: str) -> str:
    """Return the path or URL of an ACI without secrets, because every user can read the store.

    A query can hold a token, but can also select the image. So its hash takes its place.
    """
    if "://" not in location:
        return location
    url = without_login(location)
    if not (query := url.partition("?")[2]):
        return without_secrets(url)
    digest = hashlib.sha256(query.encode(errors="surrogateescape")).hexdigest()
    return f"{without_secrets(url)}?sha256={digest}"


def _is_named(image: Image, reference: str) -> bool:
    # `app:1.0,os=linux` is short for `app,version=1.0,os=linux`.
    name, *pairs = reference.replace(":", ",version=", 1).split(",")
    if image.manifest["name"] != name:
        return False
    labels = {"version": "latest", **manifest.labels(image.manifest)}
    parts = (pair.partition("=") for pair in pairs)
    return all(labels.get(label) == value for label, _, value in parts)


class Store:
    def __init__(self, data: Path) -> None:
        self._directory = data / "images"

    def all(self) -> list[Image]:
        """Return the images, the oldest first."""
        images = []
        for path in self._directory.glob("sha512-*.json"):
            try:
                record = json.loads(path.read_bytes())
                images.append(Image(**{name: record[name] for name in Image.__dataclass_fields__}))
            except FileNotFoundError:
                continue
            except (ValueError, KeyError, TypeError):
                raise StrakeError(f"{path} is damaged", "remove it, and fetch again") from None
        return sorted(images, key=lambda image: image.imported)

    def find(self, reference: str) -> Image | None:
        """Find an image by the beginning of its ID, or the newest by `NAME[:VERSION][,L=V]`."""
        if reference.startswith(_PREFIX):
            matches = [image for image in self.all() if image.id.startswith(reference)]
            if len(matches) > 1:
                raise StrakeError(f"the image ID {reference} is ambiguous", "give more digits")
        else:
            matches = [image for image in self.all() if _is_named(image, reference)]
        return matches[-1] if matches else None

    def fetched_from(self, url: str) -> Image | None:
        """Return the newest image from a URL. Earlier releases recorded the query itself."""
        source = recorded_source(url)
        matches = [image for image in self.all() if image.source in (source, without_login(url))]
        return replace(matches[-1], source=source) if matches else None

    def save(self, image: Image) -> Image:
        self._directory.mkdir(parents=True, exist_ok=True)
        record = json.dumps({"format": _FORMAT, **asdict(image)})
        files.write(self._directory / f"{image.id}.json", record.encode(), mode=0o644)
        return image

    def forget(self, image: Image) -> None:
        (self._directory / f"{image.id}.json").unlink(missing_ok=True)
