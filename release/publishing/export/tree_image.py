"""The root file system of a published release as a container image.

The image is made from the signed root slot and file list, so a cut builds nothing more, and anyone
who can read the repository gets the same image ID.

In a registry, the tags of a release with several architectures name an index. Each image in it
also has a tag, `VERSION-ARCHITECTURE`, because some registries collect untagged manifests.
"""

import gzip
import json
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from release.contents.slot_files import extract_slot, listed_node
from release.publishing.export.oci import ExportError, RegistryDestination
from release.repository import channel_log
from release.repository.channel_log import Entry
from services.lib.files import atomic_writer
from services.lib.oci import artifact, reference
from services.lib.oci.artifact import File
from services.lib.oci.endpoints import Places
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from services.lib.release.version import Version
from services.lib.trust import Session
from tools.containerfile.stage import image_of
from tools.image.tree import layers, oci, tarball
from tools.image.tree.nodes import Blob

_RELEASE = "tuf.release"
"""The annotation that holds the digest of the release's manifest."""


@dataclass(frozen=True, slots=True)
class Exported:
    """A release's image. `new` is false if the destination had it already."""

    version: str
    id: str
    tags: tuple[str, ...]
    new: bool
    architecture: str = architectures.DEFAULT.name


def select(
    session: Session, channels: Sequence[str], version: Version | None
) -> list[tuple[Entry, list[str]]]:
    """Return the releases, oldest first, each with the channels in which it is the newest.

    Raises:
        ExportError: there is no such release.
    """
    by_version: dict[Version, tuple[Entry, list[str]]] = {}
    for channel in channels:
        for position, entry in enumerate(channel_log.entries(session, channel)):
            if version in (None, entry.version):
                _, newest_in = by_version.setdefault(entry.version, (entry, []))
                if position == 0:
                    newest_in.append(channel)
    if not by_version:
        raise ExportError(
            f"there is no release {f'{version} ' if version else ''}in {', '.join(channels)}",
            "list the releases",
            command="./strake log",
        )
    return [by_version[number] for number in sorted(by_version)]


def to_archive(
    session: Session, entry: Entry, path: Path, architecture: Architecture = architectures.DEFAULT
) -> Exported:
    """Write an archive that podman and Docker can load. Raises StrakeError."""
    if architecture.name not in entry.manifest.architectures:
        raise ExportError(f"{entry.version} has no build for {architecture}", "leave out --arch")
    tag = f"localhost/{entry.manifest.fields.get('brand', 'release')}:{entry.version}"
    with tempfile.TemporaryDirectory() as name:
        image = _image(session, entry, architecture, Path(name))
        archive = Path(name, "image.tar")
        oci.write_archive(oci.layout(image, tag), archive)
        with atomic_writer(path) as target:
            target.writelines(_chunks(archive))
    return Exported(str(entry.version), image.id, (tag,), new=True, architecture=architecture.name)


def to_registry(
    session: Session,
    releases: Sequence[tuple[Entry, Sequence[str]]],
    url: str,
    podman: Places,
    report: Callable[[str], None],
) -> Iterator[Exported]:
    """Push the releases that the registry lacks, and tag them with their versions and channels.

    Raises:
        ExportError: the push failed, or a tag holds something else.
    """
    url = url.rstrip("/")
    if ":" in url.rpartition("/")[2]:
        raise ExportError(
            f"{reference.parse(url)} has a tag", "leave it out; versions and channels are the tags"
        )
    for entry, channels in releases:
        tags = [
            RegistryDestination(f"{url}:{label}", podman) for label in (entry.version, *channels)
        ]
        _current(tags[0], entry)  # Raises if the version's tag holds something else.
        manifests = {}
        exports = {}
        is_single = len(entry.manifest.architectures) == 1
        for architecture in map(architectures.named, entry.manifest.architectures):
            name = f"{entry.version}" if is_single else f"{entry.version}-{architecture}"
            image_tag = RegistryDestination(f"{url}:{name}", podman)
            manifest = _current(image_tag, entry)
            is_new = manifest is None
            if manifest is None or not all(map(image_tag.has, _blobs_of(manifest))):
                report(f"pushing the {'files' if is_new else 'lost files'} of {name}")
                manifest = _push_blobs(session, entry, architecture, image_tag)
                image_tag.tag_manifest(manifest)
            image_id = json.loads(manifest)["config"]["digest"].removeprefix("sha256:")
            names = tuple(dict.fromkeys(map(str, (image_tag, *tags))))
            manifests[architecture] = manifest
            exports[architecture] = Exported(
                str(entry.version), image_id, names, is_new, architecture.name
            )
        document = manifests[architectures.DEFAULT] if is_single else _index(entry, manifests)
        _set_tags(tags, document)
        yield from exports.values()


def _set_tags(tags: Sequence[RegistryDestination], document: bytes) -> None:
    for tag in tags:
        if (current := tag.current()) and not _release_of(current):
            raise ExportError(f"{tag} is not a release's image", "choose another repository")
        if current != document:
            tag.tag_manifest(document)


def _current(tag: RegistryDestination, entry: Entry) -> bytes | None:
    """Return what a tag of a release names. Raises ExportError if that is not the release's."""
    manifest = tag.current()
    if manifest and _release_of(manifest) != entry.manifest.digest:
        raise ExportError(f"{tag} holds another image", "choose another repository")
    return manifest


def _index(entry: Entry, manifests: Mapping[Architecture, bytes]) -> bytes:
    listed = [
        oci.descriptor(oci.MANIFEST, Blob.of(manifest))
        | {"platform": {"os": "linux", "architecture": architecture.oci}}
        for architecture, manifest in manifests.items()
    ]
    fields = {"manifests": listed, "annotations": {_RELEASE: entry.manifest.digest}}
    return oci.encode({"schemaVersion": 2, "mediaType": artifact.INDEX, **fields})


def _release_of(manifest: bytes) -> str:
    with suppress(ValueError, LookupError, TypeError):
        return str(json.loads(manifest)["annotations"][_RELEASE])
    return ""


def _blobs_of(manifest: bytes) -> list[File]:
    document = json.loads(manifest)
    return [
        File(blob["digest"], blob["digest"].removeprefix("sha256:"), blob["size"])
        for blob in (document["config"], *document["layers"])
    ]


def _push_blobs(
    session: Session, entry: Entry, architecture: Architecture, destination: RegistryDestination
) -> bytes:
    """Upload the config and the compressed layer of a release's image. Return its manifest."""
    with tempfile.TemporaryDirectory() as name:
        scratch = Path(name)
        image = _image(session, entry, architecture, scratch)
        (scratch / "config").write_bytes(image.config)
        with (
            (scratch / "layer.tar").open("rb") as plain,
            (scratch / "layer").open("wb") as target,
            gzip.GzipFile("", "wb", compresslevel=6, fileobj=target, mtime=0) as zipped,
        ):
            shutil.copyfileobj(plain, zipped, 1 << 20)
        blobs = {part: Blob.of_file(scratch / part) for part in ("config", "layer")}
        for part, blob in blobs.items():
            file = File(f"the {part} of {entry.version}", blob.sha256, blob.size)
            if not destination.has(file):
                destination.put(file, partial(_chunks, scratch / part))
    compressed = [oci.descriptor(f"{oci.LAYER}+gzip", blobs["layer"])]
    annotations = {_RELEASE: entry.manifest.digest}
    return oci.encode(image.manifest() | {"layers": compressed, "annotations": annotations})


def _chunks(path: Path) -> Iterator[bytes]:
    with path.open("rb") as stream:
        yield from iter(partial(stream.read, 1 << 20), b"")


def _image(session: Session, entry: Entry, architecture: Architecture, scratch: Path) -> oci.Image:
    """Make a release's image. Its only layer is written, uncompressed, to `scratch/layer.tar`."""
    kind_of = entry.manifest.main_variant(architecture).kind
    rows = json.loads(session.read(channel_log.artifact(session, entry, kind_of("files"))))
    session.fetch(channel_log.artifact(session, entry, kind_of("slot")), scratch / "slot")
    extract_slot(scratch / "slot", scratch / "tree")
    tree = {row["path"]: listed_node(row, scratch / "tree", ExportError) for row in rows}
    tarball.write(tree, scratch / "layer.tar", layers.EPOCH)
    image = image_of(Blob.of_file(scratch / "layer.tar"))
    config = json.loads(image.config) | {"architecture": architecture.oci}
    config["config"] |= {
        "Cmd": ["/bin/bash"],
        "Labels": {
            "org.opencontainers.image.title": entry.title,
            "org.opencontainers.image.version": str(entry.version),
        },
    }
    return oci.Image(oci.encode(config), image.layers)
