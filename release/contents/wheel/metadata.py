"""Generate a wheel's metadata files: core metadata 2.4, entry points and the licence."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from release.contents.wheel.errors import WheelError
from release.contents.wheel.names import installed_name

LICENCE = "LICENSE"
LOCK = "3rdparty/python/default.lock"
PYTHON = ">=3.13"
"""The version in Debian 13, on which the same programs run in the image."""

_DISTRIBUTIONS = {
    "dns": "dnspython",
    "google": "protobuf",
    "grpc": "grpcio",
    "jwt": "pyjwt",
    "yaml": "pyyaml",
}
"""The distribution names of packages whose import name is different."""

_LOADED_BY = {
    "jwt": ("cryptography",),
    "sqlalchemy": ("aiosqlite", "asyncpg", "greenlet"),
    "uvicorn": ("httptools",),
}
"""Optional dependencies of packages, which the programs need although they do not import them."""

_PIN = re.compile(r"^([\w.-]+)==(\S+)", re.MULTILINE)


def requirements(root: Path, imported: Iterable[str]) -> tuple[str, ...]:
    """Return a requirement for each imported package, with the locked version as the minimum.

    Raises:
        WheelError: a package is not in the lock file.
    """
    pins = dict(_PIN.findall((root / LOCK).read_text()))
    found = []
    needed = {name for direct in imported for name in (direct, *_LOADED_BY.get(direct, ()))}
    for package in needed:
        name = _DISTRIBUTIONS.get(package, package)
        if name not in pins:
            raise WheelError(
                f"{LOCK} has no {name}, which is imported as {package}",
                "add it to default.txt, or map its name in release/contents/wheel/metadata.py",
            )
        found.append(f"{name}>={pins[name]}")
    return tuple(sorted(found))


def files(
    root: Path,
    name: str,
    version: str,
    summary: str,
    requires: Iterable[str],
    commands: Mapping[str, str],
) -> dict[str, str]:
    """Return the `.dist-info` files. `commands` maps each command name to its module."""
    fields = [
        ("Metadata-Version", "2.4"),
        ("Name", name),
        ("Version", version),
        ("Summary", summary),
        ("License-Expression", "Apache-2.0"),
        ("License-File", LICENCE),
        ("Requires-Python", PYTHON),
        *(("Requires-Dist", requirement) for requirement in requires),
    ]
    scripts = [f"{command} = {installed_name(module)}:main" for command, module in commands.items()]
    return {
        "METADATA": "".join(f"{key}: {value}\n" for key, value in fields),
        "entry_points.txt": "\n".join(["[console_scripts]", *sorted(scripts), ""]),
        f"licenses/{LICENCE}": (root / LICENCE).read_text(),
    }
