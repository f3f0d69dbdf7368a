"""Size-based log rotation, configured by `--log-rotation-config-json`.

Rotated files have a timestamp in their name, as in `etcd-2026-01-31T08-05-59.123.log`. They are
optionally compressed, and deleted by count or by age.
"""

from __future__ import annotations

import contextlib
import gzip
import logging.handlers
import os
import shutil
import threading
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from services.etcd.client.errors import OptionError
from services.lib.files import atomic_writer

_MEBIBYTE = 1 << 20
_STAMP = "%Y-%m-%dT%H-%M-%S"
_DEFAULT_SIZE = 100


@dataclass(frozen=True, slots=True)
class Rotation:
    """Rotation settings: the maximum file size, and the age and count limits (0 is unlimited)."""

    size: int = _DEFAULT_SIZE * _MEBIBYTE
    days: int = 0
    files: int = 0
    local_time: bool = False
    compress: bool = False


def read_rotation(settings: Mapping[str, Any]) -> Rotation:
    """Validate the JSON object of --log-rotation-config-json. Raises OptionError."""
    numbers = {name: settings.get(name, 0) for name in ("maxsize", "maxage", "maxbackups")}
    switches = {name: settings.get(name, False) for name in ("localtime", "compress")}
    for values, kind, expected in (
        (numbers, int, "a non-negative integer"),
        (switches, bool, "true or false"),
    ):
        for name, value in values.items():
            if type(value) is not kind or value < 0:
                raise OptionError(f"--log-rotation-config-json: {name} must be {expected}")
    return Rotation(
        size=(numbers["maxsize"] or _DEFAULT_SIZE) * _MEBIBYTE,
        days=numbers["maxage"],
        files=numbers["maxbackups"],
        local_time=switches["localtime"],
        compress=switches["compress"],
    )


class RotatedFile(logging.handlers.RotatingFileHandler):
    """A log handler that rotates its file at the size limit."""

    def __init__(self, path: str, rotation: Rotation) -> None:
        """Open the log file. Raises OSError."""
        super().__init__(path, maxBytes=rotation.size)
        self._rotation = rotation
        self._path = Path(path)
        self._cleanup_lock = threading.Lock()
        self.cleanup_thread: threading.Thread | None = None
        """The most recent thread that deletes and compresses rotated files."""

    def doRollover(self) -> None:
        # If rotation fails, let the file grow rather than lose messages.
        with contextlib.suppress(OSError):
            self._rotate(datetime.now(None if self._rotation.local_time else UTC))

    def _rotate(self, now: datetime) -> None:
        stamp = f"{now:{_STAMP}}.{now.microsecond // 1000:03}"
        rotated = self._path.with_name(f"{self._path.stem}-{stamp}{self._path.suffix}")
        with contextlib.suppress(FileNotFoundError):  # the file was deleted externally
            self._path.rename(rotated)
        old_stream = self.stream
        self.stream = self._open()
        if old_stream is not None:
            os.fchmod(self.stream.fileno(), os.fstat(old_stream.fileno()).st_mode & 0o777)
            old_stream.close()
        # Compression can take seconds and must not block logging.
        self.cleanup_thread = threading.Thread(
            target=self._clean_up, args=(now.replace(tzinfo=None),), name="old logs", daemon=True
        )
        self.cleanup_thread.start()

    def _clean_up(self, now: datetime) -> None:
        """Delete rotated files beyond the limits and compress the rest, under a lock."""
        with self._cleanup_lock, contextlib.suppress(OSError):
            to_compress: list[Path] = []
            for position, (when, path) in enumerate(sorted(self._rotated_files(), reverse=True)):
                too_many = 0 < self._rotation.files <= position
                too_old = self._rotation.days > 0 and now - when > timedelta(self._rotation.days)
                if too_many or too_old:
                    path.unlink(missing_ok=True)
                elif self._rotation.compress and path.suffix != ".gz":
                    to_compress.append(path)
            for path in to_compress:  # compress last, after the deletions have freed disk space
                _compress(path)

    def _rotated_files(self) -> list[tuple[datetime, Path]]:
        prefix = f"{self._path.stem}-"
        suffix = self._path.suffix
        rotated: list[tuple[datetime, Path]] = []
        for path in self._path.parent.iterdir():
            name = path.name.removesuffix(".gz")
            if name.startswith(prefix) and name.endswith(suffix):
                stamp = name[len(prefix) : len(name) - len(suffix)]
                try:
                    rotated.append((datetime.strptime(stamp, f"{_STAMP}.%f"), path))
                except ValueError:
                    continue  # not a rotated log file
        return rotated


def _compress(path: Path) -> None:
    temporary = path.with_name(f"{path.name}.tmp")
    compressed = path.with_name(f"{path.name}.gz")
    with (
        path.open("rb") as plain,
        atomic_writer(compressed, mode=path.stat().st_mode & 0o777, temporary=temporary) as file,
        gzip.open(file, "wb") as target,
    ):
        shutil.copyfileobj(plain, target)
    path.unlink()
