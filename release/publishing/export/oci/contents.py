"""Choose the files of an export. They are read through TUF, so only what verifies is copied.

An `Offer` is a release as a channel lists it.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from release.assurance.qualification.evidence import RESULTS
from release.assurance.rebuilds import store as reproductions
from release.assurance.verify.metadata import check_published_metadata
from release.errors import ReleaseError
from release.manifest import parse_manifest
from release.publishing.export.oci.filters import Filter, recorded
from release.signing.sigstore import SUFFIX
from services.lib.oci import artifact
from services.lib.oci.artifact import Catalog
from services.lib.release.version import Version
from services.lib.trust import Offer, Session, Target
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import SUPPLEMENTS, VULNERABILITIES, custom_fields, target_path
from services.lib.trust.oci_fetch import OciFetcher

_TIMESTAMP = "metadata/timestamp.json"


class ExportError(ReleaseError):
    """An export cannot be made."""


@dataclass(frozen=True, slots=True)
class Selection:
    """What to export.

    Attributes:
        channels: the channels, or none for all of them.
        since, without_kinds, without_architectures: what to leave out of them; see `Filter`.
    """

    channels: tuple[str, ...] = ()
    since: Version | None = None
    without_kinds: frozenset[str] = frozenset()
    without_architectures: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Contents:
    """The files of an export.

    Attributes:
        releases: the complete releases of each channel, newest first.
        filters: what is left out of each channel.
        documents: the files outside `targets/`, by path.
        root: the version of the newest root among them.
    """

    releases: dict[str, tuple[Version, ...]]
    filters: dict[str, Filter]
    targets: tuple[Target, ...]
    documents: dict[str, bytes]
    root: int

    @property
    def timestamp(self) -> bytes:
        """The contents of timestamp.json."""
        return self.documents[_TIMESTAMP]


def collect(session: Session, selection: Selection, others: Mapping[str, Filter]) -> Contents:
    """List the targets of the selection, and read its metadata.

    Args:
        others: further channels to export, with their own filters.

    Raises:
        StrakeError: a channel does not exist, or the repository fails verification.
    """
    source = source_catalog(session)
    named = sorted(set(selection.channels)) or session.channel_names()
    own_filter = Filter(
        selection.since,
        selection.without_kinds,
        without_architectures=selection.without_architectures,
    )
    requested = {**others, **dict.fromkeys(named, own_filter)}
    # If the source is an export too, what it has left out stays out.
    filters = {name: requested[name] | recorded(source, name) for name in requested}
    exported_names = sorted(requested) if selection.channels else named
    channels = [session.channel(name) for name in exported_names]
    chosen = {channel.name: filters[channel.name].offers(channel.offers) for channel in channels}
    _require_release(named, chosen, selection.since)
    for name in named:
        if chosen[name] and not _has_architecture(chosen[name], filters[name]):
            raise ExportError(
                f"the source has no release of {name} for {' or '.join(own_filter.architectures)}",
                "leave out --arch, or export from the whole repository",
            )
    targets = [_find(session, path) for path in session.targets.targets]
    documents = {_TIMESTAMP: session.timestamp_bytes()}

    def keep(path: str, limit: int) -> bytes | None:
        """Fetch a file, and add it to the export."""
        data = session.unsigned(path, limit)
        if data is not None:
            documents[path] = data
        return data

    for problem in check_published_metadata(session, tuple(chosen), keep):
        raise ExportError(
            f"{problem.path} {problem.message}", "check the repository", command="./strake verify"
        )
    # Oldest first, so that a new release changes only the export's last OCI manifests. A release
    # that the filter leaves out keeps its own manifest, and loses its other files.
    offers = [(channel.name, offer) for channel in channels for offer in channel.offers]
    for name, offer in sorted(offers, key=lambda pair: (pair[1].version, pair[0])):
        manifest = _find(session, target_path(name, offer.version, MANIFEST))
        targets.append(manifest)
        if offer in chosen[name]:
            targets += _release_files(session, name, offer, manifest, filters[name])
            _keep_evidence(offer.version, keep)
    for name, kept in chosen.items():
        targets += _supplements(session, name, kept)
    roots = (n for n in range(session.root.version + 1) if f"metadata/{n}.root.json" in documents)
    releases = {name: tuple(offer.version for offer in offers) for name, offers in chosen.items()}
    return Contents(releases, filters, tuple(targets), documents, max(roots))


def _require_release(
    named: Sequence[str], chosen: Mapping[str, Sequence[Offer]], since: Version | None
) -> None:
    named_offers = (offer for name in named for offer in chosen[name])
    are_all_too_old = since is not None and all(offer.version < since for offer in named_offers)
    if not named or are_all_too_old:
        raise ExportError(
            f"there is no release to export{f' since {since}' if since else ''}",
            "list the releases",
            command="./strake channels",
        )


def _keep_evidence(version: Version, keep: Callable[[str, int], bytes | None]) -> None:
    """Pass a release's statements of rebuilders and its test results to `keep`."""
    if not reproductions.copy_statements(version, keep):
        raise ExportError(
            f"{version} has too many statements of rebuilders for an export",
            f"remove those of unknown keys from reproductions/{version}",
        )
    list(RESULTS.fetch(version, keep))  # The generator calls `keep` only as it is consumed.


def source_catalog(session: Session) -> Catalog | None:
    """Return the catalog of a source that is an export itself."""
    fetcher = session.source.fetcher
    if not isinstance(fetcher, OciFetcher):
        return None
    digest = fetcher.head.catalog
    data = session.unsigned(f"targets/{digest}.catalog", artifact.MAX_MANIFEST_BYTES) or b""
    intact = artifact.File.of("", data).sha256 == digest
    return artifact.parse_catalog(data if intact else b"", "the source")


def _release_files(
    session: Session, channel: str, offer: Offer, manifest: Target, channel_filter: Filter
) -> Iterator[Target]:
    omitted = set()
    if channel_filter.without_kinds or channel_filter.without_architectures:
        artifacts = parse_manifest(session.read(manifest), manifest.path).artifacts
        omitted = {file.name for file in artifacts if channel_filter.omits(file.kind)}
    for target in session.files(channel, offer.version):
        if target.path.rpartition("/")[2].removesuffix(SUFFIX) not in omitted:
            yield target
    for delta in session.differences(channel, offer.version):
        if delta.variant.architecture.name not in channel_filter.without_architectures:
            yield delta.target


def _has_architecture(offers: Sequence[Offer], channel_filter: Filter) -> bool:
    return any(
        name in channel_filter.architectures
        for offer in offers
        for name in offer.architecture_names
    )


def _supplements(session: Session, channel: str, offers: Sequence[Offer]) -> Iterator[Target]:
    """Yield the files about the exported releases, and the lists that older machines read.

    The lists of vulnerabilities are yielded for every release, because a machine may still run one
    that is left out. A file that names no version is yielded too.
    """
    versions = {None, *(str(offer.version) for offer in offers)}
    for kind in SUPPLEMENTS:
        for target in session.supplement(channel, kind).values():
            if kind == VULNERABILITIES or custom_fields(target.custom).get("version") in versions:
                yield target


def _find(session: Session, path: str) -> Target:
    target = session.find(path)
    if target is None:
        raise ExportError(f"{path} is not listed in the trusted metadata")
    return target
