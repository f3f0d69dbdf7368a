"""The log: one JSON object per line, or text for people.

Fields travel in `extra={"fields": {...}}`. Names of levels and fields are those of etcd's log,
so that what reads one reads the other.
"""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from services.etcd.server.errors import OptionError
from services.etcd.server.log_rotation import RotatedFile, Rotation

ROOT = "strake.etcd"
_LEVELS = {"debug": 10, "info": 20, "warn": 30, "error": 40, "panic": 50, "fatal": 50}
_NAMES = {number: name for name, number in _LEVELS.items()}
_STREAMS = frozenset({"default", "stderr", "stdout"})


def _stamp(record: logging.LogRecord) -> str:
    when = datetime.fromtimestamp(record.created, UTC)
    return when.strftime("%Y-%m-%dT%H:%M:%S.%f") + "Z"


class JsonFormatter(logging.Formatter):
    """One object per line."""

    def format(self, record: logging.LogRecord) -> str:
        row = {
            "level": _NAMES.get(record.levelno, "info"),
            "ts": _stamp(record),
            "logger": record.name.removeprefix(ROOT + "."),
            "caller": f"{Path(record.pathname).parent.name}/{record.filename}:{record.lineno}",
            "msg": record.getMessage(),
            **getattr(record, "fields", {}),
        }
        if record.exc_info:
            row["stacktrace"] = self.formatException(record.exc_info)
        return json.dumps(row, default=str, separators=(",", ":"))


class ConsoleFormatter(logging.Formatter):
    """Records as text for people."""

    def format(self, record: logging.LogRecord) -> str:
        fields = " ".join(f"{key}={value}" for key, value in getattr(record, "fields", {}).items())
        level = _NAMES.get(record.levelno, "info").upper()
        name = record.name.removeprefix(ROOT + ".")
        text = f"{_stamp(record)} {level:5} {name}: {record.getMessage()} {fields}".rstrip()
        return f"{text}\n{self.formatException(record.exc_info)}" if record.exc_info else text


def configure(
    level: str, form: str, outputs: Sequence[str], rotation: Rotation | None = None
) -> None:
    """Set the log up; files are rotated if that is said.

    Raises OptionError: an output cannot be opened, or there is not one file to rotate.
    """
    if rotation is not None and sum(output not in _STREAMS for output in outputs) != 1:
        raise OptionError("--enable-log-rotation needs a single file in --log-outputs")
    root = logging.getLogger(ROOT)
    root.setLevel(_LEVELS[level])
    root.propagate = False
    formatter = JsonFormatter() if form == "json" else ConsoleFormatter()
    for handler in list(root.handlers):
        root.removeHandler(handler)
    for output in outputs:
        handler = _handler(output, rotation)
        handler.setFormatter(formatter)
        root.addHandler(handler)


def _handler(output: str, rotation: Rotation | None) -> logging.Handler:
    if output in _STREAMS:
        return logging.StreamHandler(sys.stdout if output == "stdout" else sys.stderr)
    try:
        if rotation is not None:
            return RotatedFile(output, rotation)
        return logging.FileHandler(output)
    except OSError as error:
        raise OptionError(f"--log-outputs: {output}: {error.strerror}") from error
