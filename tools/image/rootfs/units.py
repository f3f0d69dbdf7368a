"""Enabling of the systemd units in a tree, according to the tree's preset files."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from tools.image.rootfs import presets
from tools.image.tree.nodes import Kind, Node, add_node, content, symlink

ORIGIN = "presets"
OWN_ORIGINS = ("overlay", "brand", "Containerfile")
"""The origins of files that come from the base's or the brand's own sources, not from a package.

An unknown key in [Install] is an error only in these units, because whoever runs the build can
correct them.
"""
SUFFIXES = (
    ".service",
    ".socket",
    ".target",
    ".timer",
    ".path",
    ".mount",
    ".automount",
    ".slice",
    ".swap",
)


@dataclass(frozen=True, slots=True)
class Scope:
    """The unit, preset and symlink directories of the system manager or the user manager."""

    units: str
    presets: str
    links: str


SYSTEM = Scope("usr/lib/systemd/system", "usr/lib/systemd/system-preset", "etc/systemd/system")
USER = Scope("usr/lib/systemd/user", "usr/lib/systemd/user-preset", "etc/systemd/user")


def enable(tree: dict[str, Node], scope: Scope) -> dict[str, str]:
    """Add the symlinks that enable units, and return the unit file that each points to.

    The result has entries such as `"multi-user.target.wants/a.service": "a.service"`.

    Raises:
        DataError: a preset or an [Install] section is invalid.
    """
    rules = presets.parse_presets(_texts(tree, scope.presets, ".preset"))
    units = {}
    for name in _unit_files(tree, scope):
        drop_ins = _texts(tree, f"{scope.units}/{name}.d", ".conf")
        texts = [
            _text(tree, f"{scope.units}/{name}"),
            *(drop_ins[drop_in] for drop_in in sorted(drop_ins)),
        ]
        is_own = tree[f"{scope.units}/{name}"].origin in OWN_ORIGINS
        units[name] = presets.parse_install(texts, name, is_strict=is_own)
    links = presets.links(units, rules)
    for path, unit in links.items():
        add_node(tree, symlink(f"{scope.links}/{path}", f"/{scope.units}/{unit}", ORIGIN))
    return links


def _unit_files(tree: Mapping[str, Node], scope: Scope) -> list[str]:
    prefix = f"{scope.units}/"
    found = []
    for path, node in tree.items():
        name = path.removeprefix(prefix)
        is_unit = path.startswith(prefix) and "/" not in name and name.endswith(SUFFIXES)
        if is_unit and node.kind in (Kind.FILE, Kind.HARDLINK):
            found.append(name)
    return sorted(found)


def _texts(tree: Mapping[str, Node], folder: str, suffix: str) -> dict[str, str]:
    prefix = f"{folder}/"
    return {
        path.removeprefix(prefix): _text(tree, path)
        for path, node in tree.items()
        if path.startswith(prefix) and path.endswith(suffix) and node.kind is not Kind.SYMLINK
    }


def _text(tree: Mapping[str, Node], path: str) -> str:
    return content(tree, path).decode("utf-8", "replace")
