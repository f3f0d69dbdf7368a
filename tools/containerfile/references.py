"""The names of base images, which must be pinned by digest."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from tools.containerfile.errors import ContainerfileError

_PINNED = re.compile(r"(?P<name>[^@\s]+?)(?::\w[\w.-]*)?@sha256:(?P<digest>[0-9a-f]{64})")


@dataclass(frozen=True, slots=True)
class Pinned:
    """An image in a registry. `repository` includes the host, and `sha256` names the manifest."""

    repository: str
    sha256: str

    def __str__(self) -> str:
        return f"{self.repository}@sha256:{self.sha256}"

    def archive(self, store: Path) -> Path:
        """Return the place of the downloaded image in the store."""
        return store / "images" / f"{self.sha256}.tar"


def pinned(text: str) -> Pinned:
    """Parse a reference. A name without a host is on Docker Hub.

    Raises:
        ContainerfileError: the reference has no digest.
    """
    match = _PINNED.fullmatch(text)
    if match is None:
        name = text.partition("@")[0]
        raise ContainerfileError(
            f"{text} is not an earlier stage, a dependency, or an image that is pinned by digest",
            f"write {name}@sha256:DIGEST; this prints the digest",
            command=f"skopeo inspect --format '{{{{.Digest}}}}' docker://{name}",
        )
    host, slash, path = match["name"].partition("/")
    looks_like_host = host == "localhost" or "." in host or ":" in host
    if not slash or not looks_like_host:
        host = "docker.io"
        path = match["name"]
    if host == "docker.io" and "/" not in path:
        path = f"library/{path}"
    return Pinned(f"{host}/{path}", match["digest"])
