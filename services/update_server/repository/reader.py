"""Read the signed releases of a repository, as a machine would.

`read` verifies the TUF metadata, and turns each release into a `Package` with one `Offer` for each
channel. It also finds out which files can be downloaded, because a mirror may have the metadata
before the files, and an export may have only some variants.

In a directory, the files of all releases are looked for at every reading. At a URL, each look costs
a request, so it depends on the release's position in its channel:

- The 2 newest releases are looked for at every reading.
- The rest of the 10 newest, and the update barriers, are looked for until they are complete, and
  again after each change of the repository.
- Older releases are never looked for. Their files are assumed to be there.
"""

from __future__ import annotations

import base64
import contextlib
import datetime
import hashlib
import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from tuf.api.exceptions import DownloadError

from services.lib import trust
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import release_role, target_path
from services.update_server.errors import InvalidError
from services.update_server.model import OS_APP_ID, Offer, Package, SlotFile, version_key
from services.update_server.model.advisories import Advisories
from services.update_server.repository import advisories
from services.update_server.repository.location import Location, has_file

_HASHED_RELEASES = 3
_NEWEST = 10
"""The releases of a channel whose notes are read, and whose files are looked for at a URL."""
_WATCHED = 2
"""The releases of a channel whose files are looked for at a URL again at every reading."""
# Our own fields in the TUF role that a channel signs for one release.
_PRUNED = "x-strake-pruned"
_CHANNEL_NOTES = "x-strake-notes"
_MAX_NOTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class Contents:
    """What a repository offers.

    Attributes:
        root_digest: the hash of the trusted TUF root, which identifies the repository.
        snapshot: the version of the repository's TUF snapshot, which grows with each change.
        left_out: a sentence for each channel that machines would reject.
        served: the releases whose files are there. A complete one is listed as ("stable",
            "401.0.0"). If only some variants are there, each has an entry such as ("stable",
            "401.0.0", "metal") instead.
        missing: the pairs of a channel and a version of which no variant can be downloaded.
    """

    root_digest: str
    snapshot: int
    channels: tuple[str, ...]
    packages: dict[str, Package]
    left_out: list[str]
    served: frozenset[tuple[str, ...]]
    missing: frozenset[tuple[str, str]]
    advisories: Advisories


def read(
    location: Location,
    root_file: Path | None,
    cache: Path,
    now: float,
    previous: Contents | None = None,
) -> Contents:
    """Verify a repository, starting from `root_file` or else from its own first root.

    What the `previous` reading has found out about unchanged releases is not downloaded again.

    Raises:
        StrakeError: it cannot be read or verified.
    """
    location.require_current()
    source = location.source()
    root = root_file.read_bytes() if root_file else _first_root(source, location)
    digest = hashlib.sha256(root).hexdigest()
    moment = datetime.datetime.fromtimestamp(now, datetime.UTC)
    with trust.session(cache / digest[:16], root, source, moment) as session:
        channels, left_out = _usable_channels(session, source)
        packages = _packages(session, channels)
        served: set[tuple[str, ...]] = set()
        missing: set[tuple[str, str]] = set()
        unchanged = previous is not None and previous.snapshot == session.snapshot.version
        # At a URL, the files that were there before are trusted until the repository changes.
        known_served = previous.served if previous and unchanged and not location.directory else ()
        for name, offer, rank, is_barrier in _ranked_offers(channels):
            version = str(offer.version)
            key = (name, version)
            package = packages[version]
            if package.offers[name].pruned:
                continue
            is_looked_for = location.directory or rank < _NEWEST or is_barrier
            is_known_complete = rank >= _WATCHED and key in known_served
            signed_variants = {files.variant.name for files in offer.all_files}
            present_variants = signed_variants
            if is_looked_for and not is_known_complete:
                present_variants = _present(source, name, offer)
            if present_variants == signed_variants:
                served.add(key)
            else:
                served.update((*key, variant) for variant in present_variants)
            if not present_variants:
                missing.add(key)
            elif rank < _NEWEST and not package.release_notes:
                old = _served_package(previous, name, version)
                notes = _notes(session, name, package, old, unchanged=unchanged)
                packages[version] = replace(package, release_notes=notes)
        names = tuple(channel.name for channel in channels)
        snapshot = session.snapshot.version
        vulnerability_lists = advisories.read(
            session, names, previous.advisories if previous else Advisories()
        )
    location.changed()
    return Contents(
        digest,
        snapshot,
        names,
        packages,
        left_out,
        frozenset(served),
        frozenset(missing),
        vulnerability_lists,
    )


def _ranked_offers(channels: list[trust.Channel]) -> Iterator[tuple[str, trust.Offer, int, bool]]:
    """Yield each offer with its channel's name, its rank, and whether it is an update barrier.

    The rank is 0 for a channel's newest release.
    """
    for channel in channels:
        offers = sorted(channel.offers, key=lambda offer: offer.version, reverse=True)
        barriers = {offer.barrier for offer in offers}
        for rank, offer in enumerate(offers):
            yield channel.name, offer, rank, offer.version in barriers


def _served_package(contents: Contents | None, channel: str, version: str) -> Package | None:
    """Return a release from a reading, if that found all its files in the channel."""
    if contents and (channel, version) in contents.served:
        return contents.packages[version]
    return None


def _usable_channels(
    session: trust.Session, source: trust.Source
) -> tuple[list[trust.Channel], list[str]]:
    """Return the verified channels, and a sentence for each one that machines would reject."""
    channels = []
    left_out = []
    for name in filter(source.has_channel, session.channel_names()):
        try:
            channels.append(session.channel(name))
        except (trust.TestKeyError, trust.ExpiredError) as error:
            left_out.append(f"channel {name} is left out: {error.message}")
    return channels, left_out


def completed(location: Location, contents: Contents, known: Mapping[str, Package]) -> Contents:
    """Return a reading with the notes and SHA-1 hashes that `read` leaves out.

    `known` has the packages in the database. `read` reads only the notes of the newest releases, so
    the others keep their stored notes.

    Other Omaha clients verify a file's SHA-1, which TUF does not list. If the repository is a
    directory, that hash is computed for each channel's three newest releases. A stored hash is
    kept.
    """
    packages = dict(contents.packages)
    newest: set[str] = set()
    for channel in contents.channels if location.directory else ():
        listed = [version for version, package in packages.items() if channel in package.offers]
        newest.update(sorted(listed, key=version_key)[-_HASHED_RELEASES:])
    for version, package in contents.packages.items():
        old = known.get(version)
        sha1 = ""
        notes = package.release_notes
        if old and old.sha256 == package.sha256:
            sha1 = old.sha1
            notes = notes or old.release_notes
        if not sha1 and version in newest and package.name:
            sha1 = _sha1(location.source(), package)
        packages[version] = replace(package, sha1=sha1, release_notes=notes)
    return replace(contents, packages=packages)


def _sha1(source: trust.Source, package: Package) -> str:
    """Return the SHA-1 of a package's file in base64, or "" if the file is not all there yet."""
    digest = hashlib.new("sha1")
    size = 0
    # A mirror may get the file later than the metadata.
    with contextlib.suppress(DownloadError, trust.TrustError):
        for chunk in source.fetcher.fetch(source.base + package.url + package.name):
            digest.update(chunk)
            size += len(chunk)
    return base64.b64encode(digest.digest()).decode() if size == package.size else ""


def _present(source: trust.Source, channel: str, offer: trust.Offer) -> set[str]:
    """Return the variants that can be downloaded. An export may have only some."""

    def has(blob: trust.Blob) -> bool:
        return has_file(source, f"targets/{channel}/{offer.version}/{blob.sha256}.{blob.name}")

    if not has(offer.manifest):
        return set()
    return {files.variant.name for files in offer.all_files if has(files.slot) and has(files.uki)}


def _is_pruned(session: trust.Session, channel: str, offer: trust.Offer) -> bool:
    """Return whether retention has removed a release's images, which also pauses the release."""
    if offer.rollout:  # The signed percentage, which is 0 for a pruned release.
        return False
    with contextlib.suppress(trust.TrustError):  # An export may lack the role, and then the files.
        role = session.role(release_role(channel, offer.version))
        return bool(role and role.unrecognized_fields.get(_PRUNED))
    return False


def _notes(
    session: trust.Session, channel: str, package: Package, old: Package | None, *, unchanged: bool
) -> str:
    """Return the notes of a release.

    Each channel signs its own notes, with what the release changes for that channel's machines.
    These are joined under headings such as "In stable". If no channel has any, the release's notes
    file is used.

    `old` is the release at the previous reading, or None. Its notes are reused if the repository is
    `unchanged`. Otherwise the channels' notes are read again, because a promotion adds notes.
    """
    if old and unchanged:
        return old.release_notes
    texts = {
        name: text
        for name, offer in package.offers.items()
        if not offer.withdrawn and (text := _channel_notes(session, name, package.version))
    }
    if not texts:
        return old.release_notes if old else _own_notes(session, channel, package.version)
    max_length = _MAX_NOTES // len(texts)
    parts = (f"# In {name}\n\n{text}\n\n"[:max_length] for name, text in texts.items())
    return "\n\n".join(part.rstrip() for part in parts).replace("\0", "")[:_MAX_NOTES]


def _channel_notes(session: trust.Session, channel: str, version: str) -> str:
    """Return the notes that a channel has signed for a release. Older tools wrote none."""
    with contextlib.suppress(trust.TrustError, LookupError, TypeError):
        if role := session.role(release_role(channel, version)):
            return "\n\n".join(map(_as_text, role.unrecognized_fields.get(_CHANNEL_NOTES, ())))
    return ""


def _as_text(notes: Mapping[str, Any]) -> str:
    """Return one entry of a channel's notes: the vendor's text, and then the lists of changes."""
    scope = "The first release in this channel."
    if notes["since"]:
        scope = f"Changes from {notes['since']} to {notes['version']}."
    sections = (
        "\n".join([f"## {section['title']}", "", *(f"- {line}" for line in section["lines"])])
        for section in notes["sections"]
    )
    return "\n\n".join(filter(None, (notes["text"], scope, *sections)))


def _own_notes(session: trust.Session, channel: str, version: str) -> str:
    """Return a release's notes file, or "" if it has none or the repository leaves them out."""

    def text(name: str) -> str:
        target = session.find(target_path(channel, version, name))
        return session.read(target).decode("utf-8", "replace") if target else ""

    with contextlib.suppress(trust.TrustError, ValueError, LookupError, TypeError):
        for artifact in json.loads(text(MANIFEST))["artifacts"]:
            if artifact["kind"] == "notes":
                return text(artifact["name"]).replace("\0", "")[:_MAX_NOTES]
    return ""


def _first_root(source: trust.Source, location: Location) -> bytes:
    try:
        return source.fetcher.download_bytes(
            f"{source.metadata}1.root.json", trust.LIMITS.root_max_length
        )
    except DownloadError as error:
        raise InvalidError(
            f"{location} is not a release repository: {error}",
            "name the directory or URL that contains metadata/ and targets/, or an OCI export",
        ) from error


def _packages(session: trust.Session, channels: list[trust.Channel]) -> dict[str, Package]:
    """Return a package for each version. One that is withdrawn everywhere has no file."""
    packages: dict[str, Package] = {}
    offers: dict[str, dict[str, Offer]] = {}
    for channel in channels:
        for withdrawal in channel.withdrawn:
            version = str(withdrawal.version)
            offers.setdefault(version, {})[channel.name] = Offer(
                percent=0, withdrawn=withdrawal.why
            )
        for offer in channel.offers:
            version = str(offer.version)
            floor = str(offer.barrier) if offer.barrier else None
            others = {
                files.architecture.name: _slot_file(files.slot) for files in offer.architectures
            }
            flavors = {files.flavor: _slot_file(files.slot) for files in offer.flavors}
            pruned = _is_pruned(session, channel.name, offer)
            cohort = str(offer.cohort or "")
            signed = Offer(
                percent=offer.rollout,
                floor=floor,
                architectures=others,
                flavors=flavors,
                pruned=pruned,
                cohort=cohort,
            )
            offers.setdefault(version, {})[channel.name] = signed
            packages.setdefault(version, _package(channel.name, offer))
    return {
        version: replace(packages.get(version) or Package(OS_APP_ID, version), offers=by_channel)
        for version, by_channel in offers.items()
    }


def _slot_file(slot: trust.Blob) -> SlotFile:
    digest = base64.b64encode(bytes.fromhex(slot.sha256)).decode()
    return SlotFile(f"{slot.sha256}.{slot.name}", slot.size, digest)


def _package(channel: str, offer: trust.Offer) -> Package:
    """Return a release as Omaha describes it: by the root slot image of its default variant."""
    file = _slot_file(offer.slot)
    return Package(
        OS_APP_ID,
        str(offer.version),
        url=f"targets/{channel}/{offer.version}/",
        name=file.name,
        size=file.size,
        sha256=file.sha256,
        created_at=offer.since.timestamp(),
    )
