"""Waiting for changes in directories, with inotify(7)."""

from __future__ import annotations

import asyncio
import ctypes
import os
import struct
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

_CLOSE_WRITE = 8
_MOVED_FROM = 64
_MOVED_TO = 128
_CREATE = 256
_DELETE = 512
_DELETE_SELF = 1024
_EVENTS = _CLOSE_WRITE | _MOVED_FROM | _MOVED_TO | _CREATE | _DELETE | _DELETE_SELF
_ONLY_DIRECTORY = 0x01000000
_EVENT = struct.Struct("iIII")
"""The header of `struct inotify_event`: watch, mask, cookie, and the length of the name after
it."""
_libc = ctypes.CDLL(None, use_errno=True)


class Watcher:
    """Sets an event when something is created, written or removed at one of some paths."""

    def __init__(self, changed: asyncio.Event) -> None:
        """Raises OSError."""
        self._changed = changed
        self._descriptor = _libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        if self._descriptor < 0:
            raise OSError(ctypes.get_errno(), f"inotify: {os.strerror(ctypes.get_errno())}")
        self._names: dict[int, set[bytes]] = {}
        """For each watch, the entries of its directory that matter. `*` stands for all."""
        asyncio.get_running_loop().add_reader(self._descriptor, self._read)

    def watch(self, paths: Iterable[Path]) -> None:
        """Replace the watched paths, whose last part may be `*`. Call this again after a change.

        If a path's directory does not exist, its creation counts as a change.
        """
        names: dict[int, set[bytes]] = {}
        for path in paths:
            # For /run/crun/*, watch / for `run`, /run for `crun`, and /run/crun for everything. In
            # this order, a directory that is created meanwhile is either found or reported.
            for directory, name in zip(reversed(path.parents), path.parts[1:], strict=True):
                mask = _EVENTS | _ONLY_DIRECTORY
                watch = _libc.inotify_add_watch(self._descriptor, bytes(directory), mask)
                if watch < 0:
                    break
                names.setdefault(watch, set()).add(os.fsencode(name))
        for watch in self._names.keys() - names.keys():
            _libc.inotify_rm_watch(self._descriptor, watch)
        self._names = names

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._descriptor)
        os.close(self._descriptor)

    def _read(self) -> None:
        with suppress(BlockingIOError):
            data = os.read(self._descriptor, 1 << 14)
            offset = 0
            while offset < len(data):
                watch, _, _, length = _EVENT.unpack_from(data, offset)
                name_start = offset + _EVENT.size
                offset = name_start + length
                name = data[name_start:offset].rstrip(b"\0")
                has_lost_events = watch < 0
                wanted = self._names.get(watch, set())
                if has_lost_events or name in wanted or b"*" in wanted:
                    self._changed.set()
