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


@dataclass(frozen=True, slots=True)
class _Entry:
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
    entries += _of_discoveries(brand, channel, releases) if releases else ()
    entries.sort(key=lambda each: (each.time, each.version), reverse=True)
    feed = Element("feed", xmlns="http://www.w3.org/2005/Atom")
    _add(feed, id=url, title=f"{brand.name} {channel}: security advisories")
    _add(feed, updated=rfc3339(now))
    _add(SubElement(feed, "author"), name=brand.vendor)
    SubElement(feed, "link", rel="self", href=url)
    for each in entries[:MAX_ENTRIES]:
        entry = SubElement(feed, "entry")
        _add(entry, id=f"{url}#{each.key}", title=each.title, updated=each.time)
        page = f"releases/{channel}/{each.version}.html#vulnerabilities"
        page = page if each.has_page else f"index.html#{channel}"
        SubElement(
            entry, "link", rel="alternate", href=f"{brand.channels[channel].rstrip('/')}/{page}"
        )
        content = SubElement(entry, "content", type="xhtml")
        body = SubElement(content, "div", xmlns="http://www.w3.org/1999/xhtml")
        _add(body, p=each.text)
        if each.items:
            listing = SubElement(body, "ul")
            for item in each.items[:MAX_ITEMS]:
                _add(listing, li=item)
        if more := len(each.items[MAX_ITEMS:]):
            _add(body, p=f"The VEX documents have {more:,} more, which are no more severe.")
    data: bytes = tostring(feed, "utf-8", xml_declaration=True)
    return data + b"\n"


def _of_withdrawals(
    brand: Brand, channel: str, withdrawn: Sequence[Withdrawal]
) -> Iterator[_Entry]:
    for each in withdrawn:
        title = f"{brand.name} {each.version} was withdrawn from {channel}"
        text = "Machines are no longer offered it. Those that run it keep it until a newer release."
        key = f"{each.version}-withdrawn"
        reason = f"The reason: {printable(each.why)}"
        yield _Entry(rfc3339(each.when), key, title, each.version, text, [reason], False)


def _of_releases(brand: Brand, releases: Sequence[tuple[Offer, Flavors]]) -> Iterator[_Entry]:
    for number, (offer, flavors) in enumerate(releases):
        known = _count(_all(flavors))
        title = f"{brand.name} {offer.version} has {known}"
        fixed: list[Vulnerability] = []
        text = f"{offer.version} has {known}, in all of its flavors and extensions together."
        for old, before in releases[number + 1 : number + 2]:
            fixed = [
                each
                for flavor in sorted(before.keys() & flavors.keys())
                for each in before[flavor].vulnerabilities
                if flavors[flavor].is_free_of(each.id, before[flavor].as_of)
            ]
            if fixed:
                title = f"{brand.name} {offer.version} fixes {_count(fixed)}"
                text += f" It fixes these vulnerabilities of {old.version}:"
        items = [_describe(each) for each in _distinct(fixed)]
        yield _Entry(rfc3339(offer.since), str(offer.version), title, offer.version, text, items)


def _of_discoveries(
    brand: Brand, channel: str, releases: Sequence[tuple[Offer, Flavors]]
) -> Iterator[_Entry]:
    by_time: dict[str, list[Vulnerability]] = {}
    for each in _distinct(each for _, flavors in releases for each in _all(flavors)):
        by_time.setdefault(each.since, []).append(each)
    newest, current = releases[0]

    def status(name: str) -> str:
        affected = sorted(flavor for flavor, each in current.items() if name in each.by_id)
        if not affected:
            return f"Only releases before {newest.version} have it."
        which = "" if len(affected) == len(current) else _which(affected)
        return f"Open in {newest.version}{which}."

    for time, found in by_time.items():
        title = f"{_count(found)} published for {brand.name} {channel}"
        items = [f"{_describe(each)} {status(each.id)}" for each in found]
        text = "These vulnerabilities apply to releases of this channel, or may:"
        yield _Entry(time, time, title, newest.version, text, items)


def _which(names: Sequence[str]) -> str:
    flavors = " and ".join(
        variant.label for variant in map(variants.named, names) if variant.is_x86
    )
    others = "".join(f", on {name}" for name in names if not variants.named(name).is_x86)
    return f", flavor {flavors}{others}" if flavors else others


def _all(flavors: Flavors) -> list[Vulnerability]:
    return [each for _, found in sorted(flavors.items()) for each in found.vulnerabilities]


def _distinct(found: Iterable[Vulnerability]) -> list[Vulnerability]:
    return most_severe_first({(each.id, each.package): each for each in found}.values())


def _count(found: Iterable[Vulnerability]) -> str:
    number = len({each.id for each in found})
    return f"{number:,} known {'vulnerability' if number == 1 else 'vulnerabilities'}"


def _describe(each: Vulnerability) -> str:
    where = "" if IMAGE in each.parts else f", only in {' and '.join(each.parts)}"
    summary = f": {each.summary.removesuffix('.')}" if each.summary else ""
    return f"{each.id} ({each.package}, {each.severity}{where}){summary}."


def _add(parent: Element, **texts: str) -> None:
    for tag, text in texts.items():
        SubElement(parent, tag).text = text
