"""A log file that is set aside when it is full.

Old files keep the time in their names, as in `etcd-2026-01-31T08-05-59.123.log`, and may be
compressed; the oldest go by number or by age. Settings are those of `--log-rotation-config-json`.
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

from services.etcd.server.errors import OptionError

_MEBIBYTE = 1 << 20
_STAMP = "%Y-%m-%dT%H-%M-%S"
_DEFAULT_SIZE = 100


@dataclass(frozen=True, slots=True)
class Rotation:
    """When a file is full, and what stays of old ones; 0 keeps them all."""

    size: int = _DEFAULT_SIZE * _MEBIBYTE
    days: int = 0
    files: int = 0
    local_time: bool = False
    compress: bool = False


def read_rotation(settings: Mapping[str, Any]) -> Rotation:
    """The settings of the flag. Raises OptionError."""
    numbers = {name: settings.get(name, 0) for name in ("maxsize", "maxage", "maxbackups")}
    switches = {name: settings.get(name, False) for name in ("localtime", "compress")}
    for found, kind, wanted in (
        (numbers, int, "a whole number"),
        (switches, bool, "true or false"),
    ):
        for name, value in found.items():
            if type(value) is not kind or value < 0:
                raise OptionError(f"--log-rotation-config-json: {name} must be {wanted}")
    return Rotation(
        (numbers["maxsize"] or _DEFAULT_SIZE) * _MEBIBYTE,
        numbers["maxage"],
        numbers["maxbackups"],
        switches["localtime"],
        switches["compress"],
    )


class RotatedFile(logging.handlers.RotatingFileHandler):
    """A log file that is set aside when it is full."""

    def __init__(self, path: str, rotation: Rotation) -> None:
        """Raises OSError: the file cannot be opened."""
        super().__init__(path, maxBytes=rotation.size)
        self._rotation = rotation
        self._path = Path(path)
        self._tidy_lock = threading.Lock()
        self.tidying: threading.Thread | None = None
        """What looks after old files, while it does."""

    def doRollover(self) -> None:
        # What cannot be set aside goes on growing: better than to lose messages.
        with contextlib.suppress(OSError):
            self._set_aside(datetime.now(None if self._rotation.local_time else UTC))

    def _set_aside(self, now: datetime) -> None:
        stamp = f"{now:{_STAMP}}.{now.microsecond // 1000:03}"
        aside = self._path.with_name(f"{self._path.stem}-{stamp}{self._path.suffix}")
        with contextlib.suppress(FileNotFoundError):  # somebody removed it
            self._path.rename(aside)
        full, self.stream = self.stream, self._open()
        if full is not None:
            os.fchmod(self.stream.fileno(), os.fstat(full.fileno()).st_mode & 0o777)
            full.close()
        # Who logs must not wait for what takes seconds.
        self.tidying = threading.Thread(
            target=self._tidy, args=(now.replace(tzinfo=None),), name="old logs", daemon=True
        )
        self.tidying.start()

    def _tidy(self, now: datetime) -> None:
        """Remove what is too old or too much, and compress the rest, one thread at a time."""
        with self._tidy_lock, contextlib.suppress(OSError):
            kept: list[Path] = []
            for place, (when, path) in enumerate(sorted(self._old(), reverse=True)):
                too_many = 0 < self._rotation.files <= place
                too_old = self._rotation.days > 0 and now - when > timedelta(self._rotation.days)
                if too_many or too_old:
                    path.unlink(missing_ok=True)
                elif self._rotation.compress and path.suffix != ".gz":
                    kept.append(path)
            for path in kept:  # last: it needs room, which the others have made
                _compress(path)

    def _old(self) -> list[tuple[datetime, Path]]:
        start, end = f"{self._path.stem}-", self._path.suffix
        found: list[tuple[datetime, Path]] = []
        for path in self._path.parent.iterdir():
            name = path.name.removesuffix(".gz")
            if name.startswith(start) and name.endswith(end):
                stamp = name[len(start) : len(name) - len(end)]
                try:
                    found.append((datetime.strptime(stamp, f"{_STAMP}.%f"), path))
                except ValueError:
                    continue  # somebody else's file
        return found


def _compress(path: Path) -> None:
    draft, packed = path.with_name(f"{path.name}.tmp"), path.with_name(f"{path.name}.gz")
    try:
        with path.open("rb") as plain, gzip.open(draft, "wb") as target:
            draft.chmod(path.stat().st_mode & 0o777)
            shutil.copyfileobj(plain, target)
        draft.replace(packed)
    finally:
        draft.unlink(missing_ok=True)
    path.unlink()
