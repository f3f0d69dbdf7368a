"""Locks between processes, with flock(2). A lock ends with its block, or with its process."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def held(
    path: Path,
    *,
    create: int | None = None,
    shared: bool = False,
    on_wait: Callable[[], object] | None = None,
    busy: Exception | None = None,
) -> Iterator[int]:
    """Wait for the lock on a directory or a file, and yield its descriptor. Raises OSError.

    Args:
        create: the mode of a lock file, which is created if it is missing. Without it, `path` is
            an existing directory.
        on_wait: called before waiting, if the lock is taken.
        busy: raised instead of waiting.
    """
    flags = os.O_RDONLY | os.O_DIRECTORY if create is None else os.O_RDWR | os.O_CREAT
    descriptor = os.open(path, flags, create or 0)
    try:
        if not try_lock(descriptor, shared=shared):
            if busy:
                raise busy
            if on_wait:
                on_wait()
            fcntl.flock(descriptor, fcntl.LOCK_SH if shared else fcntl.LOCK_EX)
        yield descriptor
    finally:
        os.close(descriptor)


def try_lock(descriptor: int, *, shared: bool = False) -> bool:
    """Try to take a lock, and return whether that succeeded. Closing the file releases it."""
    try:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def is_held(path: Path) -> bool:
    """Return whether a path has an exclusive lock. One that does not exist has none."""
    try:
        descriptor = os.open(path, os.O_RDONLY)
    except FileNotFoundError:
        return False
    try:
        return not try_lock(descriptor, shared=True)
    finally:
        os.close(descriptor)
