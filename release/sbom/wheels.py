"""Build SBOM components from a Python lock file."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from release.sbom.model import Component, Role

_PIN = re.compile(r"([A-Za-z0-9][A-Za-z0-9._-]*)==([^\s;\\]+)")
_HASH = re.compile(r"--hash=sha256:([0-9a-f]{64})")


def components(text: str, licences: Mapping[str, str]) -> Iterator[Component]:
    """Yield a component for each package in a hashed requirements file, sorted by name.

    `licences` maps `name==version` to an SPDX expression.
    """
    joined = text.replace("\\\n", " ")
    by_name = {}
    for line in joined.splitlines():
        if match := _PIN.match(line.strip()):
            name = re.sub(r"[-_.]+", "-", match[1]).lower()
            version = match[2]
            by_name[name] = Component(
                name=name,
                version=version,
                role=Role.TOOL,
                licence=licences.get(f"{name}=={version}", ""),
                purl=f"pkg:pypi/{name}@{version}",
                hashes=tuple(sorted(_HASH.findall(line))),
            )
    yield from (by_name[name] for name in sorted(by_name))
