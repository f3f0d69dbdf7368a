"""Replay traces and compare their output: `python -m tests.compatibility.raft.runner DIR [DIR…]`.

Every `.txt` file under the directories is replayed. Log lines (DEBUG, INFO, WARN, ERROR, FATAL) are
not compared, because their wording is specific to each implementation. The exit status is 1 if any
output differs.
"""

from __future__ import annotations

import difflib
import re
import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from services.etcd.raft.errors import InvariantError
from tests.compatibility.raft import commands, config_commands
from tests.compatibility.raft.cluster import Cluster
from tests.compatibility.raft.datadriven import Case, parse

_LOG_LINE = re.compile(r"\s*(DEBUG|INFO|WARN|ERROR|FATAL)\b")


@dataclass(frozen=True, slots=True)
class Mismatch:
    """A command whose output differs from the recorded output."""

    path: Path
    case: Case
    actual: str

    def __str__(self) -> str:
        expected = comparable(self.case.expected)
        actual = comparable(self.actual)
        diff = difflib.unified_diff(expected, actual, "expected", "actual", lineterm="", n=2)
        header = f"{self.path}:{self.case.line}: {self.case.command}"
        return "\n".join([header, *("    " + line for line in diff)])


def comparable(text: str) -> list[str]:
    """Return the output lines to compare, without log lines. A lone `ok` means no output."""
    lines = [line.rstrip() for line in text.splitlines() if not _LOG_LINE.match(line)]
    while lines and not lines[-1]:
        lines.pop()
    return [] if lines == ["ok"] else lines


def find_traces(directory: Path) -> list[Path]:
    """Return the paths of all traces under `directory`, sorted."""
    return sorted(path for path in directory.rglob("*.txt") if path.is_file())


def run_file(path: Path) -> list[Mismatch]:
    """Replay a trace on a new cluster. Raises ValueError if the file is not a valid trace."""
    cases = list(parse(path.read_text(encoding="utf-8")))
    execute = _interpreter(cases)
    mismatches = []
    for case in cases:
        try:
            actual = execute(case)
        except InvariantError as error:
            mismatches.append(Mismatch(path, case, f"stopped: {error.message}"))
            break
        if comparable(actual) != comparable(case.expected):
            mismatches.append(Mismatch(path, case, actual))
    return mismatches


def _interpreter(cases: list[Case]) -> Callable[[Case], str]:
    used = {case.command for case in cases}
    if used and used <= config_commands.QUORUM_COMMANDS:
        return config_commands.quorum
    if used and used <= config_commands.CHANGE_COMMANDS:
        return config_commands.ChangeInterpreter().execute
    cluster = Cluster()
    return lambda case: commands.execute(cluster, case)


def main(arguments: Iterable[str]) -> int:
    """Replay all traces under the given directories and return the exit status."""
    paths = [path for word in arguments for path in find_traces(Path(word))]
    if not paths:
        print("error: no traces found\nhint: pass a directory that contains .txt files")
        return 2
    failed = 0
    for path in paths:
        mismatches = run_file(path)
        failed += bool(mismatches)
        print("ok  " if not mismatches else "FAIL", path)
        for mismatch in mismatches:
            print(mismatch)
    print(f"{len(paths) - failed} of {len(paths)} traces pass")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
