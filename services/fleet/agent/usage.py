"""What units really take: processor, memory and TCP ports, read from their control groups.

Amounts move in coarse steps, so that a unit under steady load causes no writes to the registry.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress

from services.fleet.model import Need

CPU_STEP = 0.125
MEMORY_STEP = 32 << 20
_TOLERANCE = 0.2
"""A change by less than this share is not reported, nor is one of less than a step."""
_LISTEN = "0A"
"""A socket's state in /proc/net/tcp."""


def coarse(value: float, reported: float, step: float) -> float:
    """What to report of an amount now, given what was reported before."""
    if value >= step / 2 and abs(value - reported) < max(step, _TOLERANCE * reported):
        return reported
    return round(value / step) * step


class Meter:
    """Whatever cannot be read counts as nothing: processes and groups vanish at any time."""

    def __init__(self, cgroups: str = "/sys/fs/cgroup") -> None:
        self._cgroups = cgroups
        self._sampled = 0.0
        self._cpu_seconds: dict[str, float] = {}
        self._listeners: dict[str, int] = {}
        self._ports: dict[str, frozenset[int]] = {}

    def sample(self, reported: Mapping[str, Need], now: float) -> dict[str, Need]:
        """What those of these units take that have processes."""
        groups = {name: path for name, path in _units(self._cgroups) if name in reported}
        spent = {name: _field(f"{at}/cpu.stat", "usage_usec") / 1e6 for name, at in groups.items()}
        self._find_ports(groups)
        found = {}
        for name, group in groups.items():
            seconds = max(0.0, spent[name] - self._cpu_seconds.get(name, spent[name]))
            found[name] = Need(
                cpu=coarse(seconds / (now - self._sampled), reported[name].cpu, CPU_STEP),
                memory=int(coarse(_memory(group), reported[name].memory, MEMORY_STEP)),
                ports=self._ports.get(name, frozenset()),
            )
        self._sampled, self._cpu_seconds = now, spent
        return found

    def _find_ports(self, groups: Mapping[str, str]) -> None:
        """Open files are searched only when the machine's listening sockets have changed."""
        listeners = dict(_listeners())
        if listeners != self._listeners:
            self._listeners = listeners
            self._ports = {
                name: frozenset(listeners[file] for file in _open_files(group) if file in listeners)
                for name, group in groups.items()
            }


def _units(parent: str) -> Iterator[tuple[str, str]]:
    """Names and control groups of the units in a slice, and in those below it."""
    with suppress(OSError), os.scandir(parent) as entries:
        for entry in entries:
            if entry.name.endswith(".slice"):
                yield from _units(entry.path)
            elif entry.is_dir():
                # systemd escapes names such as cpu.service, which could be the kernel's files.
                yield entry.name.removeprefix("_"), entry.path


def _listeners() -> Iterator[tuple[str, int]]:
    """Listening sockets as /proc/PID/fd names them, with their ports."""
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        with suppress(OSError), open(table) as rows:
            next(rows)
            for fields in map(str.split, rows):
                if fields[3] != _LISTEN:
                    break  # They come first, and connections may be many.
                yield f"socket:[{fields[9]}]", int(fields[1].rpartition(":")[2], 16)


def _memory(group: str) -> int:
    """Anonymous memory only: cached files give way to others."""
    return _field(f"{group}/memory.stat", "anon") or sum(
        # In a container, systemd may have no memory controller.
        _field(f"/proc/{pid}/status", "RssAnon:") << 10
        for pid in _processes(group)
    )


def _open_files(group: str) -> Iterator[str]:
    for pid in _processes(group):
        with suppress(OSError):
            for descriptor in os.listdir(f"/proc/{pid}/fd"):
                with suppress(OSError):
                    yield os.readlink(f"/proc/{pid}/fd/{descriptor}")


def _processes(group: str) -> Iterator[str]:
    for directory, _, _ in os.walk(group):
        yield from _read(f"{directory}/cgroup.procs").split()


def _field(path: str, key: str) -> int:
    """A number in a file of lines `KEY NUMBER`."""
    found = re.search(rf"^{key}\s+(\d+)", _read(path), re.MULTILINE)
    return int(found[1]) if found else 0


def _read(path: str) -> str:
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read().decode(errors="replace")
    except OSError:
        return ""
