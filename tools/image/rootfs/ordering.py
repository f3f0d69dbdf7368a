"""Build-time detection of ordering cycles among systemd units.

systemd breaks a cycle at boot or shutdown by dropping the job of a unit, and reports this only in
the journal. The dropped unit can differ from boot to boot.

This module checks the ordering of all units that can be active together. It includes the
dependencies that systemd adds implicitly (see "Automatic Dependencies" and "Default Dependencies"
in systemd.service(5) and related pages), except for implicit dependencies on mounts.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from graphlib import CycleError, TopologicalSorter

from tools.image.rootfs.units import SUFFIXES, SYSTEM
from tools.image.tree.nodes import Kind, Node, content

_EXCLUDED_UNITS = (
    "*emergency*",
    "breakpoint-*",
    "exit.target",
    "factory-reset*",
    "final.target",
    "graphical.target",
    "halt.target",
    "hibernate.*",
    "hybrid-sleep.*",
    "initrd*",
    "kexec.target",
    "poweroff.target",
    "reboot.target",
    "rescue.*",
    "runlevel?.target",
    "shutdown.target",
    "sleep.target",
    "soft-reboot.target",
    "suspend*",
    # It is ordered after a target that itself waits for a healthy boot. The image never enables it.
    "systemd-boot-check-no-failures.service",
    "systemd-*reboot.service",
    "systemd-halt.service",
    "systemd-kexec.service",
    "systemd-poweroff.service",
    "systemd-suspend*",
    "systemd-hibernate*",
    "umount.target",
)
"""Patterns of units that are never active together with the units of a normal boot."""
_ACTIVATORS = {".socket": "sockets", ".timer": "timers", ".path": "paths"}

Settings = dict[str, list[str]]
"""The settings of a unit. Each key maps to its whitespace-separated values."""


def cycles(tree: Mapping[str, Node]) -> list[str]:
    """Return a message for the first ordering cycle, or an empty list.

    Only one cycle is reported, because fixing it often fixes the others.
    """
    try:
        TopologicalSorter(predecessors(_units(tree))).prepare()
    except CycleError as error:
        cycle = error.args[1]
        return [f"ordering cycle among units: {' after '.join(reversed(cycle))}"]
    return []


def predecessors(units: Mapping[str, Settings]) -> dict[str, set[str]]:
    """Map each unit to the units that are ordered before it."""
    order: dict[str, set[str]] = defaultdict(set)
    for name, unit in units.items():
        order[name].update(unit["After"])
        for later in unit["Before"]:
            order[later].add(name)
        for earlier, later in _implicit_ordering(name, unit):
            order[later].add(earlier)
    for name, unit in units.items():
        if name.endswith(".target") and _has_default_dependencies(unit):
            # A target is ordered after the units that it wants or requires, unless the opposite
            # order is set, or either unit has DefaultDependencies=no. For example, basic.target
            # wants timers.target, but does not wait for it, since timers.target has that setting.
            wanted = {*unit["Wants"], *unit["Requires"]} & units.keys()
            order[name].update(
                dependency
                for dependency in wanted
                if _has_default_dependencies(units[dependency]) and name not in order[dependency]
            )
    return {name: order[name] & units.keys() for name in units}


def _implicit_ordering(name: str, unit: Settings) -> Iterator[tuple[str, str]]:
    """Yield the implicit ordering dependencies of a unit, as (earlier, later) pairs."""
    stem, dot, kind = name.rpartition(".")
    # A socket, timer or path unit comes before the unit that it activates. `Service=` or `Unit=`
    # names that unit, and the default for a.timer is a.service.
    if (target := _ACTIVATORS.get(dot + kind)) is not None:
        activated = unit["Service"] or unit["Unit"] or [f"{stem}.service"]
        yield name, activated[0]
    if not _has_default_dependencies(unit):
        return
    if target is not None:
        yield name, f"{target}.target"
        yield "sysinit.target", name
    elif kind == "service":
        yield "basic.target", name
        yield "sysinit.target", name
    if unit["OnCalendar"]:
        yield "time-set.target", name
        yield "time-sync.target", name


def _has_default_dependencies(unit: Settings) -> bool:
    # The last assignment wins. Without any, the unit has default dependencies.
    values = unit["DefaultDependencies"]
    return not values or values[-1] not in ("no", "false", "0")


def _units(tree: Mapping[str, Node]) -> dict[str, Settings]:
    """Load all system units, including their drop-ins and .wants and .requires symlinks."""
    units: dict[str, Settings] = {}
    drop_ins: list[tuple[str, str]] = []
    links: list[tuple[str, str, str]] = []
    for path, name, rest in _unit_paths(tree):
        owner, _, kind = name.rpartition(".")
        is_template = "@." in name
        if rest and kind in ("wants", "requires"):
            links.append((owner, kind.capitalize(), rest))
        elif tree[path].kind is Kind.SYMLINK:
            continue  # Any other link, such as an alias, has no settings of its own.
        elif not rest and name.endswith(SUFFIXES) and not is_template:
            units[name] = defaultdict(list)
            _read(units[name], content(tree, path))
        elif kind == "d" and rest.endswith(".conf"):
            drop_ins.append((owner, path))
    for owner, path in sorted(drop_ins):
        if owner in units:
            _read(units[owner], content(tree, path))
    for owner, key, wanted in links:
        if owner in units:
            units[owner][key].append(wanted)
    return units


def _unit_paths(paths: Iterable[str]) -> Iterator[tuple[str, str, str]]:
    """Yield each path in a directory of system units, with its first name there and the rest.

    For `a.target.wants/b.service`, those are a.target.wants and b.service. For a unit file, the
    rest is empty. The files of `_EXCLUDED_UNITS` are left out.
    """
    for path in paths:
        scope = next((s for s in (SYSTEM.units, SYSTEM.links) if path.startswith(f"{s}/")), None)
        if scope is None:
            continue
        name, _, rest = path.removeprefix(f"{scope}/").partition("/")
        unit_name = name.rpartition(".")[0] if rest else name
        if not any(fnmatchcase(unit_name, pattern) for pattern in _EXCLUDED_UNITS):
            yield path, name, rest


def _read(unit: Settings, text: bytes) -> None:
    for line in _join_continuations(text.decode("utf-8", "replace").splitlines()):
        key, equals, value = line.partition("=")
        if equals:
            unit[key.strip()].extend(value.split())


def _join_continuations(lines: Iterable[str]) -> Iterator[str]:
    pending = ""
    for line in lines:
        if line.lstrip().startswith(("#", ";")):
            continue
        if line.endswith("\\"):
            pending += line[:-1] + " "
            continue
        yield pending + line
        pending = ""
