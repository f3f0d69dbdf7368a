"""The source packages that a binary package was built from, as its control file names them.

`Source` names the package's own source. It is absent if name and version equal the binary's, and
has a version in brackets if only that differs, as after a rebuild (`+b2`). `Built-Using` and
`Static-Built-Using` name the sources of code that was copied or linked into the package. See
deb-control(5).
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from tools.debian.deb822 import Deb822Error

EMBEDDING_FIELDS = ("built-using", "static-built-using")

_NAME = r"[a-z0-9][a-z0-9.+-]*"
_VERSION = r"[0-9A-Za-z][0-9A-Za-z.+:~-]*"
_SOURCE = re.compile(rf"({_NAME})(?:\s*\(\s*({_VERSION})\s*\))?")
_EMBEDDED = re.compile(rf"({_NAME})\s*\(\s*=\s*({_VERSION})\s*\)")


@dataclass(frozen=True, slots=True, order=True)
class Source:
    """A source package at one version."""

    name: str
    version: str

    def __str__(self) -> str:
        return f"{self.name} {self.version}"


def source(control: Mapping[str, str]) -> Source:
    """Return the source of a binary package. `control` has lowercase keys, as from `deb822`.

    Raises:
        Deb822Error: the field is malformed.
    """
    value = control.get("source", control["package"]).strip()
    if (match := _SOURCE.fullmatch(value)) is None:
        raise Deb822Error(f"{control['package']}: the field Source is unreadable: {value!r}")
    return Source(match[1], match[2] or control["version"])


def embedded(
    control: Mapping[str, str], fields: tuple[str, ...] = EMBEDDING_FIELDS
) -> tuple[Source, ...]:
    """Return the sources that `fields` name, sorted and without duplicates.

    Raises:
        Deb822Error: an entry is not of the format `name (= version)`.
    """
    sources = set()
    for field in fields:
        for entry in filter(None, map(str.strip, control.get(field, "").split(","))):
            if (match := _EMBEDDED.fullmatch(entry)) is None:
                raise Deb822Error(
                    f"{control['package']}: the field {field.title()} is unreadable: {entry!r}"
                )
            sources.add(Source(match[1], match[2]))
    return tuple(sorted(sources))
