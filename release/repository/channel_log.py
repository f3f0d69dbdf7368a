"""The history of a channel: its releases with their notes, read from verified metadata."""

import datetime
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from release.errors import ReleaseError
from release.manifest import Kind, Manifest, parse_manifest
from release.repository.channel_notes import recorded_notes
from release.repository.retention import pruned_names
from release.rules.fields import read_channel, read_outages
from release.rules.model import PublishedState
from services.lib.release.version import Version
from services.lib.trust import Channel, Offer, Session, Target
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import release_role, target_path


@dataclass(frozen=True, slots=True)
class Entry:
    """A release in a channel.

    Attributes:
        since: the time at which the release entered the channel.
        notes: what the release changes for this channel's machines, in Markdown without a heading.
            Older tools wrote no notes for a channel. For a release that they published, this is
            the release's own file of notes, which is the same in every channel.
        skipped_notes: the notes of the withdrawn releases just before this one. If 401.0.0 was
            withdrawn, a machine that goes from 400.0.0 to 402.0.0 also needs the notes of 401.0.0.
    """

    channel: str
    since: datetime.datetime
    manifest: Manifest
    notes: str
    skipped_notes: str = ""

    @property
    def version(self) -> Version:
        """The version of the release."""
        return self.manifest.version

    @property
    def title(self) -> str:
        """The brand's name and the version."""
        return f"{self.manifest.fields.get('name', 'Release')} {self.version}"


def entries(session: Session, channel: str) -> Iterator[Entry]:
    """Yield the releases of a channel, newest first. Raises TrustError, ReleaseError."""
    return (_entry(session, channel, offer) for offer in session.channel(channel).offers)


def read_published(
    session: Session, now: datetime.datetime, names: Sequence[str] | None = None
) -> PublishedState:
    """Return the channels in `names` with their rules, or all channels if `names` is None.

    A named channel that the repository lacks is returned without releases. Raises TrustError.
    """
    present = session.channel_names()
    channels = {
        name: read_channel(
            session.channel(name) if name in present else Channel(name, now), session.role
        )
        for name in (present if names is None else names)
    }
    return PublishedState(channels, read_outages(session.snapshot, session.timestamp, now))


def artifact(session: Session, entry: Entry, kind: str) -> Target:
    """Return the target of a release's artifact. Raises TrustError, ReleaseError."""
    return listed_target(session, entry.channel, entry.version, entry.manifest.by_kind(kind).name)


def is_pruned(session: Session, entry: Entry, kind: str) -> bool:
    """Return whether retention has removed an artifact of a release."""
    names = pruned_names(session.role(release_role(entry.channel, entry.version)))
    return entry.manifest.by_kind(kind).name in names


def _entry(session: Session, channel: str, offer: Offer) -> Entry:
    target = listed_target(session, channel, offer.version, MANIFEST)
    manifest = parse_manifest(session.read(target), target.path)
    if recorded := recorded_notes(session.role(release_role(channel, offer.version))):
        own, *skipped = (notes.markdown() for notes in recorded)
        return Entry(channel, offer.since, manifest, own, "\n\n".join(skipped))
    # Older tools published this release, so fall back to its own file of notes.
    notes = ""
    if any(file.kind == Kind.NOTES for file in manifest.artifacts):
        target = listed_target(session, channel, offer.version, manifest.by_kind(Kind.NOTES).name)
        notes = session.read(target).decode("utf-8", "replace")
    if notes.startswith("# "):
        notes = notes.partition("\n")[2]
    return Entry(channel, offer.since, manifest, notes.strip())


def listed_target(session: Session, channel: str, version: Version, name: str) -> Target:
    """Return the target of a file of a release. Raises TrustError, ReleaseError."""
    path = target_path(channel, version, name)
    target = session.find(path)
    if target is None and name in pruned_names(session.role(release_role(channel, version))):
        raise ReleaseError(f"retention has removed {path}", "choose a newer release")
    if target is None:
        raise ReleaseError(
            f"the metadata does not list {path}", "check the repository", command="./strake verify"
        )
    return target
