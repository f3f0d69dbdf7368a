"""The commands of `strakectl etc` that work on snapshots: snapshot, log and revert."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterator

from services.etcmerge import certificates, history, merge, revert
from services.etcmerge.history import HistoryEntry
from services.etcmerge.machine import LocalFiles
from services.etcmerge.snapshot import SnapshotError
from services.lib.errors import StrakeError
from services.lib.text.controls import valid_utf8

SELECTOR_HELP = (
    "a number from `strakectl etc log`, or a version, for /etc as it was when that version last ran"
)
_REASONS = {
    "update": "before an update",
    "rollback": "before a rollback",
    "config": "before a config was applied",
    "restore": "before files were restored",
    "manual": "taken by hand",
}


def select(machine: LocalFiles, selector: str) -> HistoryEntry:
    """Return the snapshot that a number or a version names. Raises SnapshotError."""
    if selector.isascii() and selector.isdecimal() and len(selector) < 10:
        return history.load(machine, int(selector))
    looks_like_version = selector.count(".") >= 2
    if not looks_like_version:
        raise SnapshotError(f"{selector!r} names no snapshot", f"give {SELECTOR_HELP}")
    return history.on_leaving(machine, selector)


def previous(machine: LocalFiles, path: str) -> HistoryEntry:
    """Return the last snapshot with a different local version of the file. Raises StrakeError."""
    local = machine.read(path)
    for saved in history.newest_first(machine):
        if saved.changes.files.get(path) not in (None, local):
            return saved
    raise SnapshotError(
        f"no snapshot has another version of your {path}",
        "to use the release's version",
        command=f"sudo strakectl etc restore {path}",
    )


def snapshot(machine: LocalFiles, options: argparse.Namespace) -> int:
    """Run `strakectl etc snapshot`."""
    with machine.locked():
        saved = history.take(machine, options.reason)
    print(f"/etc is saved in snapshot {saved.number}.")
    for path in saved.changes.skipped:
        print(f"{valid_utf8(path)} is left out: it is too large, or not a regular file.")
    return 0


def log(machine: LocalFiles, options: argparse.Namespace) -> int:
    """Run `strakectl etc log`."""
    rows = list(_rows(machine, options.path))
    rows.reverse()
    if options.json:
        print(json.dumps({"snapshots": rows}, indent=2))
        return 0
    for row in rows:
        if row["error"]:
            print(f"{row['number']:>4}  {row['error']}")
        else:
            reason = _REASONS.get(str(row["reason"]), row["reason"])
            print(f"{row['number']:>4}  {row['time']}  {row['release']}  {reason}")
    if not rows:
        print(
            f"No snapshot has your version of {options.path}." if options.path else "No snapshots."
        )
    return 0


def go_back(machine: LocalFiles, options: argparse.Namespace) -> int:
    """Run `strakectl etc revert`."""
    with machine.locked():
        saved = select(machine, options.snapshot)
        before = history.take(machine, "restore")
        reverted = revert.revert(machine, saved.changes)
        notes = merge.merge(machine).notes
    for line in (*reverted.lines(before.number), *notes):
        print(line)
    if failures := certificates.run_hooks(machine):
        raise StrakeError("; ".join(failures))
    return 0


def _rows(machine: LocalFiles, path: str | None) -> Iterator[dict[str, object]]:
    """Yield the snapshots, oldest first. With a path, only those with a new version of it."""
    previous_entry = None
    for number in history.numbers(machine):
        try:
            saved = history.load(machine, number)
        except SnapshotError as error:
            yield {"number": number, "error": error.message}
            continue
        entry = saved.changes.files.get(path or "")
        if path is None or entry not in (None, previous_entry):
            fields = {"time": saved.time, "release": saved.release, "reason": saved.reason}
            yield {"number": number, **fields, "files": sorted(saved.changes.files), "error": None}
        previous_entry = entry
