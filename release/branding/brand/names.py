"""Internal names that contain "strake" in every brand, because programs depend on them.

A brand's published files are scanned for leftovers of another brand, such as the word "strake". The
scan must not report these names: "Welcome to Strake" is a leftover, but /usr/lib/strake is not.

The names are paths, units, commands, variables, kernel arguments, signed fields, credential names
and logger names. Unit, command and logger names (`strake.<package>`) are discovered from the source
tree, so a new unit, command or service needs no entry here or in any brand.
"""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from tools.brand import ScanRules

SERVICES = Path("services")
OVERLAY = Path("os/rootfs/overlay")

_FIXED = (
    "usr/lib/strake",
    "run/strake",
    "etc/strake",
    "var/lib/strake",
    "strake/update",
    "strake/extensions",
    "/strake.conf",
    "strake.efi",
    "00-strake",
    "10-strake",
    "x-strake-",
    "StrakeError",
    "STRAKE_COMPILED",
    "./strake ",
    "exec strake run ",
    "strake-cluster-",
    "strake-mirror",
    "|strake-.*",
    "|strake-(",
    "|strake/|",
    "strake.added",
    r"|strake\.",
    "strake.development=",
    "strake.entry=",
    r"strake\.entry=",
    "strake.flavor=",
    "strake.mirror=",
    "strake.slot=",
    "strake.state=",
    "strake.version",
    "/org.strake",
    "@system/strake.",
    "strake.user-data",
    "strake.meta-data",
    "strake.vendor-data",
    "strake.network-config",
    "Directory=strake/",
    "/strake/fleet/",
    "Implementation: Strake",
    "variant: strake",
    # The compiled SELinux policy names the directory /var/lib/strake by its length and last part.
    "\x06\0\0\0strake",
)
"""Literal text, not patterns.

An entry such as `|strake-.*` is a piece of a regular expression that a shipped file contains.
"""


def internal_names(root: Path) -> tuple[str, ...]:
    """Return the internal names of the source tree at `root`."""
    loggers = {f"strake.{name}" for name in _packages(root / SERVICES)}
    commands = {path.name for path in (root / OVERLAY / "usr/bin").glob("strake*")}
    return (*_FIXED, *sorted(_units(root / OVERLAY) | commands), *sorted(loggers))


def allow_internal_names(clean: ScanRules, root: Path) -> ScanRules:
    """Return a copy of a brand's scan rules that also allows the internal names."""
    return replace(clean, allow=(*clean.allow, *internal_names(root)))


def _units(directory: Path) -> set[str]:
    """Return the names of the overlay's units and generators, such as `strake-health`."""
    return {path.name.partition(".")[0] for path in directory.rglob("strake-*")}


def _packages(directory: Path) -> Iterator[str]:
    """Yield the names of the service packages and of their direct subpackages."""
    for pattern in ("*/__init__.py", "*/*/__init__.py"):
        for path in directory.glob(pattern):
            yield path.parent.name
