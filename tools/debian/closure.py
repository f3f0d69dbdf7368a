"""Compute the dependency closure of packages, to shrink the index that apt has to read.

apt parses the entire index on every run. An index has tens of thousands of stanzas, but a
resolution needs only hundreds. The closure follows every alternative and every provider of a
dependency. Recommends are disabled, so the closure is a superset of anything apt can choose.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

_NAME = re.compile(r"(?:^|[,|])\s*([a-z0-9][a-z0-9.+-]*)")
_PROVIDES = re.compile(r"^Provides: (.*)$", re.MULTILINE)
_NEEDS = re.compile(r"^(?:Pre-)?Depends: (.*)$", re.MULTILINE)


def names(relation: str) -> list[str]:
    """Return the package names in a relation field, with all alternatives and no versions."""
    return _NAME.findall(relation)


def reachable(roots: Iterable[str], blocks: Mapping[str, Iterable[str]]) -> set[str]:
    """Return the names of `roots` and of all their possible transitive dependencies.

    Args:
        blocks: unparsed stanzas by package name. Each relation field must be on one line, as in
            Debian's indices.
    """
    providers = _providers(blocks)
    reached: set[str] = set()
    queue = list(roots)
    while queue:
        name = queue.pop()
        if name in reached:
            continue
        reached.add(name)
        queue += providers.get(name, ())
        for block in blocks.get(name, ()):
            for relation in _NEEDS.findall(block):
                queue += names(relation)
    return reached


def _providers(blocks: Mapping[str, Iterable[str]]) -> dict[str, list[str]]:
    providers: dict[str, list[str]] = {}
    for name, versions in blocks.items():
        for block in versions:
            if match := _PROVIDES.search(block):
                for provided in names(match[1]):
                    providers.setdefault(provided, []).append(name)
    return providers
