"""Usage and limits in the cgroup v2 hierarchy; see the kernel's cgroup-v2.rst."""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from services.console.containers.limits import Limits

ROOT = Path("/sys/fs/cgroup")
_Number = TypeVar("_Number", int, float)


@dataclass(frozen=True, slots=True)
class Usage:
    """What a unit uses. A value is None if its controller is not enabled.

    Attributes:
        memory: the bytes in use, without the file cache that the kernel can drop.
        cpu_seconds: the CPU time since the unit started.
        oom_kills: how many of its processes were killed for lack of memory.
        limits: the limits that the kernel enforces on the unit or on the container in it.
        slice: the enclosing slice with the lowest memory limit, which its units share.
        slice_memory: that limit.
    """

    memory: int | None
    cpu_seconds: float | None
    oom_kills: int | None
    limits: Limits
    slice: str | None
    slice_memory: int | None


def find_units(top: Path) -> dict[str, Path]:
    """Return the cgroup of each service and scope, by name."""
    found: dict[str, Path] = {}
    for child in _children(top):
        if child.suffix == ".slice":
            found |= find_units(child)
        else:
            found[child.name] = child
    return found


def usage(unit: Path | None) -> Usage | None:
    """Read a unit's cgroup. Return None if it has no processes, or has disappeared."""
    if unit is None or not _counters(unit / "cgroup.events").get("populated"):
        return None
    levels = [unit, *(child for child in _children(unit) if _is_container(child))]
    lowest_slice, lowest_limit = _tightest_slice(unit)
    current = _number(unit / "memory.current")
    stat = _counters(unit / "memory.stat")
    cache = stat.get("active_file", 0) + stat.get("inactive_file", 0)
    microseconds = _counters(unit / "cpu.stat").get("usage_usec")
    return Usage(
        memory=None if current is None else max(current - cache, 0),
        cpu_seconds=None if microseconds is None else microseconds / 1e6,
        oom_kills=_counters(unit / "memory.events").get("oom_kill"),
        limits={
            "memory": _lowest(_number(level / "memory.max") for level in levels),
            "cpus": _lowest(map(_cpus, levels)),
        },
        slice=lowest_slice,
        slice_memory=lowest_limit,
    )


def _tightest_slice(unit: Path) -> tuple[str | None, int | None]:
    """Return the name of the enclosing slice with the lowest memory limit, and that limit."""
    slices = [parent for parent in unit.parents if parent.suffix == ".slice"]
    limits = {cgroup.name: _number(cgroup / "memory.max") for cgroup in slices}
    lowest = _lowest(limits.values())
    if not lowest:
        return None, lowest
    return next(name for name, limit in limits.items() if limit == lowest), lowest


def _is_container(cgroup: Path) -> bool:
    """Return whether crun made this cgroup for a container, in a scope or in a service."""
    return cgroup.name == "container" or cgroup.name.startswith("libpod-payload-")


def _lowest(values: Iterable[_Number | None]) -> _Number | None:
    return min((value for value in values if value is not None), default=None)


def _cpus(cgroup: Path) -> float | None:
    quota, _, period = _read(cgroup / "cpu.max").partition(" ")
    return round(int(quota) / int(period), 2) if quota.isdigit() else None


def _number(path: Path) -> int | None:
    text = _read(path)
    return int(text) if text.isdigit() else None


def _counters(path: Path) -> dict[str, int]:
    return {name: int(value) for name, value in map(str.split, _read(path).splitlines())}


def _read(path: Path) -> str:
    try:
        return path.read_text().strip()
    except OSError:
        return ""


def _children(cgroup: Path) -> list[Path]:
    try:
        with os.scandir(cgroup) as entries:
            return [Path(entry) for entry in entries if entry.is_dir()]
    except OSError:
        return []
