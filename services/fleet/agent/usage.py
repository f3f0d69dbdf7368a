"""Measurement of each unit's CPU, memory and listening TCP ports, from its cgroup.

Values are quantized, so that a unit under steady load causes no registry writes.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress

from services.fleet.model import Resources

CPU_STEP = 0.125
MEMORY_STEP = 32 << 20
_TOLERANCE = 0.2
"""A change is not reported if it is below this fraction of the old value, or below one step."""
_LISTEN = "0A"
"""The LISTEN state in /proc/net/tcp."""


def quantize(value: float, reported: float, step: float) -> float:
    """Round `value` to a multiple of `step`, or keep `reported` if the change is too small.

    A value below half a step always becomes 0, so that an idle unit does not stay at one step.
    """
    if value >= step / 2 and abs(value - reported) < max(step, _TOLERANCE * reported):
        return reported
    return round(value / step) * step


class UsageMeter:
    """A resource usage sampler.

    Unreadable files count as zero, because processes and cgroups can disappear at any time.
    """

    def __init__(self, cgroups: str = "/sys/fs/cgroup") -> None:
        self._cgroups = cgroups
        self._sampled = 0.0
        self._cpu_seconds: dict[str, float] = {}
        self._listeners: dict[str, int] = {}
        self._ports: dict[str, frozenset[int]] = {}

    def sample(self, reported: Mapping[str, Resources], now: float) -> dict[str, Resources]:
        """Return the current usage of the units in `reported` that have a cgroup."""
        cgroups = {name: path for name, path in _units(self._cgroups) if name in reported}
        cpu_seconds = {
            name: _field(f"{path}/cpu.stat", "usage_usec") / 1e6 for name, path in cgroups.items()
        }
        self._find_ports(cgroups)
        usage = {}
        for name, cgroup in cgroups.items():
            earlier_seconds = self._cpu_seconds.get(name, cpu_seconds[name])
            busy_seconds = max(0.0, cpu_seconds[name] - earlier_seconds)
            usage[name] = Resources(
                cpu=quantize(busy_seconds / (now - self._sampled), reported[name].cpu, CPU_STEP),
                memory=int(quantize(_memory(cgroup), reported[name].memory, MEMORY_STEP)),
                ports=self._ports.get(name, frozenset()),
            )
        self._sampled = now
        self._cpu_seconds = cpu_seconds
        return usage

    def _find_ports(self, cgroups: Mapping[str, str]) -> None:
        """Map listening ports to units.

        Open files are scanned only if the listeners have changed.
        """
        listeners = dict(_listeners())
        if listeners != self._listeners:
            self._listeners = listeners
            self._ports = {
                name: frozenset(
                    listeners[file] for file in _open_files(cgroup) if file in listeners
                )
                for name, cgroup in cgroups.items()
            }


def _units(parent: str) -> Iterator[tuple[str, str]]:
    """Yield the name and cgroup path of each unit in a slice and its child slices."""
    with suppress(OSError), os.scandir(parent) as entries:
        for entry in entries:
            if entry.name.endswith(".slice"):
                yield from _units(entry.path)
            elif entry.is_dir():
                # systemd prefixes names like cpu.service with "_" to avoid the kernel's files.
                yield entry.name.removeprefix("_"), entry.path


def _listeners() -> Iterator[tuple[str, int]]:
    """Yield each listening TCP socket as its link target in /proc/PID/fd, with its port."""
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        with suppress(OSError), open(table) as rows:
            next(rows)
            for fields in map(str.split, rows):
                state = fields[3]
                if state != _LISTEN:
                    break  # Listeners come first, so skip the possibly many connections.
                inode = fields[9]
                hex_port = fields[1].rpartition(":")[2]  # The local address is like 0100007F:1F90.
                yield f"socket:[{inode}]", int(hex_port, 16)


def _memory(cgroup: str) -> int:
    """Return a cgroup's anonymous memory in bytes. Page cache is reclaimable and is excluded."""
    if anonymous := _field(f"{cgroup}/memory.stat", "anon"):
        return anonymous
    # In a container, systemd may have no memory controller.
    kibibytes = sum(_field(f"/proc/{pid}/status", "RssAnon:") for pid in _processes(cgroup))
    return kibibytes * 1024


def _open_files(cgroup: str) -> Iterator[str]:
    for pid in _processes(cgroup):
        with suppress(OSError):
            for descriptor in os.listdir(f"/proc/{pid}/fd"):
                with suppress(OSError):
                    yield os.readlink(f"/proc/{pid}/fd/{descriptor}")


def _processes(cgroup: str) -> Iterator[str]:
    for directory, _, _ in os.walk(cgroup):
        yield from _read(f"{directory}/cgroup.procs").split()


def _field(path: str, key: str) -> int:
    """Return the integer for `key` in a file of `KEY VALUE` lines, or 0 if it is missing."""
    found = re.search(rf"^{key}\s+(\d+)", _read(path), re.MULTILINE)
    return int(found[1]) if found else 0


def _read(path: str) -> str:
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read().decode(errors="replace")
    except OSError:
        return ""
