"""Render the front page, the release pages and the comparison pages."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from release.contents.artifacts import DEFAULT_BRAND
from release.manifest import Artifact, with_plain_kinds
from release.publishing import diff
from release.publishing.frame import render
from release.publishing.site import security
from release.publishing.site.catalogue import Entry
from release.publishing.site.platforms import PLATFORMS, Download, downloads
from release.publishing.theme import Theme
from services.lib.release import variants
from services.lib.release.version import Version
from services.lib.trust.layout import Channel
from tools.formats.table import Format

_TEMPLATES = Path(__file__).with_name("templates")
_TO_ROOT = "../../"
"""The path from the page of a release or a comparison to the repository's root."""


@dataclass(frozen=True, slots=True)
class SignatureStatus:
    """The signature status shown on the front page. `tone` is "good", "bad" or empty."""

    text: str
    tone: str = ""
    problems: tuple[str, ...] = ()
    links_to_check: bool = False
    """Whether a link to the instructions for verifying follows the text."""


@dataclass(frozen=True, slots=True)
class Site:
    """The data from which the pages are rendered.

    `channels` is ordered from most to least recommended. `url` is the repository's URL, if known.
    """

    theme: Theme
    formats: Mapping[str, Format]
    channels: tuple[Channel, ...]
    entries: Mapping[str, tuple[Entry, ...]]
    status: SignatureStatus
    url: str = ""
    compared: frozenset[str] = field(default_factory=frozenset)
    """The paths of the comparison pages that exist."""
    feeds: frozenset[str] = frozenset()
    """The channels that have feeds of advisories."""

    @property
    def newest(self) -> Entry | None:
        """The recommended release: the newest with a rollout above 0, in the first such channel."""
        releases = (
            entry for channel in self.channels for entry in self.entries.get(channel.name, ())
        )
        return next((entry for entry in releases if entry.offer.rollout), None)

    def before(self, entry: Entry) -> Entry | None:
        """Return the release that precedes `entry` in its channel, if any."""
        releases = self.entries[entry.channel]
        return next((other for other in releases if other.version < entry.version), None)


def release_path(channel: str, version: Version) -> str:
    """Return the path of a release's page, relative to the repository root."""
    return f"releases/{channel}/{version}.html"


def changes_path(channel: str, before: Version, after: Version) -> str:
    """Return the path of the page that compares two releases."""
    return f"changes/{channel}/{before}..{after}.html"


def front_page(
    site: Site, changes: diff.ReleaseDiff | None = None, *, reloads: bool = False
) -> str:
    """Render the front page. `changes` is the diff from the previous to the newest release.

    With `reloads`, the browser requests the page again every two seconds.
    """
    newest = site.newest
    return render(
        _TEMPLATES / "front.html",
        site=site,
        theme=site.theme,
        to_root="",
        security=security,
        changes=changes,
        reloads=reloads,
        is_default_brand=site.theme.brand == DEFAULT_BRAND,
        release_path=release_path,
        render_summary=diff.render_summary,
        **(_release_values(site, newest) if newest else {}),
    )


def release(site: Site, entry: Entry) -> str:
    """Render the page of a release, which lists all of its files."""
    return render(
        _TEMPLATES / "release.html",
        site=site,
        theme=site.theme,
        to_root=_TO_ROOT,
        security=security,
        **_release_values(site, entry),
    )


def comparison(theme: Theme, before: Entry, after: Entry, found: diff.ReleaseDiff) -> str:
    """Render the diff of two releases, with their dates and a link to the newer one's notes."""
    dates = render(
        _TEMPLATES / "comparison_dates.html", previous=before, entry=after, to_root=_TO_ROOT
    )
    return diff.render_page(found, theme, f"{_TO_ROOT}index.html", dates)


def not_found_page(theme: Theme) -> str:
    """Render the 404 page."""
    return render(_TEMPLATES / "not_found.html", theme=theme)


def _release_values(site: Site, entry: Entry) -> dict[str, object]:
    """Return the values and functions with which the templates describe one release."""
    previous = site.before(entry)
    cards = {
        platform: offered
        for platform in PLATFORMS
        if (offered := tuple(downloads(platform, _files(entry), site.formats)))
    }
    changes_page = None
    if previous:
        changes_page = changes_path(entry.channel, previous.version, entry.version)
    return {
        "entry": entry,
        "previous": previous,
        "changes_page": changes_page,
        "cards": cards,
        "files_on_cards": {
            file.name for card in cards.values() for download in card for file in download.files
        },
        "first_download": _first_download(entry),
        "commands": _commands,
        "usage": _usage,
        "suffix": _suffix,
        "variant_named": variants.named,
    }


def _files(entry: Entry) -> tuple[Artifact, ...]:
    """Return a release's files, without the prefix of its first flavor in their kinds."""
    return with_plain_kinds(entry.files, entry.offer.all_flavors[0].flavor)


def _first_download(entry: Entry) -> Artifact | None:
    """Return the intact file that the page offers first."""
    kinds = [method.kind for platform in PLATFORMS for method in platform.methods]
    files = [file for file in _files(entry) if file.kind in kinds and not entry.problem(file.name)]
    return min(files, key=lambda file: kinds.index(file.kind)) if files else None


def _commands(entry: Entry, download: Download) -> str:
    """Return a download's commands, with file names in place of `FILE` and `DISK`."""
    main = download.files[0]
    # DISK is the raw disk image of the same architecture and flavor as the download.
    disk_kind = variants.of(variants.architecture_of_kind(main.kind)).kind("disk")
    if main.kind.startswith("metal-"):
        disk_kind = f"metal-{disk_kind}"
    disk = next((file.name for file in _files(entry) if file.kind == disk_kind), "DISK")
    return download.method.commands.replace("FILE", main.name).replace("DISK", disk)


def _usage(download: Download) -> str:
    """Return a format's usage text, with the file's name in place of `FILE` or `FILE.suffix`."""
    return re.sub(r"\bFILE\b(\.[a-z]+\b)?", lambda _: download.files[0].name, download.use)


def _suffix(entry: Entry, file: Artifact) -> str:
    """Return the part of a file name after the version, which identifies the file's format."""
    return file.name.rpartition(str(entry.version))[2].lstrip(".-") or file.name
