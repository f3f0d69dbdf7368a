"""The record and the work directory of each build.

A running build holds a lock on its work directory, so a record that says "running" without that
lock belongs to a build that was killed.
"""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from services.containers.host import paths
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.runtime import locks
from services.lib.text.times import rfc3339

FORMAT = 1
DIRECTORY = paths.STATE / "builds"
_KEPT = 50
_RUNNING = {"ActiveState": "active", "SubState": "running"}
_SUCCEEDED = {"ActiveState": "inactive", "SubState": "exited"}
_FAILED = {"ActiveState": "failed", "SubState": "failed"}
_INTERRUPTED = "the build was interrupted"

Entry = dict[str, Any]


@contextmanager
def recorded(entry: Entry) -> Iterator[Path]:
    """List the build in `gear list-builds` while the block runs, and with its outcome afterwards.

    Yield a work directory for it, which is emptied at the end.
    """
    paths.make_directory(DIRECTORY)
    top = paths.real(DIRECTORY)
    _remove_old_builds(top)
    work = top / str(time.time_ns())

    def save() -> None:
        files.write(work.with_suffix(".json"), json.dumps({"Format": FORMAT, **entry}).encode())

    with ExitStack() as stack:
        # This keeps `leftovers` from seeing the new directory before it is locked.
        with locks.held(top, shared=True):
            work.mkdir()
            stack.enter_context(locks.held(work))
        try:
            entry.update(_RUNNING, Started=rfc3339(time.time()))
            save()
            yield work
            entry.update(_SUCCEEDED)
        except BaseException as error:
            message = error.message if isinstance(error, StrakeError) else str(error)
            entry.update(_FAILED, Error=message or _INTERRUPTED)
            raise
        finally:
            entry["Finished"] = rfc3339(time.time())
            _empty(work)
            # A full disk must not hide the build's own outcome.
            with suppress(OSError):
                save()
            work.rmdir()


def _remove_old_builds(top: Path) -> None:
    for leftover in leftovers():
        shutil.rmtree(leftover, ignore_errors=True)
    kept_records = _KEPT - 1  # This build adds one.
    for old in sorted(top.glob("*.json"))[:-kept_records]:
        has_work_directory = old.with_suffix("").exists()
        if not has_work_directory:
            old.unlink(missing_ok=True)


def _empty(work: Path) -> None:
    for child in work.iterdir():
        if child.is_dir():
            files.remove_tree(child)
        else:
            child.unlink()


def entries() -> list[Entry]:
    """Return the recent builds, oldest first."""
    found = []
    for path in sorted(paths.real(DIRECTORY).glob("*.json")):
        running = locks.is_held(path.with_suffix(""))
        with suppress(FileNotFoundError, ValueError):
            entry = json.loads(path.read_bytes())
            entry.pop("Format", None)
            if entry["SubState"] == _RUNNING["SubState"] and not running:
                entry.update(_FAILED, Error=_INTERRUPTED)
            found.append(entry)
    return found


def leftovers() -> list[Path]:
    """Return the work directories of builds that were killed."""
    if not (top := paths.real(DIRECTORY)).is_dir():
        return []
    with locks.held(top):
        return [path for path in top.iterdir() if path.is_dir() and not locks.is_held(path)]
