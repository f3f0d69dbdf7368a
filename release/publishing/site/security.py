"""The parts of the pages about vulnerabilities, the security contact and the support period."""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Iterator, Mapping
from html import escape

from release.assurance.advisories import names
from release.publishing.site.catalogue import Advisory, Entry
from services.lib.release import variants
from services.lib.trust.vulnerabilities import IMAGE, SEVERITIES, Vulnerability
from tools.brand import Line, Security

MAX_ROWS = 100


def vulnerabilities_section(entry: Entry, to_root: str) -> Iterator[str]:
    """Yield what is published about a release, or nothing."""
    if not entry.advisories:
        return
    yield '<section id="vulnerabilities"><h2>Known vulnerabilities</h2>'
    yield (
        "<p>These apply to the release, its extensions or its toolbox, or may apply. The VEX "
        "documents also tell scanners which vulnerabilities do not apply, and why.</p>"
    )
    for each in entry.advisories:
        yield from _flavor(each, to_root)
    yield "</section>"


def _flavor(advisory: Advisory, to_root: str) -> Iterator[str]:
    yield f"<h3>The {escape(variants.named(advisory.flavor).title)}</h3>"
    found = advisory.assessment
    if found is None:
        yield '<p class="bad">The list is missing or damaged.</p>'
        return
    severities = [entries[0].severity for entries in found.by_id.values()]
    counts = ", ".join(f"{n:,} {name}" for name in SEVERITIES if (n := severities.count(name)))
    links = (
        f' · <a href="{escape(to_root + link)}" download="{escape(name)}">{title}</a>'
        for title, name, link in advisory.documents
    )
    yield f"<p>{counts or 'None'}, as of {_day(found.as_of.date())}{''.join(links)}</p>"
    for gap in found.gaps:
        yield f'<p class="warn small">{escape(gap)}</p>'
    if rows := found.vulnerabilities[:MAX_ROWS]:
        which = f"The {MAX_ROWS} most severe" if len(found.vulnerabilities) > MAX_ROWS else "List"
        yield f"<details><summary>{which}</summary><ul>"
        yield from map(_row, rows)
        yield "</ul></details>"


def _row(each: Vulnerability) -> str:
    where = "" if IMAGE in each.parts else f", only in {' and '.join(each.parts)}"
    about = escape(f"({each.package}, {each.severity}{where})")
    return f'<li>{escape(each.id)} <span class="soft">{about}</span> {escape(each.summary)}</li>'


def contact_section(
    security: Security, feeds: Iterable[str], lines: Mapping[str, Line]
) -> Iterator[str]:
    """Yield the brand's statements, and links to the feeds of the channels in `feeds`."""
    rows = []
    ends = {f"Security updates for {name}": line.support_end for name, line in lines.items()}
    for title, end in {"Security updates": security.support_end, **ends}.items():
        if end:
            rows.append((title, f"Up to and including {_day(end - datetime.timedelta(days=1))}"))
    for title, url in (("Report a vulnerability", security.contact), ("Policy", security.policy)):
        shown = url.removeprefix("mailto:").removeprefix("tel:")
        rows += [(title, f'<a href="{escape(url)}">{escape(shown)}</a>')] if url else []
    for channel in feeds:
        links = (
            f'<a href="{names.fixed_path(channel, name)}">{title}</a>'
            for title, name in (("Atom", names.ATOM), ("CSAF", names.CSAF_PROVIDER))
        )
        rows.append((f"Advisories for {channel}", " · ".join(links)))
    if rows:
        yield '<section id="security"><h2>Security and support</h2><dl>'
        yield from (f"<dt>{title}</dt><dd>{text}</dd>" for title, text in rows)
        yield "</dl></section>"


def _day(day: datetime.date) -> str:
    return f"{day.day} {day:%B %Y}"
