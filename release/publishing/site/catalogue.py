"""Read the releases of each channel from the manifests in a repository, for the web pages."""

import functools
import hashlib
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from release.assurance.advisories import names
from release.errors import ReleaseError
from release.manifest import Artifact, Manifest, parse_manifest
from release.publishing import diff
from release.repository.channel_notes import ChannelNotes
from release.repository.documents import file_target, location
from release.rules.record import Record
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.trust import vulnerabilities
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import (
    ADVISORIES,
    VULNERABILITIES,
    Blob,
    Channel,
    Offer,
    target_path,
)
from services.lib.trust.vulnerabilities import Assessment


@dataclass(frozen=True, slots=True)
class Supplement:
    """A signed file beside the releases: its path below `targets/`, and its signed fields."""

    location: str
    fields: Mapping[str, object]


Supplements = Mapping[str, Supplement]
"""The supplements of all channels, by their target path."""


@dataclass(frozen=True, slots=True)
class Advisory:
    """What is published about the vulnerabilities of one flavor of a release.

    Attributes:
        assessment: the list of its vulnerabilities, or None if that file is damaged.
        documents: the format (OpenVEX or CSAF), the file name and the URL of each document.
    """

    flavor: str
    assessment: Assessment | None
    documents: tuple[tuple[str, str, str], ...]


@dataclass(frozen=True, slots=True)
class Entry:
    """A release in a channel.

    Attributes:
        offer: the channel's signed entry for the release.
        files: the release's artifacts. It is empty if the manifest is missing or corrupt.
        problems: a file name and a description for each problem found.
        deltas: the source version and the size of each delta that leads to this release.
        rebuilds: a sentence about independent rebuilds, or empty.
        qualification: what the release has passed, if anything is known.
        sources: the URL of the page with its source code, or empty.
        is_pruned: whether retention has removed some of its files. `files` does not list those.
        follows: the channel from which a machine updates after it was installed from this release's
            images, if that is not `channel`. Otherwise empty. For example, an image that was built
            for a long-term channel follows that channel, whichever page offers it.
        notes: what the release changes for the channel's machines. It is empty if older tools
            published the release.
    """

    channel: str
    offer: Offer
    files: tuple[Artifact, ...]
    problems: tuple[tuple[str, str], ...] = ()
    deltas: tuple[tuple[Version, int], ...] = ()
    rebuilds: str = ""
    qualification: Record | None = None
    advisories: tuple[Advisory, ...] = ()
    sources: str = ""
    is_pruned: bool = False
    follows: str = ""
    notes: tuple[ChannelNotes, ...] = ()

    @property
    def version(self) -> Version:
        """The release's version."""
        return self.offer.version

    def without(self, pruned: Collection[str]) -> Entry:
        """Return the entry without the files that retention has removed."""
        files = tuple(file for file in self.files if file.name not in pruned)
        problems = tuple((name, what) for name, what in self.problems if name not in pruned)
        return replace(self, files=files, problems=problems, is_pruned=bool(pruned))

    def problem(self, name: str) -> str:
        """Describe the problems of a file. Return an empty string if none are known."""
        return "; ".join(what for where, what in self.problems if where == name)

    def link(self, file: Artifact) -> str:
        """Return the URL of a file, relative to the repository root."""
        blob = Blob(file.name, file.sha256, file.size)
        return f"targets/{location(file_target(self.channel, self.version, blob))}"


def entries(targets: Path, channel: Channel, supplements: Supplements) -> Iterator[Entry]:
    """Yield a channel's releases, newest first, noting missing files and size mismatches."""
    for offer in channel.offers:
        try:
            manifest = _manifest(targets, channel.name, offer)
        except StrakeError, OSError:
            problem = (MANIFEST, "is missing or damaged")
            yield Entry(channel.name, offer, (), (problem,))
            continue
        entry = Entry(channel.name, offer, manifest.artifacts)
        followed = manifest.channel_followed(channel.name)
        sources = f"sources/{offer.version}/index.html"
        yield replace(
            entry,
            follows="" if followed == channel.name else followed,
            problems=tuple(_file_problems(targets.parent, entry)),
            advisories=tuple(_advisories(targets, entry, supplements)),
            sources=sources if (targets.parent / sources).is_file() else "",
        )


def feeds(supplements: Supplements) -> frozenset[str]:
    """Return the channels that have feeds of advisories."""
    channels = {path.partition("/")[0] for path in supplements}
    return frozenset(c for c in channels if target_path(c, ADVISORIES, names.ATOM) in supplements)


def _advisories(targets: Path, entry: Entry, supplements: Supplements) -> Iterator[Advisory]:
    """Yield an advisory for each flavor of a release that has a list of vulnerabilities.

    The advisory links to each OpenVEX or CSAF document of the channel whose signed fields name this
    version and this flavor.
    """
    for flavor in (files.variant.name for files in entry.offer.all_files):
        name = vulnerabilities.file_name(entry.version, flavor)
        listed = supplements.get(target_path(entry.channel, VULNERABILITIES, name))
        if listed is None:
            continue
        documents = _documents(entry, flavor, supplements)
        try:
            assessment = _assessment(targets / listed.location)
        except StrakeError, OSError:
            assessment = None
        yield Advisory(flavor, assessment, tuple(sorted(documents, reverse=True)))


def _documents(
    entry: Entry, flavor: str, supplements: Supplements
) -> Iterator[tuple[str, str, str]]:
    """Yield the format, the file name and the URL of each document about a release's flavor."""
    about = {"version": str(entry.version), "flavor": flavor}
    folder = target_path(entry.channel, ADVISORIES, "")
    for path, supplement in supplements.items():
        if path.startswith(folder) and about.items() <= supplement.fields.items():
            kind = "OpenVEX" if path.endswith(names.OPENVEX_SUFFIX) else "CSAF"
            yield kind, path.rpartition("/")[2], f"targets/{supplement.location}"


@functools.lru_cache(maxsize=128)
def _assessment(path: Path) -> Assessment:
    """Read a list of vulnerabilities, and check it against the digest that its name starts with.

    The IDs that do not apply (`cleared`) are dropped, because no page shows them.
    """
    data = path.read_bytes()
    if not path.name.startswith(hashlib.sha256(data).hexdigest()):
        raise ReleaseError(f"{path} does not match its signed digest")
    return replace(vulnerabilities.decode(data, path.name), cleared="")


def compare_releases(
    targets: Path, before: Entry, after: Entry, read: diff.SlotReader | None = None
) -> diff.ReleaseDiff | None:
    """Compare two releases. Return None if the metadata of either is missing or corrupt.

    `read` supplies file contents for line diffs of text files. If it fails, the diff shows only
    digests.
    """
    try:
        old, new = (_contents(targets, entry) for entry in (before, after))
    except StrakeError, OSError, ValueError, LookupError:
        return None
    sizes: Mapping[Version, int] = new.deltas
    update = None  # The size of the delta from `before` to `after`, if one is published.
    if before.version in sizes:
        update = diff.DownloadSize(sizes[before.version], published=True)
    found = diff.compare(old, new, update)
    try:
        return diff.with_line_diffs(found, old, new, read) if read else found
    except StrakeError, OSError:
        return found


def _contents(targets: Path, entry: Entry) -> diff.ReleaseContents:
    manifest = _manifest(targets, entry.channel, entry.offer)
    return diff.from_targets(manifest, targets, entry.channel, dict(entry.deltas))


def _manifest(targets: Path, channel: str, offer: Offer) -> Manifest:
    path = targets / location(file_target(channel, offer.version, offer.manifest))
    data = path.read_bytes()
    if hashlib.sha256(data).hexdigest() != offer.manifest.sha256:
        raise ReleaseError(f"{path} does not match its signed digest")
    return parse_manifest(data, target_path(channel, offer.version, MANIFEST))


def _file_problems(repository: Path, entry: Entry) -> Iterator[tuple[str, str]]:
    for file in entry.files:
        try:
            size = (repository / entry.link(file)).stat().st_size
        except OSError:
            yield file.name, "is missing"
            continue
        if size != file.size:
            yield file.name, f"has {size:,} bytes, but its signed size is {file.size:,}"
