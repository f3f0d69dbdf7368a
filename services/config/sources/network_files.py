"""Turns a network configuration in any format into metadata: files, addresses and notes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from services.config.sources import networkd
from services.config.sources.links import Link, assign_macs, known_addresses, with_members
from services.config.sources.metadata import Metadata

Parser = Callable[[list[str]], Iterable[Link]]
"""Returns links and adds notes to the given list. It raises ValueError if the config is invalid."""

_MAX_LINKS = 1000
_MAX_NOTES = 40


def links_to_metadata(parse: Parser, macs: Sequence[str], name: str) -> Metadata:
    """Convert the config called `name`. If it is invalid, return only a note.

    `macs` are the MAC addresses of the machine's interfaces, if they are known.
    """
    notes: list[str] = []
    try:
        links = tuple(assign_macs(with_members(tuple(parse(notes))), macs))
        if len(links) > _MAX_LINKS:
            raise ValueError(f"it has more than {_MAX_LINKS} interfaces")
        files = networkd.files(links, notes)
    except ValueError as error:
        return Metadata(notes=(f"{name}: {error}: falling back to DHCP",))
    for link in links:
        if macs and link.mac and not link.kind and link.mac.split()[0] not in macs:
            notes.append(f"{link.name}: no interface has the MAC address {link.mac} yet")
    notes = list(dict.fromkeys(notes))
    if len(notes) > _MAX_NOTES:
        notes[_MAX_NOTES:] = [f"{len(notes) - _MAX_NOTES} more settings are ignored"]
    return Metadata(
        files=files,
        addresses=known_addresses(links),
        notes=tuple(f"{name}: {note}" for note in notes),
    )
