"""A backup is an SQLite file, followed by a line with its SHA-256, which SQLite ignores.

That line is the *trailer*. A backup also has its own application ID in SQLite's header, which says
that the trailer must be there. A plain database, or a backup that an earlier version of the server
wrote, has neither. The ID tells those apart from a backup whose trailer was cut off.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
import sqlite3
from pathlib import Path

from services.update_server.errors import DamagedError

_ID_OFFSET = 68
"""Where SQLite's header has the application ID."""
_APPLICATION_ID = b"UpdB"
_LABEL = b"\nupdate-server backup sha256:"
_SHA256_HEX_DIGITS = 64
_TRAILER_SIZE = len(_LABEL) + _SHA256_HEX_DIGITS + len(b"\n")


def seal(file: Path) -> None:
    """Verify a closed SQLite file, and turn it into a backup. Raises DamagedError."""
    _verify(file)
    with file.open("r+b") as opened:
        os.pwrite(opened.fileno(), _APPLICATION_ID, _ID_OFFSET)
        opened.seek(0, os.SEEK_END)
        opened.write(_trailer(file))


def unpack(backup: Path, target: Path) -> bool:
    """Copy a backup or a database to a verified SQLite file. Return whether it had a checksum.

    Raises:
        DamagedError: the file is not intact.
    """
    target.touch(0o600)
    shutil.copyfile(backup, target)
    trailer_offset = max(target.stat().st_size - _TRAILER_SIZE, 0)
    with target.open("r+b") as opened:
        trailer = os.pread(opened.fileno(), _TRAILER_SIZE, trailer_offset)
        application_id = os.pread(opened.fileno(), len(_APPLICATION_ID), _ID_OFFSET)
        sealed = application_id == _APPLICATION_ID or trailer.startswith(_LABEL)
        if sealed:
            opened.truncate(trailer_offset)
            if trailer != _trailer(target):
                raise DamagedError("its checksum does not match")
            no_id = bytes(len(_APPLICATION_ID))
            os.pwrite(opened.fileno(), no_id, _ID_OFFSET)
    # The newest changes of a plain database may still be in its write-ahead log.
    if not sealed and Path(f"{backup}-wal").exists():
        shutil.copyfile(f"{backup}-wal", f"{target}-wal")
    _verify(target)
    return sealed


def _trailer(file: Path) -> bytes:
    with file.open("rb") as opened:
        return _LABEL + hashlib.file_digest(opened, "sha256").hexdigest().encode() + b"\n"


def _verify(file: Path) -> None:
    try:
        with contextlib.closing(sqlite3.connect(file)) as db:
            (result,) = db.execute("PRAGMA integrity_check(1)").fetchone()
            (page_size,) = db.execute("PRAGMA page_size").fetchone()
    except (sqlite3.Error, UnicodeError) as error:
        raise DamagedError(f"SQLite cannot read it: {error}") from error
    if file.stat().st_size % page_size:
        raise DamagedError("it is truncated")
    if result != "ok":
        raise DamagedError(f"the database is damaged: {result.splitlines()[-1]}")
