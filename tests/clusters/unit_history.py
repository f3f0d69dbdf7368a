"""Reconstruct where and when units ran from the machines' journals, independently of fleet."""

import json
import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from tools.lab import System

_STARTED = "39f53479d3a045ac8e11786248231fbf"
_ENDED = (
    "7ad2d189f7e94e70a38c781354912448",  # the unit exited successfully or was stopped
    "d9b373ed55a64feb8242e02dbe79a49c",  # the unit failed
)
"""systemd's journal message IDs (sd-messages.h)."""
COMMAND = (
    "journalctl --quiet --output=json"
    " --output-fields=UNIT,MESSAGE_ID,_SOURCE_REALTIME_TIMESTAMP "
    + " ".join(f"MESSAGE_ID={message}" for message in (_STARTED, *_ENDED))
)
"""The command whose output `runs` parses."""


@dataclass(frozen=True, slots=True)
class Run:
    """A period in which a unit ran on a machine, in Unix time. `end` is inf while it runs."""

    unit: str
    machine: str
    begin: float
    end: float = math.inf


def runs(machine: str, journal: str) -> Iterator[Run]:
    """Parse the output of `COMMAND` on a machine into runs."""
    started: dict[str, float] = {}
    for line in journal.splitlines():
        fields = json.loads(line)
        unit = fields.get("UNIT", "")
        timestamp = fields.get("_SOURCE_REALTIME_TIMESTAMP") or fields["__REALTIME_TIMESTAMP"]
        if fields["MESSAGE_ID"] == _STARTED:
            started[unit] = int(timestamp) / 1e6
        elif unit in started:
            yield Run(unit, machine, started.pop(unit), int(timestamp) / 1e6)
    for unit, begin in started.items():
        yield Run(unit, machine, begin)


def gather(systems: Iterable[System]) -> list[Run]:
    """Collect the runs from the journals of all systems."""
    return [run for system in systems for run in runs(system.name, system.run(COMMAND).text)]


def running(history: Iterable[Run]) -> dict[str, set[str]]:
    """Map each unit to the machines on which it is still running."""
    machines: dict[str, set[str]] = defaultdict(set)
    for run in history:
        if run.end == math.inf:
            machines[run.unit].add(run.machine)
    return machines


def duplicated(history: Iterable[Run]) -> set[str]:
    """Return the units that ran on two machines at the same time."""
    return {
        run.unit
        for run, others in _with_other_machines(history)
        if any(run.begin <= other.begin < run.end for other in others)
    }


def stopped(history: Iterable[Run], since: float) -> set[tuple[str, str]]:
    """Return (unit, machine) for each run that ended after `since` with no other copy running."""
    return {
        (run.unit, run.machine)
        for run, others in _with_other_machines(history)
        if since <= run.end < math.inf
        if not any(other.begin <= run.end < other.end for other in others)
    }


def _with_other_machines(history: Iterable[Run]) -> Iterator[tuple[Run, list[Run]]]:
    """Yield each run together with the runs of the same unit on other machines."""
    by_unit: dict[str, list[Run]] = defaultdict(list)
    for run in history:
        by_unit[run.unit].append(run)
    for runs_ in by_unit.values():
        for run in runs_:
            yield run, [other for other in runs_ if other.machine != run.machine]


def time_to_start(
    history: Iterable[Run], units: Collection[str], machine: str, since: float
) -> float:
    """Return the seconds from `since` until all `units` had started on other machines.

    Runs on `machine` are ignored. The result is inf if a unit has not started.
    """
    start_times = dict.fromkeys(units, math.inf)
    for run in history:
        if run.unit in start_times and run.machine != machine and run.begin >= since:
            start_times[run.unit] = min(start_times[run.unit], run.begin)
    return max(start_times.values(), default=since) - since
