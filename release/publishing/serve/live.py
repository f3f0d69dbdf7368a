"""Render a repository's web pages on each request, including the verification results.

A `Verification` is the state of the check that runs in the background. Its `report` is None until
the check has finished. Until then, the pages list the releases without results. An `Entry` is a
release in a channel, and a `Supplement` is a signed file beside the releases, such as an advisory.
"""

import functools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from release.assurance.rebuilds.tally import Tally
from release.assurance.verify import ReleaseReport, Report
from release.publishing import diff
from release.publishing.serve.watch import Verification
from release.publishing.site import page
from release.publishing.site.catalogue import (
    Entry,
    Supplement,
    Supplements,
    compare_releases,
    entries,
    feeds,
)
from release.publishing.site.page import SignatureStatus, Site, changes_path, release_path
from release.publishing.theme import Theme
from services.lib.text.plural import counted
from services.lib.trust.layout import Channel, custom_fields, recommended_first
from tools.formats.table import Format

_compare = functools.lru_cache(maxsize=32)(compare_releases)


@dataclass(frozen=True, slots=True)
class PageSettings:
    """Settings for rendering pages.

    Attributes:
        formats: the image formats, by name.
        read: reads files from a release's root file system, so that a comparison can show line
            diffs. Without it, a comparison shows only digests.
    """

    theme: Theme
    formats: Mapping[str, Format] = field(default_factory=dict)
    read: diff.SlotReader | None = None


def is_page(path: str) -> bool:
    """Return whether a URL path is a generated page. Static files at such a path are ignored."""
    return path in ("/", "/index.html") or path.startswith(("/releases/", "/changes/"))


def render_page(
    directory: Path, verification: Verification, settings: PageSettings, url: str, path: str
) -> str | None:
    """Render the page at a URL path. Return None if it does not exist or cannot be built."""
    site = _site(directory, verification, settings, url)
    targets = directory / "targets"
    if path in ("/", "/index.html"):
        newest = site.newest
        old = site.before(newest) if newest else None
        changes = _compare(targets, old, newest, settings.read) if old and newest else None
        return page.front_page(site, changes, reloads=verification.running)
    for entry in (entry for releases in site.entries.values() for entry in releases):
        if path == f"/{release_path(entry.channel, entry.version)}":
            return page.release(site, entry)
    pair = _compared_pair(site, path)
    if pair is None:
        return None
    before, after = pair
    found = _compare(targets, before, after, settings.read)
    return page.comparison(settings.theme, before, after, found) if found else None


def _compared_pair(site: Site, path: str) -> tuple[Entry, Entry] | None:
    """Return the pair of releases that a URL path compares. They need not be consecutive."""
    for releases in site.entries.values():
        for after in releases:
            for before in releases:
                if path == f"/{changes_path(after.channel, before.version, after.version)}":
                    return before, after
    return None


def _site(directory: Path, verification: Verification, settings: PageSettings, url: str) -> Site:
    """Collect all that the pages show, with the results of the verification if it has any."""
    report = verification.report
    channels = report.channels if report else verification.channels
    by_name = {channel.name: channel for channel in channels}
    ordered = tuple(by_name[name] for name in recommended_first(by_name))
    listed = {
        supplement.path: Supplement(supplement.location, custom_fields(supplement.custom))
        for supplement in (report.supplements if report else ())
    }
    releases = {
        channel.name: tuple(_entries(directory, channel, report, listed)) for channel in ordered
    }
    site = Site(
        settings.theme, settings.formats, ordered, releases, _signature_status(verification), url
    )
    intact = (
        entry
        for channel_entries in releases.values()
        for entry in channel_entries
        if not entry.problems
    )
    return replace(site, compared=frozenset(_compared(site, intact)), feeds=feeds(listed))


def _compared(site: Site, intact: Iterator[Entry]) -> Iterator[str]:
    """Yield the path of the page that compares each intact release with an intact predecessor."""
    for entry in intact:
        old = site.before(entry)
        if old and not old.problems:
            yield changes_path(entry.channel, old.version, entry.version)


def _entries(
    directory: Path, channel: Channel, report: Report | None, listed: Supplements
) -> Iterator[Entry]:
    """Yield a channel's releases, with the verification's results for those that it has checked."""
    found = {
        release.version: release
        for release in (report.releases if report else ())
        if release.channel == channel.name
    }
    for entry in entries(directory / "targets", channel, listed):
        yield _with_report(entry, found[entry.version]) if entry.version in found else entry


def _with_report(entry: Entry, release: ReleaseReport) -> Entry:
    problems = tuple(
        (problem.path.rpartition("/")[2], problem.message) for problem in release.problems
    )
    return replace(
        entry,
        problems=problems,
        deltas=release.deltas,
        rebuilds=_rebuilds(release, release.rebuilds),
        qualification=release.qualification,
        notes=release.notes,
    )


def _rebuilds(release: ReleaseReport, found: Tally) -> str:
    """Return the sentence about a release's independent rebuilds, or "" if there are none."""
    if not (found.signers or found.mismatched or found.untrusted):
        return ""
    least = min((found.count(file.name) for file in release.files), default=0)
    if least:
        sentence = f"Every file was reproduced by {counted(least, 'known rebuilder')}"
    else:
        sentence = "Not every file was reproduced by a known rebuilder"
    if found.mismatched:
        sentence += f"; a rebuilder got different digests for {len(found.mismatched)} of them"
    if found.untrusted:
        sentence += f"; attestations signed by unknown keys: {found.untrusted}"
    return f"{sentence}."


def _signature_status(verification: Verification) -> SignatureStatus:
    """Return the banner that says whether the repository is verified.

    A status has a text, then its style ("good" or "bad"), and then the problems to list.
    """
    report = verification.report
    if verification.error:
        return SignatureStatus(f"Verification failed: {verification.error}", "bad")
    if report is None:
        total = verification.total
        percent = 100 * verification.done // total if total else 0
        return SignatureStatus(
            f"Verification is in progress: {percent} % read. The files are not verified yet."
        )
    problems = tuple(f"{problem.path} {problem.message}" for problem in report.problems)
    test_keys_note = "signed with test keys, which are public"
    if problems:
        count = counted(len(problems), "problem")
        text = f"{count}; {test_keys_note}" if report.test_keys else count
        return SignatureStatus(text, "bad", problems)
    if report.test_keys:
        return SignatureStatus(
            f"For testing only: the repository is intact, but is {test_keys_note}.", "bad"
        )
    until = f"{report.expires.day} {report.expires:%B, %H:%M} UTC"
    # The verification may have checked only the newest release of each channel.
    is_whole = len(report.releases) == sum(len(channel.offers) for channel in report.channels)
    files = "all files" if is_whole else "the files of each channel's newest release"
    return SignatureStatus(
        f"Verified: {files} match their signatures. Valid until {until}.", "good"
    )
