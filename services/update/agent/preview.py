"""The result of a dry run: download size, package changes and security fixes.

Each release publishes its package list as a compressed packages.json. The list of the running
release is downloaded too, because the image does not contain it.
"""

from __future__ import annotations

import json
import lzma
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass
from typing import Any

from services.lib import trust
from services.lib.debian_changelog import fixed_cves
from services.lib.version import Version
from services.update.errors import IntegrityError

PACKAGES = "-packages.json.xz"
"""File name suffix of the compressed package list. The prefix is the brand and the version."""
KERNEL = "linux"
_MAX_LIST_SIZE = 16 << 20


@dataclass(frozen=True, slots=True)
class PackageChange:
    """A package that changes version, is added (`before` is empty) or removed (`after` is empty).

    `fixes` lists the vulnerabilities that the changelog names between the two versions. `loses`
    lists the vulnerabilities that a downgrade reintroduces.
    """

    name: str
    before: str
    after: str
    fixes: tuple[str, ...] = ()
    loses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Preview:
    """A description of the update that would be installed.

    Attributes:
        version: the version that would boot next, or None if nothing would change.
        size: the download size in bytes. It is an upper bound unless `exact` is set.
        packages: the package changes, or None if a package list is unavailable.
        unknown: the reason why `packages` is None.
        held: if an extension holds a release back, what to do about it. `why` names it.
    """

    version: Version | None
    why: str
    size: int = 0
    exact: bool = True
    packages: tuple[PackageChange, ...] | None = None
    unknown: str = ""
    held: str = ""

    def as_json(self) -> dict[str, object]:
        """Return the output of `--dry-run --json`. Every update requires a reboot."""
        listed = None if self.packages is None else [asdict(package) for package in self.packages]
        return {
            "version": str(self.version) if self.version else None,
            "why": self.why,
            "bytes": self.size,
            "exact": self.exact,
            "restart": self.version is not None,
            "packages": listed,
            "unknown": self.unknown or None,
            "held": self.held or None,
        }


def compare(
    session: trust.Session, channel: str, old: Version, new: Version
) -> tuple[PackageChange, ...]:
    """Return the packages that differ between two releases, sorted by name.

    Raises:
        TrustError: a release is not in the channel, or its package list cannot be downloaded.
        IntegrityError: a release has no valid package list.
    """
    return tuple(_changes(_packages(session, channel, old), _packages(session, channel, new)))


def _changes(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterator[PackageChange]:
    for name in sorted(before.keys() | after.keys()):
        old, new = before.get(name), after.get(name)
        if old is None or new is None:
            yield PackageChange(name, old["version"] if old else "", new["version"] if new else "")
        elif old["version"] != new["version"]:
            yield PackageChange(
                name, old["version"], new["version"], fixed_cves(old, new), fixed_cves(new, old)
            )


def _packages(session: trust.Session, channel: str, version: Version) -> Mapping[str, Any]:
    files = session.files(channel, version)
    listed = next((file for file in files if file.path.endswith(PACKAGES)), None)
    if listed is None:
        raise IntegrityError(f"{version} has no package list")
    try:
        text = lzma.LZMADecompressor().decompress(session.read(listed), _MAX_LIST_SIZE)
        found: Mapping[str, Any] = json.loads(text)["packages"]
    except (lzma.LZMAError, ValueError, KeyError, TypeError) as error:
        raise IntegrityError(f"{listed.path} is not a valid package list: {error}") from error
    return found
