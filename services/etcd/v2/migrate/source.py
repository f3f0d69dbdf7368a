"""Recognizes and reads what is to be imported. Nothing in the source is changed."""

from __future__ import annotations

import json
import mmap
import sys
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from services.etcd.storage.bolt import BoltReader
from services.etcd.storage.errors import CorruptError
from services.etcd.v2.migrate import documents, replay, wal
from services.etcd.v2.migrate.errors import MigrationError
from services.etcd.v2.migrate.tree import Tree

_EXPORT = "curl -L 'http://OLD_MEMBER:2379/v2/keys/?recursive=true' >keys.json"
_ACCEPTED = "give a data directory, a backup directory, a .snap file or the JSON of a recursive GET"
_RESTORE = "etcdutl snapshot restore"
_MAX_LISTED = 10
_FOUNDING_INDEXES = 2
"""The indexes that a cluster of one member uses up before its first request."""


@dataclass(slots=True)
class Source:
    """An upstream store, and warnings about what the source does not contain."""

    tree: Tree = field(default_factory=Tree)
    warnings: list[str] = field(default_factory=list)


def read(path: Path, wal_dir: Path | None, now: int) -> Source:
    """Read a directory or a file, or standard input for `-`. Raises MigrationError."""
    try:
        if path.is_dir():
            return _read_directory(path, wal_dir)
        if wal_dir is not None and path.exists():
            raise MigrationError("--wal-dir needs a data directory, but --snap names a file")
        data = sys.stdin.buffer.read() if str(path) == "-" else path.read_bytes()
        return _read_file(path, data, now)
    except OSError as error:
        hint = "run the command with sudo" if isinstance(error, PermissionError) else ""
        message = f"cannot read {error.filename or path}: {error.strerror}"
        raise MigrationError(message, hint) from None
    except documents.MALFORMED as error:
        reason = f"{error} is missing" if isinstance(error, KeyError) else error
        raise MigrationError(f"{path} is not a valid v2 store: {reason}", _ACCEPTED) from None


def listed(paths: Iterable[bytes]) -> str:
    """Return the first few of some paths or names, for a message."""
    texts = [path.decode(errors="backslashreplace") for path in sorted(paths)]
    shown = ", ".join(text if text.isprintable() else ascii(text) for text in texts[:_MAX_LISTED])
    return shown + (f" and {len(texts) - _MAX_LISTED} more" if len(texts) > _MAX_LISTED else "")


def _read_file(path: Path, data: bytes, now: int) -> Source:
    stale = "a snapshot lacks the writes that followed it; to get those"
    if documents.SNAPSHOT_0_4.match(data):
        return Source(documents.from_snapshot_0_4(data), [f"{stale}, export the keys: {_EXPORT}"])
    if data.startswith(b"\x08"):  # a .snap file, which starts with the tag of its checksum
        tree = documents.from_store(json.loads(wal.decode_snapshot(data).store))
        return Source(tree, [f"{stale}, import the data directory"])
    with suppress(CorruptError):
        BoltReader(data)  # raises unless this is a database
        message = f"{path} is a v3 snapshot, which has no v2 keys"
        raise MigrationError(message, "restore it", command=f"{_RESTORE} {path}")
    document = json.loads(data)
    if not isinstance(document, dict):
        raise ValueError("it is not a JSON object")
    if "Root" in document:
        return Source(documents.from_store(document))
    if "errorCode" in document:
        message = f"{path} holds an error of etcd instead of keys: {document.get('message')}"
        raise MigrationError(message, "export the keys again", command=_EXPORT)
    # What is left is the response to a GET, or just its `node`.
    top = document if document.keys() & {"key", "dir"} else document["node"]
    warnings = ["a GET shows no hidden keys below the path that it names, and no users or roles"]
    directories = [node for node in top.get("nodes") or () if node.get("dir")]
    if directories and not any(node.get("nodes") for node in directories):
        warnings.append("all directories are empty: check that the GET had recursive=true")
    return Source(documents.from_listing(top, now), warnings)


def _read_directory(path: Path, wal_dir: Path | None) -> Source:
    names = {entry.name for entry in path.iterdir()}
    member = path / "member" if "member" in names else path
    if (member / "identity").exists():  # Only our etcd writes this file.
        message = f"{path} was not written by upstream etcd"
        raise MigrationError(message, "copy its data with a snapshot", command=f"{_RESTORE} FILE")
    if {"log", "conf"} <= names and "member" not in names:
        hint = "import a file from its snapshot directory, or export the keys"
        raise MigrationError(f"{path} is a data directory of etcd 0.4", hint, command=_EXPORT)
    if not names & {"member", "wal", "snap"}:
        what = "the data directory of a proxy" if "proxy" in names else "not a data directory"
        raise MigrationError(f"{path} is {what}", _ACCEPTED)
    if wal_dir is None and not (member / "wal").is_dir():
        raise MigrationError(f"{member} has no WAL", "name the WAL with --wal-dir")
    source = Source()
    index = _load_snapshot(member / "snap", source)
    log = wal.read_log(wal_dir or member / "wal", index)
    database = member / "snap" / "db"
    # Since etcdctl 3.3, a backup has a database, and lacks the entries that change members.
    _replay(log, source, is_shifted=log.is_backup and database.exists())
    if _has_v3_keys(database):
        source.warnings.append(
            "the v3 keys are not imported: move them first, "
            f"with etcdctl snapshot save and {_RESTORE}"
        )
    return source


def _load_snapshot(directory: Path, source: Source) -> int:
    """Load the newest intact snapshot, and return its index or 0."""
    paths = directory.iterdir() if directory.exists() else ()
    for path in sorted((path for path in paths if path.suffix == ".snap"), reverse=True):
        try:
            snapshot = wal.decode_snapshot(path.read_bytes())
        except ValueError as error:
            source.warnings.append(f"{path} is corrupt ({error}), so the WAL was used instead")
        else:
            source.tree = documents.from_store(json.loads(snapshot.store))
            return snapshot.applied
    return 0


def _replay(log: wal.Log, source: Source, is_shifted: bool) -> None:
    """Apply the log to the source's tree.

    `is_shifted` means that the log lacks the membership changes, and so the indexes that they used.
    """
    tree = source.tree
    if is_shifted:  # Without a snapshot, assume that the cluster began with one member.
        tree.index = tree.index or _FOUNDING_INDEXES
    uncertain: set[bytes] = set()
    for entry in log.entries[: log.committed]:
        request = replay.apply(tree, entry)
        if is_shifted and request is not None and request.depends_on_index:
            uncertain.add(b"/" + b"/".join(request.parts[1:]))
    if uncertain:
        source.warnings.append(
            "this backup loses count of the index if the cluster had several members or "
            "was restarted, which changes the results of in-order and prevIndex requests: check "
            f"{listed(uncertain)}, or import the data directory"
        )
    _replay_uncommitted(log.entries[log.committed :], source)
    if log.torn:
        source.warnings.append(f"an incomplete write was ignored: {log.torn}")


def _replay_uncommitted(uncommitted: list[wal.Entry], source: Source) -> None:
    tree = source.tree
    if len(tree.children(*replay.MEMBERS)) == 1:  # A sole member commits whatever it has logged.
        for entry in uncommitted:
            replay.apply(tree, entry)
    elif paths := {r.parts for r in map(replay.decode, uncommitted) if r and r.writes_keys}:
        source.warnings.append(
            "the last requests in the WAL are not known to be committed, and were left out: "
            f"{listed(b'/' + b'/'.join(parts[1:]) for parts in paths)}; to be sure of them, stop "
            "the member with SIGTERM while its cluster has a quorum"
        )


def _has_v3_keys(database: Path) -> bool:
    """Return whether the bbolt database is readable and has anything in its bucket `key`."""
    with (
        suppress(FileNotFoundError, ValueError, CorruptError),
        database.open("rb") as file,
        mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data,
    ):
        return any(True for _ in BoltReader(data).items(b"key"))
    return False
