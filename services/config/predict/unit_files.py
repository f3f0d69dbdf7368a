"""Finds and reads units on a machine, following the load path of systemd.unit(5)."""

from __future__ import annotations

import re
from functools import cached_property

from services.config.apply import quadlets
from services.config.predict.simulation import Simulation
from services.lib.systemd import unit_file, unit_path

TYPES = "service socket target timer mount automount path slice swap device scope".split()
_NAME = re.compile(rf"[\w:.\\-]+(?:@[\w:.\\@-]*)?\.(?:{'|'.join(TYPES)})", re.ASCII)
_IMPLICIT = (".device", ".scope", ".slice")
"""Units of these types need no unit file."""
_MAX_NAME = 255
_MAX_ALIAS_DEPTH = 8


def is_valid_name(name: str) -> bool:
    """Return whether systemd accepts `name` as the name of a unit."""
    return len(name) <= _MAX_NAME and _NAME.fullmatch(name) is not None


def template_of(name: str) -> str:
    """Return the template of an instance, or else `name`."""
    return unit_path.names(name)[-1]


class UnitFiles:
    """The units of the system manager, or with `scope` "user", those of all user managers.

    Listings are cached, so use a new instance after unit files have been added.
    """

    def __init__(self, machine: Simulation, scope: str = "system") -> None:
        self.machine = machine
        plain = (path for path in unit_path.SEARCH_PATH if path.endswith("/system"))
        self.directories = tuple(path.removesuffix("system") + scope for path in plain)
        """The load path in order of precedence, without the directories that systemd fills."""

    def path(self, name: str) -> str:
        """Return the unit file or symlink for a unit or its template, or ""."""
        paths = unit_path.unit_files(name, self.directories)
        return next((path for path in paths if self.machine.node(path)), "")

    def real_name(self, name: str) -> str:
        """Return the name of the unit that `name` is an alias of, or else `name`."""
        for _ in range(_MAX_ALIAS_DEPTH):
            path = self.path(name)
            node = self.machine.node(path) if path else None
            if not node or node.kind != "link" or "@" in name:
                break
            target = self.machine.readlink(path).rpartition("/")[2]
            if target == name or not is_valid_name(target):
                break
            name = target
        return name

    def is_masked(self, name: str) -> bool:
        """Return whether the unit file is empty or a symlink to /dev/null."""
        path = self.path(self.real_name(name))
        if not path:
            return False
        if self.machine.resolve(path) == "/dev/null":
            return True
        return self.machine.stat(path) is not None and not self.machine.content(path)

    def exists(self, name: str) -> bool:
        """Return whether the unit has a file, is generated, or needs no file."""
        return bool(self.path(name)) or name.endswith(_IMPLICIT) or self.is_generated(name)

    def is_generated(self, name: str) -> bool:
        """Return whether a generator or the kernel can provide the unit."""
        if name.endswith((".mount", ".automount", ".swap")):
            stem = name.rpartition(".")[0]
            # The name encodes the mount point: var-lib-app.mount is for /var/lib/app.
            path = re.sub(r"\\x(\w\w)", _unescape, "/" + stem.replace("-", "/"))
            # The unit of the root is -.mount, which gives "//".
            mounted = path in ("//", "/etc", "/run", "/state") or self.machine.is_read_only(path)
            return mounted or path in self.machine.text("/etc/fstab").split()
        return template_of(name) in self.quadlets or name.startswith("systemd-fsck@")

    @cached_property
    def quadlets(self) -> dict[str, str]:
        """The Quadlet file of each unit that podman generates."""
        patterns = (f"{d}/{depth}" for d in quadlets.DIRECTORIES for depth in ("*", "*/*"))
        paths = [path for pattern in patterns for path in self.machine.glob(pattern)]
        names = {quadlets.unit_name(path, self.machine.text(path)): path for path in paths}
        return {name: path for name, path in names.items() if name}

    @cached_property
    def names(self) -> set[str]:
        """The names of all unit files."""
        found = (name for d in self.directories for name in self.machine.listdir(d))
        return {*filter(is_valid_name, found), *self.quadlets}

    def sources(self, name: str) -> list[str]:
        """Return the unit file and the drop-ins of a unit, in the order in which they apply."""
        real = self.real_name(name)
        aliases = [n for n in self._aliases if self.real_name(n) == real]
        drop_ins: dict[str, str] = {}
        for directory in self.directories:
            for unit in dict.fromkeys((real, template_of(real), *aliases)):
                for file in self.machine.listdir(f"{directory}/{unit}.d"):
                    if file.endswith(".conf"):
                        drop_ins.setdefault(file, f"{directory}/{unit}.d/{file}")
        return [*filter(None, [self.path(real)]), *(drop_ins[file] for file in sorted(drop_ins))]

    def values(self, name: str, section: str, key: str) -> list[str]:
        """Return the values of a list setting. An empty assignment resets the list."""
        values: list[str] = []
        for path in self.sources(name):
            for entry in unit_file.entries(self.machine.text(path)):
                if (entry.section, entry.key) == (section, key):
                    values = [*values, entry.value] if entry.value else []
        return values

    def is_enabled(self, name: str) -> bool:
        """Return whether a `.wants` or `.requires` directory links to the unit."""
        return name in self._linked

    @cached_property
    def _linked(self) -> set[str]:
        patterns = (f"{d}/*.{kind}/*" for d in self.directories for kind in ("wants", "requires"))
        links = (path for pattern in patterns for path in self.machine.glob(pattern))
        return {link.rpartition("/")[2] for link in links}

    @cached_property
    def _aliases(self) -> list[str]:
        """The names that have drop-ins and are symlinks."""
        found = (n for d in self.directories for n in self.machine.listdir(d) if n.endswith(".d"))
        names = (name.removesuffix(".d") for name in found)
        return [name for name in names if self.real_name(name) != name]


def _unescape(match: re.Match[str]) -> str:
    return chr(int(match[1], 16)) if re.fullmatch("[0-9a-f]{2}", match[1]) else match[0]
