"""A brand's `holds.toml`: the Debian packages that keep their locked versions for a while.

[[hold]]
package = "podman"      # any name that `bump --only` takes
version = "5.4.2+ds1-2"
reason = "5.4.3 loses the till's volumes."
expires = 2027-03-01    # the last day
"""

import datetime
import functools
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from release.errors import ReleaseError
from services.lib.text import textfile, toml
from services.lib.text.controls import printable
from tools.debian import origins
from tools.debian.catalogue import Catalogue
from tools.debian.hold import kept_back, selected
from tools.debian.lock import NATIVE, LockedPackage

FILE = "holds.toml"
_MAX_BYTES = 1 << 20
_PACKAGE = toml.StringFormat("[a-z0-9][a-z0-9.+-]+", "the name of a Debian package, or kernel")
_VERSION = toml.StringFormat(
    "([0-9]+:)?[0-9][A-Za-z0-9.+~]*(-[A-Za-z0-9.+~]+)*", "the locked version, such as 5.4.2-1"
)


class HoldError(ReleaseError):
    """A brand's holds cannot be read, or forbid a change."""


@dataclass(frozen=True, slots=True)
class PackageHold:
    """One hold of the brand named `brand`. The field names are JSON keys."""

    package: str
    version: str
    reason: str
    expires: str
    expired: bool
    brand: str

    def __str__(self) -> str:
        state = f"is held at {self.version} until"
        if self.expired:
            state = "is no longer held, since its hold expired on"
        return printable(f"{self.package} {state} {self.expires} ({self.brand}): {self.reason}")


def load(brands: Iterable[Path], today: datetime.date | None = None) -> tuple[PackageHold, ...]:
    """Read the holds in some brands' directories, expired ones too. Raises HoldError."""
    found: list[PackageHold] = []
    for path in (brand / FILE for brand in brands):
        if not (path.exists() or path.is_symlink()):
            continue
        if path.exists() and path.stat().st_size > _MAX_BYTES:
            raise HoldError(f"{path} is larger than 1 MiB", "remove the holds that have expired")
        found += parse(textfile.read(path, HoldError), path.parent.name, today)
    return tuple(found)


def parse(text: str, brand: str, today: datetime.date | None = None) -> tuple[PackageHold, ...]:
    """Return the holds in the text of a brand's file. Raises HoldError."""
    today = today or datetime.datetime.now(datetime.UTC).date()
    found = []
    with toml.parse(text, f"{brand}/{FILE}", HoldError) as top:
        for row in top.table_array("hold", "package"):
            package = row.string("package", _PACKAGE)
            version = row.string("version", _VERSION)
            reason = " ".join(row.string("reason").split())
            last_day = row.date("expires")
            found.append(
                PackageHold(package, version, reason, str(last_day), last_day < today, brand)
            )
    return tuple(found)


def kept(
    holds: Iterable[PackageHold],
    packages: Sequence[LockedPackage],
    catalogue: Catalogue,
    *,
    native: Sequence[LockedPackage] = (),
    is_used: bool = True,
) -> list[LockedPackage]:
    """Return the packages of a lock that must keep their versions because of `holds`.

    Those are the held packages, the other packages from the same sources, and the packages that
    cannot be updated without updating one of these. Raises DebianError.

    Args:
        native: if the lock is for another architecture, the packages of the x86-64 lock. A hold may
            name a package that only x86-64 has. It then holds that package's source here too.
        is_used: whether any brand is built from the lock. If none is, a held package that can no
            longer be downloaded is left out of the result, so that it can be updated.
    """
    names = [hold.package for hold in holds if not hold.expired]
    if not names:
        return []
    if held_on_x86 := [package for package in native if package.name in names]:
        # A package's "controls" are its Debian control fields, which name its source package.
        controls = catalogue.for_architecture(NATIVE).assumed_controls(held_on_x86)
        names += (origins.source(fields).name for fields in controls.values())
    found = kept_back(
        names, catalogue.assumed_controls(packages), functools.cache(catalogue.newest)
    )
    held = [package for package in packages if package.name in found]
    return held if is_used else list(catalogue.available_controls(held))


def refuse_moved(
    holds: Iterable[PackageHold], before: Sequence[LockedPackage], after: Sequence[LockedPackage]
) -> None:
    """Raise HoldError if a new base's lock has another version of a held package.

    `before` and `after` are the packages of the old and the new base. A hold also covers the other
    packages from the same source, so a hold on libc6 refuses a new version of libc-bin.
    """
    # A lock does not name a package's source, but its path in Debian's pool does, as in
    # pool/main/g/glibc/libc6_2.41-12_amd64.deb.
    fields = {
        old.name: {"package": old.name, "version": old.version, "source": old.pool.split("/")[-2]}
        for old in before
    }
    for hold in (hold for hold in holds if not hold.expired):
        # `selected` returns the packages that the hold covers. There is no mirror to ask here for
        # a package's newest version, so `newest` always finds nothing.
        names = selected(hold.package, fields, newest=lambda _: None) or ()
        for new in after:
            if new.name in names and new.version != fields[new.name]["version"]:
                raise HoldError(
                    f"this would bring {new.name} {new.version}, but {hold}",
                    f"choose another version, or remove the hold from {FILE}",
                )
