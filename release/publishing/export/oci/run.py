"""Export the releases of a repository to an OCI registry or directory.

Each file becomes a blob. The *catalog* is one more blob, which lists the files outside `targets/`
and the filter of each channel. The `Head` is the summary in the annotations of the export's index:
the timestamp, the root's version, the catalog's digest and the channels.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Protocol

from tuf.api.exceptions import RepositoryError
from tuf.api.metadata import Metadata, Root, Timestamp

from release.publishing.export.oci.contents import Contents, ExportError, Selection, collect
from release.publishing.export.oci.filters import Filter, recorded
from services.lib.oci import artifact
from services.lib.oci.artifact import Catalog, File, Head
from services.lib.oci.reference import OciError
from services.lib.release.version import Version
from services.lib.trust import LIMITS, Session

Chunks = Callable[[], Iterator[bytes]]

_REPLACE = "choose another destination, or pass --replace to overwrite it"


class Destination(Protocol):
    """A registry or a directory. Its string form names it. Methods raise StrakeError."""

    def current(self) -> bytes | None:
        """Return the tagged index or manifest, or None if there is none."""

    def has(self, file: File) -> bool:
        """Return whether the blob is there already."""

    def read(self, sha256: str) -> bytes:
        """Return a small blob, or nothing if it is missing."""

    def put(self, file: File, chunks: Chunks) -> None:
        """Store a blob."""

    def publish(self, manifests: Sequence[bytes], index: bytes) -> None:
        """Store the manifests and the index, and then move the tag."""


class Progress(Protocol):
    """A counter of copied bytes."""

    def set_total(self, total: int) -> None: ...
    def advance(self, count: int) -> None: ...


@dataclass(frozen=True, slots=True)
class Summary:
    """The result of an export.

    Attributes:
        releases, filters: see `Contents`.
        blobs: all blobs, of which those in `copied` were missing.
        digest: the digest of the index.
    """

    releases: dict[str, tuple[Version, ...]]
    filters: dict[str, Filter]
    blobs: tuple[File, ...]
    copied: tuple[File, ...]
    digest: str


def export(
    session: Session,
    destination: Destination,
    selection: Selection,
    progress: Progress | None = None,
    *,
    overwrite: bool = False,
) -> Summary:
    """Copy what the destination lacks, and then move its tag.

    Channels that the destination already has are updated too, because machines may follow them.
    Those that the selection does not name keep the filters that they have there.

    Args:
        overwrite: ignore what the tag points to now.

    Raises:
        StrakeError: the export failed. The tag is where it was.
    """
    contents = _collect_for(session, destination, selection, overwrite=overwrite)
    files: dict[File, Chunks] = {}
    for target in contents.targets:
        file = File(f"targets/{target.location}", target.sha256, target.size)
        files[file] = partial(session.stream, target)
    documents = {File.of(path, data): data for path, data in sorted(contents.documents.items())}
    catalog = _catalog_of(contents, documents).encode()
    config = File.of("the catalog", catalog)
    head = Head(contents.timestamp, contents.root, config.sha256, tuple(sorted(contents.releases)))
    count = len(files) + len(documents)
    if count > artifact.MAX_FILES:
        raise ExportError(
            f"{count} files are too many for one export, which holds {artifact.MAX_FILES}",
            "leave out old releases with --since",
        )
    manifests = artifact.manifests(head, config, [*files, *documents])
    configs = {config: catalog}
    if len(manifests) > 1:  # The catalog is the config of only the last manifest.
        configs[File.of("the empty catalog", artifact.filler())] = artifact.filler()
    for file, data in (documents | configs).items():
        files[file] = partial(_at_once, data)

    blobs = tuple({file.sha256: file for file in files}.values())
    missing = tuple(file for file in blobs if not destination.has(file))
    _copy({file: files[file] for file in missing}, destination, progress)
    index = artifact.index(head, manifests)
    if not overwrite:
        _earlier_export(session, destination)  # another export may have finished meanwhile
    destination.publish(manifests, index)
    digest = f"sha256:{File.of('', index).sha256}"
    return Summary(contents.releases, contents.filters, blobs, missing, digest)


def _collect_for(
    session: Session, destination: Destination, selection: Selection, *, overwrite: bool
) -> Contents:
    """Choose the files, and refuse an export that would lose a channel of the destination."""
    earlier_head = None if overwrite else _earlier_export(session, destination)
    earlier_catalog = _catalog_in(destination, earlier_head) if earlier_head else None
    earlier_channels = set(earlier_head.channels if earlier_head else ())
    shared = earlier_channels & set(session.channel_names())
    earlier_filters = {name: recorded(earlier_catalog, name) for name in sorted(shared)}
    # A filter in the first catalog format could leave out a current release. That is not kept.
    others = {
        name: replace(earlier_filter, even_current=False)
        for name, earlier_filter in earlier_filters.items()
    }
    contents = collect(session, selection, others)
    if lost := earlier_channels - set(contents.releases):
        raise ExportError(
            f"{destination} has channels that the source lacks: {', '.join(sorted(lost))}", _REPLACE
        )
    # A channel is also lost if it would have no release, although its earlier filter keeps some.
    for name, earlier_filter in earlier_filters.items():
        if not contents.releases[name] and earlier_filter.offers(session.channel(name).offers):
            raise ExportError(
                f"the source was exported without any release of {name}, which {destination} has",
                "export the source again, or pass --replace",
            )
    return contents


def _copy(files: dict[File, Chunks], destination: Destination, progress: Progress | None) -> None:
    if progress:
        progress.set_total(sum(file.size for file in files))
    for file, chunks in files.items():
        destination.put(file, partial(_counted, chunks, progress))


def _catalog_of(contents: Contents, documents: Iterable[File]) -> Catalog:
    filters = sorted(contents.filters.items())
    texts = {str(channel_filter) for _, channel_filter in filters}
    by_channel = ", ".join(
        f"{channel_filter} for {name}" for name, channel_filter in filters if str(channel_filter)
    )
    return Catalog(
        {file.path: file.sha256 for file in documents},
        texts.pop() if len(texts) == 1 else by_channel,
        {name: channel_filter.record() for name, channel_filter in filters},
    )


def _catalog_in(destination: Destination, head: Head) -> Catalog | None:
    """Return the catalog of the earlier export. Without it, nothing is left out of its channels."""
    data = destination.read(head.catalog)
    with suppress(OciError):
        if File.of("", data).sha256 == head.catalog:
            return artifact.parse_catalog(data, str(destination))
    return None


def _earlier_export(session: Session, destination: Destination) -> Head | None:
    """Return the export that is about to be replaced. Raises ExportError if it must stay."""
    top = destination.current()
    if top is None:
        return None
    try:
        head = artifact.parse_head(top, str(destination))
        timestamp = Metadata[Timestamp].from_bytes(head.timestamp)
    except artifact.PartError as error:
        raise ExportError(error.message, _REPLACE) from error
    except (OciError, RepositoryError) as error:
        raise ExportError(f"{destination} holds something else than releases", _REPLACE) from error

    def is_signed_under(root: Root) -> bool:
        payload = timestamp.signed_bytes
        signatures = timestamp.signatures
        return root.get_verification_result(Timestamp.type, payload, signatures).verified

    its_root = session.unsigned(f"metadata/{head.root}.root.json", LIMITS.root_max_length)
    if its_root and not is_signed_under(_parse_root(its_root)):
        raise ExportError(f"{destination} holds releases that other keys have signed", _REPLACE)
    # The destination is ahead if it has a root that the source lacks, or a higher timestamp
    # version. Versions may start again after a rotation of the timestamp key, so a higher version
    # counts only if the source's current key has signed it.
    is_newer = timestamp.signed.version > session.timestamp.version
    source_lacks_its_root = not its_root
    if source_lacks_its_root or (is_newer and is_signed_under(session.root)):
        raise ExportError(
            f"{destination} has newer metadata than the source, and machines refuse older metadata",
            "export from the current repository, or pass --replace",
        )
    return head


def _parse_root(data: bytes) -> Root:
    try:
        return Metadata[Root].from_bytes(data).signed
    except RepositoryError as error:
        raise ExportError(
            "the source has a damaged root", "check the repository", command="./strake verify"
        ) from error


def _at_once(data: bytes) -> Iterator[bytes]:
    yield data


def _counted(chunks: Chunks, progress: Progress | None) -> Iterator[bytes]:
    for chunk in chunks():
        yield chunk
        if progress:
            progress.advance(len(chunk))
