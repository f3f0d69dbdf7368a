"""What a merge stores in /var/lib/strake/etc for the next one, and for the administrator."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import Any

from services.etcmerge import snapshot
from services.etcmerge.accounts import MergeHistory
from services.etcmerge.machine import STATE, LocalFiles
from services.etcmerge.snapshot import EtcFile, Kind, Snapshot, SnapshotError, encode

IMAGE = "/usr/lib/strake/etc.tar"
BASE = f"{STATE}/base.tar"
BACKUP = f"{STATE}/backup"
NOTES = f"{STATE}/notes"
"""The notes as lines of text. The login message and `strakectl status` show them."""
_RECORD = f"{STATE}/record.json"


@dataclass(slots=True)
class Record:
    """The state that the base alone does not hold. See `plan.make` and `accounts.MergeHistory`."""

    bases: dict[str, EtcFile | None] = field(default_factory=dict)
    conflicts: list[str] = field(default_factory=list)
    departed: set[str] = field(default_factory=set)
    history: MergeHistory = field(default_factory=MergeHistory)
    account_notes: dict[str, list[str]] = field(default_factory=dict)

    def notes(self) -> Iterator[str]:
        """Yield one line for each thing that the administrator should look at."""
        for path in self.conflicts:
            yield (
                f"Your {path} lacks changes of this release that could not be merged. "
                f"To compare: sudo strakectl etc diff {path}"
            )
        for path, notes in self.account_notes.items():
            yield from (f"{note} To accept this: sudo strakectl etc keep {path}" for note in notes)


def load_image(machine: LocalFiles) -> Snapshot:
    """Return the running image's /etc. Raises SnapshotError."""
    return snapshot.load(machine.path(IMAGE))


def load_base(machine: LocalFiles) -> Snapshot | None:
    """Return the image's /etc at the last merge, or None if it is not known."""
    try:
        return snapshot.load(machine.path(BASE))
    except SnapshotError:
        return None


def load(machine: LocalFiles) -> Record:
    """Return the stored record. A damaged one counts as empty, so that it cannot block a merge."""
    try:
        data = json.loads(machine.path(_RECORD).read_bytes())
        return Record(
            {path: entry and parse_entry(entry) for path, entry in data["bases"].items()},
            list(data["conflicts"]),
            set(data["departed"]),
            MergeHistory(set(data["offered"]), set(data["own"])),
            dict(data["account_notes"]),
        )
    except (FileNotFoundError, ValueError, LookupError, TypeError, AttributeError):
        return Record()


def save(machine: LocalFiles, record: Record) -> None:
    """Store the record and its notes."""
    data = {
        "bases": {path: entry and entry_as_json(entry) for path, entry in record.bases.items()},
        "conflicts": record.conflicts,
        "departed": sorted(record.departed),
        "offered": sorted(record.history.offered),
        "own": sorted(record.history.own),
        "account_notes": record.account_notes,
    }
    machine.put(_RECORD, EtcFile(json.dumps(data, indent=1).encode(), mode=0o600))
    notes = "".join(f"{line}\n" for line in record.notes())
    machine.put(NOTES, EtcFile(notes.encode(errors="replace")) if notes else None)


def forget(machine: LocalFiles, paths: Collection[str]) -> None:
    """Make the running release the base of `paths`. Raises StorageError."""
    stored = load(machine)
    stored.conflicts = [path for path in stored.conflicts if path not in paths]
    for path in paths:
        stored.bases.pop(path, None)
        stored.account_notes.pop(path, None)
    save(machine, stored)
    machine.check_stored()


def back_up(machine: LocalFiles, path: str) -> None:
    """Copy the local file or symlink at `path` to `BACKUP`, replacing an earlier copy."""
    entry = machine.read(path)
    if entry is not None and entry.kind is not Kind.OTHER:
        machine.attempt(lambda: machine.path(BACKUP).mkdir(0o700, parents=True, exist_ok=True))
        machine.put(BACKUP + path, entry)


def entry_as_json(entry: EtcFile) -> dict[str, object]:
    owner = {"mode": entry.mode, "uid": entry.uid, "gid": entry.gid}
    return {"kind": entry.kind.value, "text": entry.text, **owner}


def parse_entry(data: dict[str, Any]) -> EtcFile:
    return EtcFile(encode(data["text"]), Kind(data["kind"]), data["mode"], data["uid"], data["gid"])
