"""The recorded results of the benchmarks, from which every figure in the manual comes."""

import json
import os
import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.files import write
from services.lib.text import textfile
from tests.harness.measurements import Row

FILE = Path("tests/bench/results.json")


class ResultsError(StrakeError):
    """The file of results is malformed."""


@dataclass(frozen=True, slots=True)
class Figure:
    """A measured value with its unit. `goal` is its limit and target, and whether each is met.

    `range` has the lowest and the highest of its repeats, if they differ.
    """

    name: str
    value: str
    note: str = ""
    goal: str = ""
    range: str = ""


@dataclass(frozen=True, slots=True)
class Run:
    """The figures from one command. `source` says which version of the code was measured."""

    title: str
    command: str
    host: str
    source: str
    figures: tuple[Figure, ...]
    method: str = ""


def load(path: Path) -> tuple[Run, ...]:
    """Return the recorded runs. Raises ResultsError."""
    try:
        return tuple(
            Run(**{**run, "figures": tuple(Figure(**each) for each in run["figures"])})
            for run in json.loads(textfile.read(path, ResultsError))
        )
    except (ValueError, TypeError, KeyError) as error:
        raise ResultsError(f"{path} is malformed: {error}", "restore it with git") from error


def record(path: Path, title: str, command: str, source: str, rows: Sequence[Row]) -> None:
    """Store the rows of a run on this host, in place of an earlier run of the same command."""
    figures = tuple(Figure(row.label, row.measured, row.note, row.goal, row.range) for row in rows)
    new = Run(title, command, this_host(), source, figures)
    runs = {run.command: run for run in load(path)}
    old = runs.get(command, new)
    runs[command] = replace(new, title=old.title, method=old.method)
    write(path, (json.dumps([asdict(run) for run in runs.values()], indent=1) + "\n").encode())


def this_host() -> str:
    """Describe the CPUs and the memory of this host."""
    model = re.search(r"^model name\s*: (.+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    cpus = f"{len(os.sched_getaffinity(0))} CPUs" + (f" ({model[1]})" if model else "")
    return f"{cpus}, {memory / 1e9:.0f} GB of memory"
