"""The output of `strakectl history`: the updates of this machine, oldest first."""

from __future__ import annotations

from collections.abc import Iterator

from services.lib.machine.workloads import WorkloadFiles
from services.lib.text.controls import printable
from services.update.ctl.show import local_time
from services.update.machine.status import Installation, Result, State

_RESULTS = {
    Result.STAGED: "staged, not yet marked good",
    Result.GOOD: "marked good",
    Result.FAILED: "failed, rolled back to {previous}",
    Result.DROPPED: "cancelled or replaced before it was booted",
}
_PASSED_OVER = "never started: the machine booted something else"
_NOT_BLAMED = "rolled back, but {previous} failed alike, so it is tried again"


def as_text(state: State, files: WorkloadFiles) -> str:
    """Return a line for each update. Below a rollback are its cause and the last log lines."""
    return "\n".join(map(printable, _lines(state, files)))


def as_json(state: State) -> dict[str, object]:
    """Return the output of `--json`. It has no log lines, which may hold secrets."""
    entries = [
        {
            "time": entry.time.isoformat(),
            "previous": str(entry.previous),
            "version": str(entry.version),
            "result": entry.result,
            "description": _outcome(entry),
            "cause": entry.cause or None,
            "retried": entry.retry_at is not None,
        }
        for entry in state.history
    ]
    return {"history": entries}


def _lines(state: State, files: WorkloadFiles) -> Iterator[str]:
    # A version's log is that of its last failure.
    last_failures = {entry.version: entry for entry in state.history if entry.cause}
    for entry in state.history:
        yield f"{local_time(entry.time)}  {entry.previous} -> {entry.version}  {_outcome(entry)}"
        if entry.cause:
            yield f"  {entry.cause}"
        if last_failures.get(entry.version) is entry:
            yield from (f"    {line}" for line in _log(files, entry))


def _log(files: WorkloadFiles, entry: Installation) -> list[str]:
    try:
        return files.log(entry.version).read_text().splitlines()
    except PermissionError:
        return ["for the last lines, run: sudo strakectl history"]
    except FileNotFoundError:
        return []


def _outcome(entry: Installation) -> str:
    if entry.passed_over:
        return _PASSED_OVER
    template = _NOT_BLAMED if entry.retry_at else _RESULTS[entry.result]
    return template.format(previous=entry.previous)
