"""Render a channel's advisories for people, as an Atom feed (RFC 4287).

There is an entry for each release, with what it fixes, for each withdrawal, and for each
publication that added vulnerabilities. The feed is derived from the assessments and the channel, so
it needs no state of its own.
"""

import datetime
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from xml.etree.ElementTree import Element, SubElement, tostring

from release.assurance.advisories import names
from services.lib.release import variants
from services.lib.release.version import Version
from services.lib.text.controls import printable
from services.lib.text.times import rfc3339
from services.lib.trust.layout import Offer, Withdrawal
from services.lib.trust.vulnerabilities import IMAGE, Assessment, Vulnerability, most_severe_first
from tools.brand import Brand

MAX_ENTRIES = 50
MAX_ITEMS = 100

Flavors = Mapping[str, Assessment]
"""The assessments of one release, by the name of the flavor or architecture."""


@dataclass(frozen=True, slots=True)
class _Entry:
    """An entry of the feed, whose body is `text` followed by a list of `items`.

    `key` makes its ID unique. It links to the page of `version`, or without `has_page`, to that of
    the channel.
    """

    time: str
    key: str
    title: str
    version: Version
    text: str
    items: Sequence[str]
    has_page: bool = True


def render(
    brand: Brand,
    channel: str,
    releases: Sequence[tuple[Offer, Flavors]],
    now: datetime.datetime,
    withdrawn: Sequence[Withdrawal] = (),
) -> bytes:
    """Return the feed. `releases` are newest first."""
    url = names.fixed_url(brand.channels[channel], channel, names.ATOM)
    entries = [*_of_withdrawals(brand, channel, withdrawn), *_of_releases(brand, releases)]
    if releases:
        entries += _of_discoveries(brand, channel, releases)
    entries.sort(key=lambda entry: (entry.time, entry.version), reverse=True)
    feed = Element("feed", xmlns="http://www.w3.org/2005/Atom")
    _add(feed, id=url, title=f"{brand.name} {channel}: security advisories")
    _add(feed, updated=rfc3339(now))
    _add(SubElement(feed, "author"), name=brand.vendor)
    SubElement(feed, "link", rel="self", href=url)
    for entry in entries[:MAX_ENTRIES]:
        element = SubElement(feed, "entry")
        _add(element, id=f"{url}#{entry.key}", title=entry.title, updated=entry.time)
        if entry.has_page:
            page = f"releases/{channel}/{entry.version}.html#vulnerabilities"
        else:
            page = f"index.html#{channel}"
        SubElement(
            element, "link", rel="alternate", href=f"{brand.channels[channel].rstrip('/')}/{page}"
        )
        _add_content(element, entry)
    data: bytes = tostring(feed, "utf-8", xml_declaration=True)
    return data + b"\n"


def _add_content(element: Element, entry: _Entry) -> None:
    content = SubElement(element, "content", type="xhtml")
    body = SubElement(content, "div", xmlns="http://www.w3.org/1999/xhtml")
    _add(body, p=entry.text)
    if entry.items:
        listing = SubElement(body, "ul")
        for item in entry.items[:MAX_ITEMS]:
            _add(listing, li=item)
    if more := len(entry.items[MAX_ITEMS:]):
        _add(body, p=f"The VEX documents have {more:,} more, which are no more severe.")


def _of_withdrawals(
    brand: Brand, channel: str, withdrawn: Sequence[Withdrawal]
) -> Iterator[_Entry]:
    for withdrawal in withdrawn:
        title = f"{brand.name} {withdrawal.version} was withdrawn from {channel}"
        text = "Machines are no longer offered it. Those that run it keep it until a newer release."
        key = f"{withdrawal.version}-withdrawn"
        reason = f"The reason: {printable(withdrawal.why)}"
        yield _Entry(
            rfc3339(withdrawal.when), key, title, withdrawal.version, text, [reason], has_page=False
        )


def _of_releases(brand: Brand, releases: Sequence[tuple[Offer, Flavors]]) -> Iterator[_Entry]:
    for index, (offer, flavors) in enumerate(releases):
        known = _count(_all(flavors))
        title = f"{brand.name} {offer.version} has {known}"
        fixed: list[Vulnerability] = []
        text = f"{offer.version} has {known}, in all of its flavors and extensions together."
        if index + 1 < len(releases):
            previous, previous_flavors = releases[index + 1]
            fixed = [
                flaw
                for flavor in sorted(previous_flavors.keys() & flavors.keys())
                for flaw in previous_flavors[flavor].vulnerabilities
                if flavors[flavor].is_free_of(flaw.id, previous_flavors[flavor].as_of)
            ]
            if fixed:
                title = f"{brand.name} {offer.version} fixes {_count(fixed)}"
                text += f" It fixes these vulnerabilities of {previous.version}:"
        items = [_describe(flaw) for flaw in _distinct(fixed)]
        yield _Entry(rfc3339(offer.since), str(offer.version), title, offer.version, text, items)


def _of_discoveries(
    brand: Brand, channel: str, releases: Sequence[tuple[Offer, Flavors]]
) -> Iterator[_Entry]:
    """Yield an entry for each time (`since`) at which vulnerabilities were first published."""
    by_time: dict[str, list[Vulnerability]] = {}
    for flaw in _distinct(flaw for _, flavors in releases for flaw in _all(flavors)):
        by_time.setdefault(flaw.since, []).append(flaw)
    newest, current = releases[0]

    def status(name: str) -> str:
        affected = sorted(
            flavor for flavor, assessment in current.items() if name in assessment.by_id
        )
        if not affected:
            return f"Only releases before {newest.version} have it."
        which = "" if len(affected) == len(current) else _which(affected)
        return f"Open in {newest.version}{which}."

    for time, discovered in by_time.items():
        title = f"{_count(discovered)} published for {brand.name} {channel}"
        items = [f"{_describe(flaw)} {status(flaw.id)}" for flaw in discovered]
        text = "These vulnerabilities apply to releases of this channel, or may:"
        yield _Entry(time, time, title, newest.version, text, items)


def _which(names: Sequence[str]) -> str:
    """Name some variants for the end of a sentence, as in ", flavor metal, on arm64"."""
    flavors = " and ".join(
        variant.label for variant in map(variants.named, names) if variant.is_x86
    )
    others = "".join(f", on {name}" for name in names if not variants.named(name).is_x86)
    return f", flavor {flavors}{others}" if flavors else others


def _all(flavors: Flavors) -> list[Vulnerability]:
    return [
        flaw for _, assessment in sorted(flavors.items()) for flaw in assessment.vulnerabilities
    ]


def _distinct(flaws: Iterable[Vulnerability]) -> list[Vulnerability]:
    """Keep one of each ID and package, which several flavors or releases may have."""
    return most_severe_first({(flaw.id, flaw.package): flaw for flaw in flaws}.values())


def _count(flaws: Iterable[Vulnerability]) -> str:
    number = len({flaw.id for flaw in flaws})
    return f"{number:,} known {'vulnerability' if number == 1 else 'vulnerabilities'}"


def _describe(flaw: Vulnerability) -> str:
    where = "" if IMAGE in flaw.parts else f", only in {' and '.join(flaw.parts)}"
    summary = f": {flaw.summary.removesuffix('.')}" if flaw.summary else ""
    return f"{flaw.id} ({flaw.package}, {flaw.severity}{where}){summary}."


def _add(parent: Element, **texts: str) -> None:
    for tag, text in texts.items():
        SubElement(parent, tag).text = text
