"""Numbered snapshots of the administrator's changes to /etc.

A snapshot is one gzipped JSON file. It holds the files that differed from the image, each with the
image's version that it was derived from, so that it can be merged with any other release.
"""

from __future__ import annotations

import datetime
import gzip
import json
import stat
import zlib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from services.etcmerge import changes, record
from services.etcmerge.machine import STATE, LocalFiles
from services.etcmerge.snapshot import EtcFile, Kind, SnapshotError
from services.lib import files
from services.lib.certificates import ca_store
from services.lib.release import running_version
from services.lib.text.times import rfc3339

DIRECTORY = f"{STATE}/snapshots"
LEAVING = ("update", "rollback")
"""The reasons of the snapshots that record /etc as it was when a release was left."""
MAX_FILE_SIZE = 4 << 20

_FORMAT = 1
_SUFFIX = ".json.gz"
_MAX_TOTAL_SIZE = 16 << 20
_NEWEST = 20
_RELEASES = 5
"""The newest snapshots are kept, and the one from leaving each of the last releases."""
_LEFT_OUT = frozenset(
    {ca_store.BUNDLE, "/etc/ld.so.cache", "/etc/machine-id", "/etc/.pwd.lock", "/etc/.updated"}
)

Entries = Mapping[str, EtcFile | None]


@dataclass(frozen=True, slots=True)
class Changes:
    """How /etc differs from the image.

    Attributes:
        files: the entry at each path that differs. None means that it is deleted.
        bases: the image's entry that each of those was derived from.
        directories: the mode, user and group of every directory.
        skipped: the paths that are too large to store, or are neither files nor symlinks.
    """

    files: Entries
    bases: Entries
    directories: Mapping[str, tuple[int, int, int]]
    skipped: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """A snapshot. `reason` names what was about to happen, while `release` was running."""

    number: int
    time: str
    reason: str
    release: str
    changes: Changes


def capture(machine: LocalFiles) -> Changes:
    """Read the current changes. Raises SnapshotError or OSError."""
    image = record.load_image(machine)
    older_bases = record.load(machine).bases
    changed = [path for path, _ in changes.find(machine, image) if path not in _LEFT_OUT]
    entries = {}
    skipped = []
    bytes_left = _MAX_TOTAL_SIZE
    # Small files go first, so that as many as possible fit. One that does not fit is not read, and
    # is skipped like a special file.
    for size, path in sorted((_size(machine.path(path)), path) for path in changed):
        fits = size <= min(bytes_left, MAX_FILE_SIZE)
        entry = machine.read(path) if fits else EtcFile(b"", Kind.OTHER)
        if entry is not None and entry.kind is Kind.OTHER:
            if not machine.path(path).is_dir():
                skipped.append(path)
                continue
            entry = None  # a directory has replaced the image's file
        entries[path] = entry
        bytes_left -= size
    # A file that could not be merged still derives from an older image.
    bases = {path: older_bases.get(path, image.get(path)) for path in entries}
    return Changes(entries, bases, dict(_directories(machine)), tuple(sorted(skipped)))


def take(machine: LocalFiles, reason: str) -> HistoryEntry:
    """Store a snapshot, unless the last one is the same. The caller holds `machine.locked()`.

    Raises:
        SnapshotError, OSError: /etc cannot be read, or the snapshot cannot be stored.
    """
    known = numbers(machine)
    now = rfc3339(datetime.datetime.now(datetime.UTC))
    saved = HistoryEntry(
        max(known, default=0) + 1,
        now,
        reason,
        running_version.running(machine.root),
        capture(machine),
    )
    with suppress(SnapshotError, IndexError):
        last = load(machine, known[-1])
        if replace(last, number=saved.number, time=now) == saved:
            return last
    directory = machine.path(DIRECTORY)
    directory.mkdir(0o700, parents=True, exist_ok=True)
    path = _path(machine, saved.number)
    temporary = directory / ".new"
    with files.atomic_writer(path, mode=0o600, temporary=temporary) as file:
        file.write(gzip.compress(json.dumps(_as_json(saved)).encode(), compresslevel=6))
    if len(known) >= _NEWEST:
        surplus = len(known) + 1 - _NEWEST  # `known` lacks the new snapshot.
        _prune(machine, known[:surplus])
    return saved


def numbers(machine: LocalFiles) -> list[int]:
    """Return the numbers of the stored snapshots, oldest first."""
    names = (path.name.removesuffix(_SUFFIX) for path in machine.path(DIRECTORY).glob("[0-9]*"))
    return sorted(int(name) for name in names if name.isdecimal())


def load(machine: LocalFiles, number: int) -> HistoryEntry:
    """Read a snapshot. Raises SnapshotError."""
    path = _path(machine, number)
    try:
        return _from_json(json.loads(gzip.decompress(path.read_bytes())), number)
    except FileNotFoundError:
        raise SnapshotError(
            f"there is no snapshot {number}", "to list them", command="sudo strakectl etc log"
        ) from None
    except (OSError, EOFError, zlib.error, ValueError, LookupError, TypeError) as error:
        raise SnapshotError(f"{path} is damaged, or has a newer format: {error}") from error


def newest_first(machine: LocalFiles) -> Iterator[HistoryEntry]:
    """Yield the snapshots that can be read."""
    for number in reversed(numbers(machine)):
        with suppress(SnapshotError):
            yield load(machine, number)


def on_leaving(machine: LocalFiles, version: str) -> HistoryEntry:
    """Return the snapshot from when a release was last left. Raises SnapshotError."""
    for saved in newest_first(machine):
        if saved.release == version and saved.reason in LEAVING:
            return saved
    raise SnapshotError(
        f"there is no intact snapshot of /etc from when {version} was left",
        "to list the others",
        command="sudo strakectl etc log",
    )


def _prune(machine: LocalFiles, old: Sequence[int]) -> None:
    """Delete the `old` snapshots, except those from leaving the last releases."""
    kept_by_release: dict[str, int] = {}
    for saved in newest_first(machine):
        if saved.reason in LEAVING and len(kept_by_release) < _RELEASES:
            kept_by_release.setdefault(saved.release, saved.number)
    for number in set(old) - set(kept_by_release.values()):
        _path(machine, number).unlink()


def _path(machine: LocalFiles, number: int) -> Path:
    return machine.path(f"{DIRECTORY}/{number}{_SUFFIX}")


def _size(path: Path) -> int:
    try:
        return path.lstat().st_size
    except (FileNotFoundError, NotADirectoryError):
        return 0


def _directories(machine: LocalFiles) -> Iterator[tuple[str, tuple[int, int, int]]]:
    for path in changes.paths(machine):
        with suppress(FileNotFoundError):
            status = machine.path(path).lstat()
            if stat.S_ISDIR(status.st_mode):
                yield path, (stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid)


def _as_json(saved: HistoryEntry) -> dict[str, object]:
    def entries(found: Entries) -> dict[str, object]:
        return {path: entry and record.entry_as_json(entry) for path, entry in found.items()}

    return {
        "format": _FORMAT,
        "time": saved.time,
        "reason": saved.reason,
        "release": saved.release,
        "files": entries(saved.changes.files),
        "bases": entries(saved.changes.bases),
        "directories": saved.changes.directories,
        "skipped": saved.changes.skipped,
    }


def _from_json(data: Mapping[str, Any], number: int) -> HistoryEntry:
    def entries(key: str) -> Entries:
        return {path: entry and record.parse_entry(entry) for path, entry in data[key].items()}

    if data["format"] != _FORMAT:
        raise ValueError(f"format {data['format']}")
    directories = {path: tuple(owner) for path, owner in data["directories"].items()}
    stored_changes = Changes(
        entries("files"), entries("bases"), directories, tuple(data["skipped"])
    )
    return HistoryEntry(number, data["time"], data["reason"], data["release"], stored_changes)
