"""Container images, and their archives in the OCI image layout.

See image-layout.md in github.com/opencontainers/image-spec. Layers are stored uncompressed, so an
image's digest does not depend on a version of zlib, and delta updates can patch its layers.
"""

from __future__ import annotations

import gzip
import json
import shutil
import tarfile
import zlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tools.image.errors import ImageError
from tools.image.tree import layers
from tools.image.tree.nodes import Blob, Kind, Node, file

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
DOCKER_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar"
_DOCKER_TYPES = (
    DOCKER_MANIFEST,
    "application/vnd.docker.container.image.v1+json",
    "application/vnd.docker.image.rootfs.diff.tar",
)
_GZIP = b"\x1f\x8b"
_ZSTD = b"\x28\xb5\x2f\xfd"


@dataclass(frozen=True, slots=True)
class Image:
    """An image: its configuration as JSON, and its uncompressed layers, which are on disk."""

    config: bytes
    layers: tuple[Blob, ...]

    @property
    def id(self) -> str:
        """The image ID that podman and Docker show."""
        return Blob.of(self.config).sha256

    @property
    def digest(self) -> str:
        """The digest of the manifest."""
        return f"sha256:{Blob.of(encode(self.manifest())).sha256}"

    def manifest(self) -> dict[str, Any]:
        """Return the manifest. podman ignores a health check unless it has Docker's media types."""
        health_check = (json.loads(self.config).get("config") or {}).get("Healthcheck")
        manifest_type, config_type, layer_type = (
            _DOCKER_TYPES if health_check else (MANIFEST, CONFIG, LAYER)
        )
        return {
            "schemaVersion": 2,
            "mediaType": manifest_type,
            "config": descriptor(config_type, Blob.of(self.config)),
            "layers": [descriptor(layer_type, layer) for layer in self.layers],
        }


def encode(document: object) -> bytes:
    """Return a document as canonical JSON."""
    return json.dumps(document, sort_keys=True, separators=(",", ":")).encode()


def descriptor(media_type: str, blob: Blob) -> dict[str, Any]:
    """Return the OCI descriptor of a blob."""
    return {"mediaType": media_type, "digest": f"sha256:{blob.sha256}", "size": blob.size}


def blob_path(blob: Blob) -> str:
    """Return the path of a blob in a layout."""
    return f"blobs/sha256/{blob.sha256}"


def layout(image: Image, name: str) -> dict[str, Blob]:
    """Return the files of an image's layout by path. manifest.json is for `docker load`."""
    config = Blob.of(image.config)
    paths = [blob_path(layer) for layer in image.layers]
    docker = [{"Config": blob_path(config), "RepoTags": [name], "Layers": paths}]
    files = indexed(image.manifest(), name, (config, *image.layers))
    return files | {"manifest.json": Blob.of(encode(docker))}


def indexed(manifest: Mapping[str, Any], name: str, blobs: Iterable[Blob]) -> dict[str, Blob]:
    """Return the files of a layout that has one manifest and its blobs, by path."""
    encoded = Blob.of(encode(manifest))
    entry = descriptor(manifest["mediaType"], encoded)
    entry["annotations"] = {"org.opencontainers.image.ref.name": name}
    return {
        **{blob_path(blob): blob for blob in (encoded, *blobs)},
        "oci-layout": Blob.of(encode({"imageLayoutVersion": "1.0.0"})),
        "index.json": Blob.of(encode({"schemaVersion": 2, "manifests": [entry]})),
    }


def write_archive(files: Mapping[str, Blob], path: Path) -> None:
    """Write the files of a layout as a reproducible tar archive."""
    with tarfile.open(path, "w", format=tarfile.PAX_FORMAT) as archive:
        for name, blob in sorted(files.items()):
            member = tarfile.TarInfo(name)
            member.size = blob.size
            member.mtime = layers.EPOCH
            with blob.path.open("rb") if blob.path else blob.open() as stream:
                stream.seek(blob.offset)
                archive.addfile(member, stream)


def read_archive(path: Path, scratch: Path) -> Image:
    """Read an archive that holds one image. Compressed layers are unpacked into `scratch`.

    Raises:
        ImageError: the file is not such an archive, or is damaged.
    """
    try:
        # The archive is read like a layer. Its hash would only appear in an error message.
        members = layers.read(Blob(path.stat().st_size, "", path=path))
        blobs = {node.path: node.blob for node in members if node.blob}

        def find(entry: Mapping[str, str]) -> Blob:
            return blobs[f"blobs/{entry['digest'].replace(':', '/')}"]

        (entry,) = json.loads(blobs["index.json"].read())["manifests"]
        manifest = json.loads(find(entry).read())
        config = find(manifest["config"])
        stored = [find(layer) for layer in manifest["layers"]]
    except (ImageError, LookupError, TypeError, ValueError) as error:
        raise ImageError(f"{path.name} is not an OCI archive with one image") from error
    return assemble(config.read(), stored, scratch)


def assemble(config: bytes, stored: list[Blob], scratch: Path) -> Image:
    """Return the image of a configuration and its layers, which may be compressed with gzip.

    Raises:
        ImageError: the layers are not those that the configuration names, or cannot be unpacked.
    """
    plain = tuple(_unpacked(layer, scratch) for layer in stored)
    if json.loads(config)["rootfs"]["diff_ids"] != [f"sha256:{layer.sha256}" for layer in plain]:
        raise ImageError("the image's layers do not match its configuration")
    return Image(config, plain)


def _unpacked(layer: Blob, scratch: Path) -> Blob:
    assert layer.path is not None
    with layer.path.open("rb") as stream:
        stream.seek(layer.offset)
        magic = stream.read(len(_ZSTD))
    if magic == _ZSTD:
        raise ImageError(
            "the image has layers that are compressed with zstd",
            "use a copy with gzip: skopeo copy --dest-compress-format gzip",
        )
    if not magic.startswith(_GZIP):
        return layer
    target = scratch / f"{layer.sha256}.tar"
    try:
        with gzip.open(layer.open()) as source, target.open("wb") as out:
            shutil.copyfileobj(source, out, 1 << 20)
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise ImageError(f"the layer sha256:{layer.sha256} is damaged: {error}") from error
    return Blob.of_file(target)


def layout_nodes(image: Image, name: str, folder: str, origin: str) -> Iterator[Node]:
    """Yield an image's layout as a directory of a tree.

    A delta update patches a file from the one that had its path. Each layer is therefore stored
    under its number, and the name that changes with its content is a symlink.
    """
    numbered = {
        blob_path(layer): f"layer-{number}.tar" for number, layer in enumerate(image.layers, 1)
    }
    for path, blob in sorted(layout(image, name).items()):
        if path in numbered:
            target = f"../../{numbered[path]}"
            yield Node(f"{folder}/{path}", Kind.SYMLINK, 0o777, origin=origin, target=target)
            yield Node(f"{folder}/{numbered[path]}", Kind.FILE, 0o644, origin=origin, blob=blob)
        else:
            yield file(f"{folder}/{path}", blob.read(), origin)
