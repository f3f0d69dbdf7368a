"""Write the static web pages into a repository. This runs after each change to the repository.

There is a front page, a page for each release in a channel, and one that compares each release with
the one before it.

Rendering hundreds of old releases after each change would be slow. An *archived* release is one
that is older than those that the front page shows. The file `.pages` keeps a digest of all that
goes into the page of each archived release. If the digest is unchanged and the page exists, the
page is *settled*: it is not rendered again.
"""

import datetime
import hashlib
import re
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain, pairwise
from pathlib import Path

from release.assurance.advisories import names
from release.assurance.qualification.published import in_directory
from release.publishing import diff
from release.publishing.frame import GENERATOR
from release.publishing.site import security_txt
from release.publishing.site.catalogue import (
    Entry,
    Supplement,
    Supplements,
    compare_releases,
    entries,
    feeds,
)
from release.publishing.site.page import (
    SignatureStatus,
    Site,
    changes_path,
    comparison,
    front_page,
    release,
    release_path,
)
from release.publishing.theme import Theme
from release.repository import supplements
from release.repository.channel_notes import recorded_notes
from release.repository.documents import location
from release.repository.retention import pruned_names
from release.repository.state import State
from release.repository.store import Store
from release.signing.keys import is_test_key
from services.lib.trust.layout import (
    ADVISORIES,
    MAX_RECENT_RELEASES,
    Channel,
    custom_fields,
    delta_flavor,
    labelled_keys,
    parse_delta,
    recommended_first,
    release_role,
    target_path,
)
from tools.formats.table import Format

FRONT = "index.html"
_RENDERED = ".pages"
"""Lists a digest of the inputs of each archived release's page, as it was last written."""
_FOLDERS = ("releases", "changes")
# The name of an OpenVEX or a CSAF document, such as acme-400.0.0-metal.openvex.json or
# acme-400_0_0-metal.json.
_DOCUMENT = re.compile(r".+-[0-9]+[._][0-2][._][0-9]+-[a-z]+(\.openvex)?\.json")


def write(
    store: Store,
    state: State,
    theme: Theme,
    formats: Mapping[str, Format],
    read: diff.SlotReader | None = None,
) -> None:
    """Write new and changed pages, and remove the pages of releases that no longer exist.

    A page that was not generated here, such as a custom front page, is left alone. Each comparison
    page is generated only once. `read` supplies file contents for its line diffs. The page of an
    archived release is written again only if its inputs have changed.

    Raises:
        OSError: a page cannot be written, for example because the disk is full.
    """
    channels = tuple(filter(None, map(state.channel, recommended_first(state.channel_names()))))
    listed = _supplements(state)
    input_digests = dict(_archived_inputs(state, channels, listed, (theme, formats)))
    record = store.directory / _RENDERED
    rendered_digests = set(
        record.read_text(errors="replace").split() if input_digests and record.is_file() else ()
    )
    settled = {
        path
        for path in input_digests
        if input_digests[path] in rendered_digests and (store.directory / path).exists()
    }
    releases = {
        channel.name: tuple(_entries(store, state, channel, listed, settled))
        for channel in channels
    }
    pages, comparison_paths = _comparisons(store, theme, releases, read)
    status = _signature_status(state)
    site = Site(
        theme, formats, channels, releases, status, compared=comparison_paths, feeds=feeds(listed)
    )
    _link_advisories(store, state, listed)
    # The timestamp's expiry stands in for the present, so the result depends only on `state`.
    _write_security_txt(store, site, state.timestamp.signed.expires)
    for entry in chain.from_iterable(releases.values()):
        path = release_path(entry.channel, entry.version)
        if path not in settled:
            pages[path] = release(site, entry)
        if entry.problems:
            input_digests.pop(path, None)  # A page that shows a problem never becomes settled.
    pages[FRONT] = _front_page(store, site)
    for path, text in pages.items():
        _write_page(store, store.directory / path, text)
    still_needed = pages.keys() | comparison_paths | settled
    for file in _generated_pages(store.directory, without=still_needed):
        file.unlink()
    if set(input_digests.values()) != rendered_digests:
        store.replace(record, "\n".join(input_digests.values()).encode())


def _comparisons(
    store: Store,
    theme: Theme,
    releases: Mapping[str, tuple[Entry, ...]],
    read: diff.SlotReader | None,
) -> tuple[dict[str, str], frozenset[str]]:
    """Render the missing comparison pages. Return them by path, and the paths of all such pages."""
    pairs = dict(_pairs(releases))
    existing_comparisons = {path for path in pairs if (store.directory / path).exists()}
    pages = {}
    for path, (before, after) in pairs.items():
        # A missing comparison page is generated only for a channel's newest releases.
        is_missing = path not in existing_comparisons
        if is_missing and after in releases[after.channel][:MAX_RECENT_RELEASES]:
            changes = compare_releases(store.targets, before, after, read)
            if changes is not None:
                pages[path] = comparison(theme, before, after, changes)
    return pages, frozenset(existing_comparisons | pages.keys())


def _front_page(store: Store, site: Site) -> str:
    """Render the front page, with what the newest release has changed since the one before it."""
    newest = site.newest
    old = site.before(newest) if newest else None
    changes = compare_releases(store.targets, old, newest) if old and newest else None
    return front_page(site, changes)


def _archived_inputs(
    state: State, channels: Sequence[Channel], listed: Supplements, style: object
) -> Iterator[tuple[str, str]]:
    """Yield the path of each archived release's page, and a digest of all that the page shows.

    `style` is whatever affects every page, such as the theme. A channel's oldest release has no
    predecessor, and is left out, so its page is always rendered.
    """
    supplements_by_version: dict[object, list[str]] = {}
    for supplement in listed.values():
        version = supplement.fields.get("version")
        supplements_by_version.setdefault(version, []).append(supplement.location)
    style_digest = hashlib.sha256(repr(style).encode()).hexdigest()
    for channel in channels:
        # Offers are newest first. Other pages may need the first ones in full, so those are not
        # archived: any paused releases at the top, then the recent ones, and then one more, with
        # which the last recent one is compared. With 2 paused and 12 recent, that skips 15.
        paused_count = next((n for n, offer in enumerate(channel.offers) if offer.rollout), 0)
        archived = channel.offers[paused_count + MAX_RECENT_RELEASES + 1 :]
        for offer, previous in pairwise(archived):
            role = state.roles[release_role(channel.name, offer.version)].signed
            parts = (
                style_digest,
                channel.name,
                offer,
                previous.version,
                role.version,
                sorted(supplements_by_version.get(str(offer.version), ())),
            )
            yield (
                release_path(channel.name, offer.version),
                hashlib.sha256(repr(parts).encode()).hexdigest()[:16],
            )


def _supplements(state: State) -> Supplements:
    return {
        file.path: Supplement(location(file), custom_fields(file.custom))
        for channel in state.channel_names()
        for kind in state.supplements(channel)
        for file in supplements.listed(state, channel, kind).values()
    }


def _link_advisories(store: Store, state: State, listed: Supplements) -> None:
    """Give each advisory a URL without its digest, for feed readers and scripts.

    For example, targets/stable/advisories/DIGEST.feed.atom also becomes
    advisories/stable/feed.atom. The copies of documents that are no longer published are removed.
    """
    for channel in state.channel_names():
        wanted = _advisory_copies(store, channel, listed)
        for copy, signed in wanted.items():
            if (store.targets / signed).is_file():
                store.mirror(store.targets / signed, copy)
        for file in (store.directory / names.fixed_path(channel, "")).glob("*.json"):
            if file not in wanted and _DOCUMENT.fullmatch(file.name):
                file.unlink()


def _advisory_copies(store: Store, channel: str, listed: Supplements) -> dict[Path, str]:
    """Map the path of each advisory's copy to the location of the signed file."""
    prefix = target_path(channel, ADVISORIES, "")
    wanted = {}
    for path, supplement in listed.items():
        if path.startswith(prefix):
            copy = store.directory / names.fixed_path(channel, path.removeprefix(prefix))
            wanted[copy] = supplement.location
    return wanted


def _write_security_txt(store: Store, site: Site, now: datetime.datetime) -> None:
    """Write or remove security.txt (RFC 9116), unless the owner has put their own there.

    The file is removed if the brand has no security contact. It expires about half a year after
    `now`.
    """
    path = store.directory / security_txt.PATH
    theme = site.theme
    known = path.read_bytes() if path.exists() else None
    if known is not None and not known.startswith(security_txt.MARK.encode()):
        return
    if not theme.security.contact:
        path.unlink(missing_ok=True)
        return
    csaf = [
        names.fixed_url(theme.servers[channel], channel, names.CSAF_PROVIDER)
        for channel in (listing.name for listing in site.channels)
        if channel in site.feeds and channel in theme.servers
    ]
    data = security_txt.render(theme.security, now, csaf, theme.lines).encode()
    if data != known:
        store.replace(path, data)


def _entries(
    store: Store, state: State, channel: Channel, listed: Supplements, settled: Container[str]
) -> Iterator[Entry]:
    """Yield a channel's releases, newest first, with all that their pages show.

    The sizes of deltas are those of the release's first flavor.
    """
    name = channel.name
    for offer in channel.offers:
        if release_path(name, offer.version) in settled:
            # Its page is not rendered, and other pages only link to it, so read no manifest.
            yield Entry(name, offer, files=())
            continue
        (entry,) = entries(store.targets, replace(channel, offers=(offer,)), listed)
        role = state.roles[release_role(name, entry.version)].signed
        flavor = offer.all_flavors[0].flavor
        deltas = tuple(
            # `origin` is the version and the root hash from which the delta starts.
            (origin[0], file.length)
            for path, file in role.targets.items()
            if delta_flavor(path) == flavor and (origin := parse_delta(path, file.custom))
        )
        record = in_directory(store, state, name, entry.offer)
        entry = entry.without(pruned_names(role))
        yield replace(entry, deltas=deltas, qualification=record, notes=recorded_notes(role))


def _pairs(releases: Mapping[str, tuple[Entry, ...]]) -> Iterator[tuple[str, tuple[Entry, Entry]]]:
    """Yield the comparison page's path and the two releases for each consecutive pair."""
    for name, newest_first in releases.items():
        for after, before in pairwise(newest_first):
            yield changes_path(name, before.version, after.version), (before, after)


def _signature_status(state: State) -> SignatureStatus:
    keys = labelled_keys(state.targets.signed).values()
    if any(is_test_key(key) for key in keys):
        return SignatureStatus("For testing only: signed with test keys, which are public.", "bad")
    expires = state.timestamp.signed.expires.replace(tzinfo=datetime.UTC)
    return SignatureStatus(
        f"Signed. The signature is due for renewal by {expires.day} {expires:%B, %H:%M} UTC.",
        links_to_check=True,
    )


def _write_page(store: Store, path: Path, text: str) -> None:
    """Write a page, unless it is unchanged, or the existing file was not generated by us."""
    data = text.encode()
    if path.exists():
        known = path.read_bytes()
        if known == data or GENERATOR.encode() not in known:
            return
    store.replace(path, data)


def _generated_pages(directory: Path, without: Container[str]) -> Iterator[Path]:
    """Yield the release and comparison pages that we generated, except for those in `without`."""
    for folder in _FOLDERS:
        for path in sorted((directory / folder).glob("*/*.html")):
            name = f"{folder}/{path.parent.name}/{path.name}"
            if name not in without and GENERATOR.encode() in path.read_bytes():
                yield path
