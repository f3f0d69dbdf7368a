"""Parsers for `tree.toml` and for the file rules in `packages.toml`.

`tree.toml` describes changes to the root tree that neither a package nor an overlay file can
express. Every entry needs a reason, and all paths are absolute. The tables are:

    [[alternative]]   create `path` as a symlink to `target`, as update-alternatives would
    [[directory]]     create the empty directory `path`, which Git cannot track
    [[copy]]          copy the file `from` to `path`, as a postinst script would
    [[change]]        replace `from` with `to` in the file `path`, also inside a .gz file; it must
                      occur exactly once
    [[mode]]          override the `mode` and `owner` ("user:group") of `path`
    [[dangling]]      allow symlinks that match `pattern` to have no target at build time
    [[remove]]        remove unused files and directories that match `pattern`, on all
                      architectures or on the one that `architecture` names
    [[restore]]       for a flavor: use the packages' files that match `pattern` after all
    [ids]             the UID or GID of each user and group that has none in sysusers.d
    [only.CODENAME]   any of these, for one release of Debian; see `tools.debian.codenames`
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from services.lib.text.toml import StringFormat, Table
from tools.debian import codenames
from tools.image.errors import DataError
from tools.image.tree.nodes import Node, content

_OS_RELEASE = "usr/lib/os-release"
_PATH = StringFormat(r"/.*", "an absolute path")
_ARCHITECTURE = StringFormat("|".join(architectures.NAMES), " or ".join(architectures.NAMES))
_MODE = StringFormat(r"[0-7]{1,4}", "an octal mode, such as 0755")
_OWNER = StringFormat(r"[^:]+:[^:]+", "user:group")


@dataclass(frozen=True, slots=True)
class Change:
    """A text replacement in a file from a package."""

    path: str
    old: str
    new: str


@dataclass(frozen=True, slots=True)
class Ownership:
    """The permission bits of a path, and the names of its user and group."""

    mode: int
    user: str
    group: str


@dataclass(frozen=True, slots=True)
class TreeConfig:
    """The content of the `tree.toml` called `name`. Paths have no leading slash, as in `nodes`."""

    alternatives: Mapping[str, str]
    copies: Mapping[str, str]
    changes: tuple[Change, ...]
    directories: tuple[str, ...]
    modes: Mapping[str, Ownership]
    dangling: tuple[str, ...]
    remove: tuple[str, ...]
    ids: Mapping[str, int]
    restore: tuple[str, ...] = ()
    name: str = "tree.toml"


def codename(packaged: Mapping[str, Node]) -> str:
    """Return the release of Debian that a tree's packages are from, or "" if they do not say."""
    text = content(packaged, _OS_RELEASE).decode() if _OS_RELEASE in packaged else ""
    found = re.search(r"(?m)^VERSION_CODENAME=(\w+)", text)
    return found[1] if found else ""


def parse(
    text: str, name: str, debian: str = "", architecture: Architecture = architectures.DEFAULT
) -> TreeConfig:
    """Parse `tree.toml` for a `codename`. `name` identifies the file in error messages.

    Raises:
        DataError: the TOML is invalid, or a table or entry does not match the schema.
    """
    with codenames.parse(text, name, DataError, debian) as top:
        return TreeConfig(
            alternatives={
                row["path"]: row["target"] for row in _rows(top, "alternative", "target")
            },
            copies={row["path"]: row["from"].lstrip("/") for row in _rows(top, "copy", "from")},
            changes=tuple(
                Change(row["path"], row["from"], row["to"])
                for row in _rows(top, "change", "from", "to")
            ),
            directories=tuple(row["path"] for row in _rows(top, "directory")),
            modes={_path(row): _ownership(row) for row in top.table_array("mode", "path")},
            dangling=_patterns(top, "dangling"),
            remove=_removals(top, architecture),
            ids=top.table("ids", required=False).integer_mapping(1, 65533),
            restore=_patterns(top, "restore"),
            name=name,
        )


@dataclass(frozen=True, slots=True)
class PackageRules:
    """The rules in packages.toml that apply to the files of packages.

    `drop` holds the patterns of paths to omit. `conflicts` maps a path that several packages
    provide to the package that wins.
    """

    drop: tuple[str, ...]
    conflicts: Mapping[str, str]


def parse_package_rules(text: str, name: str) -> PackageRules:
    """Parse `[[drop]]` (paths, reason) and `[[conflict]]` (path, package, reason).

    Raises:
        DataError: the TOML is invalid, or an entry does not match the schema.
    """
    with codenames.parse(text, name, DataError) as top:
        top.ignore("suite", "snapshot", "groups", "sets")
        drops = [(row.strings("paths"), row.string("reason")) for row in top.table_array("drop")]
        return PackageRules(
            tuple(pattern for patterns, _ in drops for pattern in patterns),
            {row["path"]: row["package"] for row in _rows(top, "conflict", "package")},
        )


def _rows(top: Table, key: str, *columns: str) -> list[dict[str, str]]:
    """Return entries that have `columns`, a reason and a path. The path is made relative."""
    return [
        {**row.fields(*columns, "reason"), "path": _path(row)}
        for row in top.table_array(key, "path")
    ]


def _patterns(top: Table, key: str) -> tuple[str, ...]:
    rows = [row.fields("pattern", "reason") for row in top.table_array(key, "pattern")]
    return tuple(row["pattern"].lstrip("/") for row in rows)


def _removals(top: Table, architecture: Architecture) -> tuple[str, ...]:
    patterns = []
    for row in top.table_array("remove", "pattern"):
        pattern = row.fields("pattern", "reason")["pattern"].lstrip("/")
        if row.string("architecture", _ARCHITECTURE, architecture.name) == architecture.name:
            patterns.append(pattern)
    return tuple(patterns)


def _path(row: Table) -> str:
    return row.string("path", _PATH).strip("/")


def _ownership(row: Table) -> Ownership:
    row.string("reason")
    user, _, group = row.string("owner", _OWNER).partition(":")
    return Ownership(int(row.string("mode", _MODE), 8), user, group)
