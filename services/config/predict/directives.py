"""The directives that the machine's systemd accepts in unit files, read from its own library."""

from __future__ import annotations

import re

from services.config.predict.simulation import Simulation

LIBRARY = re.compile(r"/usr/lib/[^/]+/systemd/libsystemd-core-[^/]*\.so")

_DIRECTIVE = re.compile(
    rb"(?<!\w)(?:Unit|Install|Service|Socket|Mount|Automount|Swap|Timer|Path|Slice)"
    rb"\.[A-Z][A-Za-z0-9]+"
)


def extract(library: bytes) -> set[str]:
    """Return the `Section.Key` strings of the lookup table in systemd's unit file parser."""
    return {name.decode() for name in _DIRECTIVE.findall(library)}


def by_section(machine: Simulation) -> dict[str, set[str]]:
    """Return the known keys of each section. The result is empty if the library is not found."""
    sections: dict[str, set[str]] = {}
    for path in machine.glob("/usr/lib/*-linux-gnu/systemd/libsystemd-core-*.so"):
        for name in extract(machine.content(path)):
            section, _, key = name.partition(".")
            sections.setdefault(section, set()).add(key)
    return sections
