"""The `[[kernel_module]]` tables of brand.toml. docs/release/kernel-modules.md has the keys."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from services.lib.text.toml import StringFormat, Table

TABLE = "kernel_module"
DIRECTORY = Path("modules")
"""The directory in a brand that holds the drivers' sources, and the lock of their packages."""

_DEBIAN_NAME = r"[a-z0-9][a-z0-9+.-]+"
_NAME = StringFormat(r"[a-z0-9][a-z0-9_-]{0,31}", "up to 32 lowercase letters, digits, - and _")
_PACKAGE = StringFormat(
    rf"{_DEBIAN_NAME}(?<!\.deb)|{DIRECTORY}/[A-Za-z0-9][A-Za-z0-9_+.~%-]*\.deb",
    f"a Debian package such as zfs-dkms, or a file such as {DIRECTORY}/acme-dkms_1.0_all.deb",
)
_BUILD_PACKAGE = StringFormat(_DEBIAN_NAME, "a Debian package such as libxtables-dev")
_MODULE = StringFormat(r"[A-Za-z0-9_][A-Za-z0-9_-]*", "the name of a module, without .ko")
_EXTENSION = StringFormat(
    r"(?!(cockpit|docker|kubernetes)$)[a-z][a-z0-9-]{0,31}",
    "up to 32 lowercase letters, digits and -, other than cockpit, docker and kubernetes",
)
_LICENCE = StringFormat(
    r"(?!.*LicenseRef)[A-Za-z0-9(][A-Za-z0-9.+() -]*", "an SPDX expression such as GPL-2.0-only"
)


@dataclass(frozen=True, slots=True)
class Driver:
    """The sources of one or more kernel modules.

    Attributes:
        package: the name of a DKMS package in Debian, or the path of one in the brand's directory.
            If it is empty, the sources are in `modules/NAME`.
        extension: the system extension that ships the modules. If it is empty, the image does.
        load: the modules to load at every boot.
        build_packages: further Debian packages that the build needs.
    """

    name: str
    package: str = ""
    extension: str = ""
    load: tuple[str, ...] = ()
    build_packages: tuple[str, ...] = ()
    licence: str = ""

    @property
    def path(self) -> Path | None:
        """The sources' path in the brand's directory, or None if they come from Debian."""
        if not self.package:
            return DIRECTORY / self.name
        return Path(self.package) if self.package.endswith(".deb") else None


def read(top: Table) -> tuple[Driver, ...]:
    """Return the drivers in a parsed brand.toml."""
    drivers: list[Driver] = []
    for row in top.table_array(TABLE, "name"):
        driver = Driver(
            name=row.string("name", _NAME),
            package=row.string("package", _PACKAGE, ""),
            extension=row.string("extension", _EXTENSION, ""),
            load=tuple(dict.fromkeys(map(module_name, row.strings("load", _MODULE, ())))),
            build_packages=row.strings("build_packages", _BUILD_PACKAGE, ()),
            licence=row.string("licence", _LICENCE, ""),
        )
        for other in drivers:
            if other.name == driver.name or (driver.package and other.package == driver.package):
                row.fail(f"another [[{TABLE}]] has the same name or package")
        drivers.append(driver)
    return tuple(drivers)


def module_name(name: str) -> str:
    """Return a module's name as the kernel writes it. It makes no difference between - and _."""
    return name.replace("-", "_")


def debian_packages(drivers: Iterable[Driver]) -> tuple[str, ...]:
    """Return the DKMS packages that come from Debian, sorted."""
    return tuple(sorted(driver.package for driver in drivers if driver.path is None))


def packages_to_lock(drivers: Iterable[Driver]) -> tuple[str, ...]:
    """Return all Debian packages that the drivers name, sorted."""
    drivers = tuple(drivers)
    named = {name for driver in drivers for name in driver.build_packages}
    return tuple(sorted(named.union(debian_packages(drivers))))


def extensions(drivers: Iterable[Driver]) -> tuple[str, ...]:
    """Return the names of the extensions that ship modules."""
    return tuple(dict.fromkeys(driver.extension for driver in drivers if driver.extension))
