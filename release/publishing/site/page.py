"""Render the front page, the release pages and the comparison pages."""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from html import escape

from release.contents.artifacts import DEFAULT_BRAND
from release.manifest import Artifact
from release.publishing import diff
from release.publishing.frame import banner, document
from release.publishing.site.catalogue import Entry
from release.publishing.site.platforms import PLATFORMS, Download, Platform, downloads
from release.publishing.site.security import contact_section, vulnerabilities_section
from release.publishing.theme import Theme
from services.lib.release import variants
from services.lib.release.version import Version
from services.lib.text.sizes import format_size
from services.lib.trust.layout import Channel
from tools.formats.table import Format

_READABLE_KINDS = frozenset({"notes"})


@dataclass(frozen=True, slots=True)
class SignatureStatus:
    """The signature status shown on the front page. `tone` is "good", "bad" or empty."""

    html: str
    tone: str = ""
    problems: tuple[str, ...] = ()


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
        releases = (entry for each in self.channels for entry in self.entries.get(each.name, ()))
        return next((entry for entry in releases if entry.offer.rollout), None)

    def before(self, entry: Entry) -> Entry | None:
        """Return the release that precedes `entry` in its channel, if any."""
        releases = self.entries[entry.channel]
        return next((each for each in releases if each.version < entry.version), None)


def release_path(channel: str, version: Version) -> str:
    """Return the path of a release's page, relative to the repository root."""
    return f"releases/{channel}/{version}.html"


def changes_path(channel: str, before: Version, after: Version) -> str:
    """Return the path of the page that compares two releases."""
    return f"changes/{channel}/{before}..{after}.html"


def front_page(site: Site, changes: diff.ReleaseDiff | None = None, head: str = "") -> str:
    """Render the front page. `changes` is the diff from the previous to the newest release."""
    newest = site.newest
    parts = [
        banner(site.theme, escape(site.theme.about)),
        "<main>",
        *_signature_status(site.status),
    ]
    if newest is None and site.channels:
        parts.append("<h2>There is no release to download</h2>")
    elif newest:
        parts += _download_section(site, newest, "")
        parts += _changes_section(site, newest, changes)
        parts += vulnerabilities_section(newest, "")
        parts += _updates_section(site, newest)
        parts += _verify_section(site, newest)
    feeds = [each.name for each in site.channels if each.name in site.feeds]
    parts += contact_section(site.theme.security, feeds, site.theme.lines)
    parts += _releases_section(site) if site.channels else ()
    parts += ["</main>", *_links(site.theme)]
    return document(f"{site.theme.name} downloads", "\n".join(parts), site.theme, head)


def release(site: Site, entry: Entry) -> str:
    """Render the page of a release, which lists all of its files."""
    to_root = "../../"
    parts = [banner(site.theme, f'<a href="{to_root}index.html">All releases</a>'), "<main>"]
    parts += _download_section(site, entry, to_root)
    parts += vulnerabilities_section(entry, to_root)
    parts += [
        '<h2 id="files">All files</h2>',
        *_table(entry, to_root),
        "</main>",
        *_links(site.theme),
    ]
    return document(f"{site.theme.name} {entry.version}", "\n".join(parts), site.theme)


def comparison(theme: Theme, before: Entry, after: Entry, found: diff.ReleaseDiff) -> str:
    """Render the diff of two releases, with their dates and a link to the newer one's notes."""
    to_root = "../../"
    days = f"{_day(before.offer.since)} → {_day(after.offer.since)}"
    about = f'<p class="soft">{" · ".join([days, *_notes(after, to_root)])}</p>'
    return diff.render_page(found, theme, f"{to_root}index.html", about)


def not_found_page(theme: Theme) -> str:
    """Render the 404 page."""
    html = '<main><p>Page not found. <a href="/">All releases</a></p></main>'
    return document(theme.name, banner(theme, escape(theme.about)) + html, theme)


def _signature_status(status: SignatureStatus) -> Iterator[str]:
    yield f'<div class="note {status.tone or "soft"}"><p>{status.html}</p>'
    if status.problems:
        yield f"<ul>{''.join(f'<li>{escape(each)}</li>' for each in status.problems)}</ul>"
    yield "</div>"


def _notes(entry: Entry, to_root: str) -> list[str]:
    return [
        f'<a href="{escape(to_root + entry.link(file))}">{title}</a>'
        for kind, title in (("notes", "Release notes"), ("manual", "Manual (tar.gz)"))
        for file in entry.files
        if file.kind == kind and not entry.problem(file.name)
    ]


def _download_section(site: Site, entry: Entry, to_root: str) -> Iterator[str]:
    yield f'<section id="get"><h2>Get {escape(site.theme.name)} {entry.version}</h2>'
    notes = _notes(entry, to_root)
    if entry.sources:
        notes.append(f'<a href="{to_root}{entry.sources}">Source code</a>')
    old = site.before(entry)
    where = changes_path(entry.channel, old.version, entry.version) if old else ""
    if old and where in site.compared:
        notes.append(f'<a href="{to_root}{where}">Changes since {old.version}</a>')
    since = f"{escape(entry.channel)}, {_day(entry.offer.since)}"
    yield f'<p class="soft">{" · ".join([since, *notes])}</p>'
    if entry.is_pruned:
        yield "<p>The images of this old release were removed. Please use a newer release.</p>"
    if entry.rebuilds:
        yield f"<p>{escape(entry.rebuilds)}</p>"
    yield from _qualification(entry)
    found = {
        platform: tuple(downloads(platform, entry.files, site.formats)) for platform in PLATFORMS
    }
    available = [platform for platform in PLATFORMS if found[platform]]
    named = {file.name for methods in found.values() for method in methods for file in method.files}
    for name, what in entry.problems:
        if name not in named:
            yield f'<p class="bad">{escape(name)} {escape(what)}</p>'
    links = (f'<a href="#{platform.short}">{platform.short}</a>' for platform in available)
    yield f'<nav class="jump" aria-label="Platforms">{" ".join(links)}</nav><div class="cards">'
    for platform in available:
        yield from _card(entry, platform, found[platform], to_root)
    yield "</div></section>"


def _qualification(entry: Entry) -> Iterator[str]:
    record = entry.qualification
    if record is None:
        return
    tone = ' class="bad"' if any(not each.status.is_met for each in record.findings) else ""
    title = f"Qualification for {entry.channel}" if record.policy else "Test results so far"
    yield f'<details id="qualification"><summary{tone}>{escape(f"{title} ({record.summary()})")}'
    yield "</summary><ul>"
    for each in record.findings:
        yield f"<li><code>{escape(each.name)}</code> {escape(each.describe())}</li>"
    yield "</ul></details>"


def _card(
    entry: Entry, platform: Platform, found: Sequence[Download], to_root: str
) -> Iterator[str]:
    yield f'<div class="card" id="{platform.short}"><h3>{platform.title}</h3>'
    yield f'<p class="soft">{platform.about}</p>'
    first = () if platform.equal else found[:1]
    for each in first:
        yield from _method(entry, each, to_root)
    for each in found[len(first) :]:
        yield f"<details><summary>{escape(each.method.label)}</summary>"
        yield from _method(entry, each, to_root)
        yield "</details>"
    yield "</div>"


def _method(entry: Entry, found: Download, to_root: str) -> Iterator[str]:
    main = found.files[0]
    for file in found.files:
        if problem := entry.problem(file.name):
            yield f'<p class="bad">Download unavailable: {escape(file.name)} {escape(problem)}</p>'
        else:
            link = f'href="{escape(to_root + entry.link(file))}" download="{escape(file.name)}"'
            what = f"Download {_suffix(entry, file)}, {format_size(file.size)}"
            yield f'<a class="get" {link}>{escape(what)}</a>'
    if entry.problem(main.name):
        return
    if found.method.commands:
        kind = variants.of(variants.architecture_of_kind(main.kind)).kind("disk")
        kind = f"metal-{kind}" if main.kind.startswith("metal-") else kind
        disk = next((file.name for file in entry.files if file.kind == kind), "DISK")
        commands = found.method.commands.replace("FILE", main.name).replace("DISK", disk)
        yield f"<pre>{escape(commands)}</pre>"
    elif found.use and not found.method.instructions:
        yield f'<p class="small">{escape(_with_file_name(found.use, main.name))}</p>'
    if found.method.instructions:
        yield f'<p class="small">{found.method.instructions}</p>'


def _with_file_name(use: str, name: str) -> str:
    """Replace `FILE` or `FILE.suffix` in a format's usage text with the file's name."""
    return re.sub(r"\bFILE\b(\.[a-z]+\b)?", lambda _: name, use)


def _suffix(entry: Entry, file: Artifact) -> str:
    """Return the part of a file name after the version, which identifies the file's format."""
    return file.name.rpartition(str(entry.version))[2].lstrip(".-") or file.name


def _changes_section(site: Site, entry: Entry, changes: diff.ReleaseDiff | None) -> Iterator[str]:
    old = site.before(entry)
    yield '<section id="new"><h2>What is new</h2>'
    if old is None:
        yield f"<p>This is the first release in {escape(entry.channel)}.</p>"
    elif changes is None:
        yield f"<p>The previous release is {old.version}.</p>"
    else:
        where = changes_path(entry.channel, old.version, entry.version)
        yield diff.render_summary(changes, where)
        yield f'<p><a href="{where}">All changes since {old.version}</a></p>'
    yield "</section>"


def _updates_section(site: Site, entry: Entry) -> Iterator[str]:
    server = site.url or site.theme.servers.get(entry.channel, "")
    yield '<section id="updates"><h2>Updates</h2>'
    yield (
        "<p>Updates are automatic. A machine downloads each new release, installs it in its "
        "inactive slot, and rolls back if the new release fails its health check.</p>"
    )
    if server:
        yield "<p>To update from this server, set in <code>/etc/coreos/update.conf</code>:</p>"
        yield f"<pre>GROUP={escape(entry.channel)}\nSERVER={escape(server.rstrip('/'))}</pre>"
    yield "</section>"


def _verify_section(site: Site, entry: Entry) -> Iterator[str]:
    kinds = [method.kind for platform in PLATFORMS for method in platform.methods]
    files = [file for file in entry.files if file.kind in kinds and not entry.problem(file.name)]
    yield '<section id="check"><h2>Verify your download</h2>'
    if files:
        file = min(files, key=lambda file: kinds.index(file.kind))
        yield "<p>Check the SHA-256 digest of the file:</p>"
        yield f'<pre>echo "{file.sha256}  {escape(file.name)}" | sha256sum --check</pre>'
        page = release_path(entry.channel, entry.version)
        yield f'<p class="small"><a href="{page}#files">SHA-256 of every file</a></p>'
    if site.theme.brand == DEFAULT_BRAND:
        url = site.url or site.theme.servers.get(entry.channel, "")
        yield "<p>To verify all signatures, run this in a clone of the sources:</p>"
        yield f"<pre>./strake verify {escape(url) or 'URL'}</pre>"
    else:  # A vendor's customers have no clone, and the page must not mention the base.
        yield (
            "<p>Every file is signed, and machines accept only signed updates. You can verify the "
            "signatures with any client of The Update Framework (TUF), using "
            "<code>metadata/1.root.json</code> as the trusted root.</p>"
        )
    yield "</section>"


def _releases_section(site: Site) -> Iterator[str]:
    yield '<section id="releases"><h2>All releases</h2>'
    for channel in site.channels:
        releases = site.entries.get(channel.name, ())
        yield f'<h3 id="{escape(channel.name)}">{escape(channel.name)}</h3>'
        if not releases:
            yield '<p class="soft">There is no release to download.</p>'
        else:
            yield "<ul>"
            yield from map(_row, releases[:_RECENT_RELEASES])
            yield "</ul>"
        if releases[_RECENT_RELEASES:]:
            older = len(releases) - _RECENT_RELEASES
            yield f"<details><summary>{older} older releases</summary><ul>"
            yield from map(_row, releases[_RECENT_RELEASES:])
            yield "</ul></details>"
        for gone in channel.withdrawn:
            yield f"<p>{gone.version} was withdrawn on {_day(gone.when)}: {escape(gone.why)}</p>"
    yield "</section>"


_RECENT_RELEASES = 5


def _row(entry: Entry) -> str:
    link = f'<a href="{release_path(entry.channel, entry.version)}">{entry.version}</a>'
    bad = ' <span class="bad">damaged</span>' if entry.problems else ""
    return f'<li>{link} <span class="soft">{_day(entry.offer.since)}</span>{bad}</li>'


def _table(entry: Entry, to_root: str) -> Iterator[str]:
    yield '<table><thead><tr><th>file</th><th class="size">size</th></tr></thead><tbody>'
    for file in entry.files:
        name, problem = escape(file.name), entry.problem(file.name)
        if problem:
            shown = f'{name}<br><span class="bad">{escape(problem)}</span>'
        else:
            save = "" if file.kind in _READABLE_KINDS else f' download="{name}"'
            shown = f'<a href="{escape(to_root + entry.link(file))}"{save}>{name}</a>'
            shown += f'<br><code class="soft">{file.sha256}</code>'
        yield f'<tr><td>{shown}</td><td class="size">{format_size(file.size)}</td></tr>'
    yield "</tbody></table>"


def _links(theme: Theme) -> Iterator[str]:
    if theme.links:
        links = (f'<a href="{escape(url)}">{escape(name)}</a>' for name, url in theme.links.items())
        yield f"<footer><nav>{''.join(links)}</nav></footer>"


def _day(time: datetime.datetime) -> str:
    return f"{time.day} {time:%B %Y}"
