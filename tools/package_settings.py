"""The keys of brand.toml that concern packages: own archives, first-boot files and removals.

[add]
packages = ["nginx", "acme-agent", "packages/acme-ui_1.0_all.deb"]

[[apt_archive]]
name = "acme"
url = "https://apt.acme.example.org"
suite = "stable"
key = "packages/acme.asc"

[[first_boot]]
name = "acme-key"
files = ["/etc/acme/device.key"]
command = "/usr/bin/acme-agent make-key"
before = ["acme-agent.service"]

[remove]
packages = ["qemu-guest-agent"]
parts = ["fleet", "etcd"]
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from services.lib.text.toml import StringFormat, Table
from tools import optional_parts

DIRECTORY = "packages"
"""The brand's directory for its .deb files and for the keys of its archives."""
PYPI = "pypi:"
WHEELS = "usr/lib/python3/wheels"
"""The directory of an image in which a brand's wheels are installed."""

_FILE = rf"{DIRECTORY}/[A-Za-z0-9][A-Za-z0-9+._~%-]*"
_WORD = r"[A-Za-z0-9][A-Za-z0-9._+-]*"
PACKAGE = StringFormat(
    r"(?!.*\.(deb|whl)$)[a-z0-9][a-z0-9+.-]+(=[0-9][A-Za-z0-9.+~:-]*)?"
    rf"|{_FILE}\.(deb|whl)|{PYPI}\w[\w.,*+!=<>~ \[\]-]*",
    f"a Debian package as NAME or NAME=VERSION, a .deb or .whl file in {DIRECTORY}/, or a "
    f"requirement such as {PYPI}flask>=3",
)
_NAME = StringFormat(r"[a-z][a-z0-9.-]{0,31}", "up to 32 lowercase letters, digits, . and -")
_URL = StringFormat(
    r"https?://[^\s/@]+(/[^\s?#]*)?",
    "a URL such as https://apt.example.org, without a password, which belongs in ~/.netrc",
)
_SUITE = StringFormat(
    rf"{_WORD}(/{_WORD})*/?|\.?/", "a suite such as stable, or a directory that ends with /"
)
_COMPONENT = StringFormat(rf"{_WORD}(/{_WORD})*", "a component such as main")
_KEY = StringFormat(_FILE, f"a file such as {DIRECTORY}/acme.asc")
_MACHINE_FILE = StringFormat(
    r"/(?!.*\.\.)[\w.+@*/-]*[\w*]", "an absolute path, in which * matches any text"
)
_COMMAND = StringFormat(r"(?=.*\S)[^\x00-\x1f]+", "one line of shell commands")
_UNIT = StringFormat(r"[\w:.@-]+\.(service|socket|target)", "a unit such as acme.service")


@dataclass(frozen=True, slots=True)
class AptArchive:
    """A signed apt archive, as a line of sources.list(5) names it.

    `key` is the path of the archive's public key, relative to the brand's directory.
    """

    name: str
    url: str
    suite: str
    components: tuple[str, ...]
    key: str


@dataclass(frozen=True, slots=True)
class FirstBoot:
    """Files that a package's script makes, but that each machine must make for itself.

    The image leaves out `files`. `command` runs ahead of the units in `before`. Without a command,
    the software makes the files by itself.
    """

    name: str
    files: tuple[str, ...]
    command: str = ""
    before: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Removed:
    """The names under `[remove]`. See `tools.optional_parts`."""

    packages: tuple[str, ...] = ()
    parts: tuple[str, ...] = ()


def is_file(package: str) -> bool:
    """Return whether an item of `packages` is the path of a .deb file or a wheel."""
    return package.endswith((".deb", ".whl"))


def is_wheel(package: str) -> bool:
    """Return whether an item of `packages` is for pip."""
    return package.startswith(PYPI) or package.endswith(".whl")


def debian_names(packages: Iterable[str]) -> list[str]:
    """Return the names of the items of `packages` that apt is to look up."""
    return [item.partition("=")[0] for item in packages if not (is_file(item) or is_wheel(item))]


def pinned_versions(packages: Iterable[str]) -> dict[str, str]:
    """Return the versions that items such as `acme-agent=1.2` ask for, by package."""
    parts = (item.partition("=") for item in packages if not is_wheel(item))
    return {name: version for name, _, version in parts if version}


def read_archives(top: Table) -> tuple[AptArchive, ...]:
    """Return the `[[apt_archive]]` tables."""
    archives: list[AptArchive] = []
    for row in top.table_array("apt_archive", "name"):
        archive = AptArchive(
            name=row.string("name", _NAME),
            url=row.string("url", _URL).rstrip("/"),
            suite=row.string("suite", _SUITE),
            components=row.strings("components", _COMPONENT, ("main",)),
            key=row.string("key", _KEY),
        )
        if any(archive.name == other.name for other in archives):
            row.fail("another archive has the same name")
        archives.append(archive)
    return tuple(archives)


def read_first_boot(top: Table) -> tuple[FirstBoot, ...]:
    """Return the `[[first_boot]]` tables."""
    rules: dict[str, FirstBoot] = {}
    for row in top.table_array("first_boot", "name"):
        rule = FirstBoot(
            name=row.string("name", _NAME),
            files=row.strings("files", _MACHINE_FILE),
            command=row.string("command", _COMMAND, ""),
            before=row.strings("before", _UNIT, ()),
        )
        if rule.name in rules:
            row.fail("another table has the same name")
        if not rule.files:
            row.fail("files is empty", "list the files that each machine makes")
        if rule.before and not rule.command:
            row.fail("before has no effect without command")
        rules[rule.name] = rule
    return tuple(rules.values())


def read_removed(table: Table) -> Removed:
    """Return the `[remove]` table."""
    removed = Removed(
        packages=tuple(sorted(set(table.strings("packages", default=())))),
        parts=tuple(sorted(set(table.strings("parts", default=())))),
    )
    for key, names, known in (
        ("packages", removed.packages, optional_parts.PACKAGES),
        ("parts", removed.parts, optional_parts.PARTS),
    ):
        for name in names:
            if name not in known:
                table.fail(
                    f"{key}: {name} cannot be removed",
                    f"the system needs all of its {key} but these: {', '.join(sorted(known))}",
                )
            for part in known[name].needed_by:
                if part not in removed.parts:
                    table.fail(f"{part} needs {name}", f'add "{part}" to parts too')
    return removed
