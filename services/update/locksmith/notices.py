"""Why a reboot is postponed and why the lock is still held, in files for `strakectl status`."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

from services.lib import files
from services.lib.errors import StrakeError

POSTPONED = Path("/run/strake/reboot-postponed.json")
HOLDING = Path("/run/strake/reboot-lock-held.json")


@dataclass(frozen=True, slots=True)
class Notice:
    """A reason, what to do about it, and the holders of the lock if they are the reason."""

    message: str
    hint: str = ""
    holders: tuple[Mapping[str, object], ...] = ()


def load(path: Path) -> Notice | None:
    """Return the notice in a file, if there is one."""
    try:
        document = json.loads(path.read_bytes())
        return Notice(document["message"], document["hint"], tuple(document["holders"]))
    except (OSError, ValueError, KeyError, TypeError):
        return None


def post(path: Path, error: StrakeError) -> None:
    """Publish an error. It is logged only if it differs from the last one in more than numbers."""
    notice = Notice(error.message, error.hint, getattr(error, "holders", ()))
    last = load(path)
    if last is None or _gist(last.message) != _gist(notice.message):
        print(f"{notice.message}; {notice.hint}" if notice.hint else notice.message, flush=True)
    with contextlib.suppress(OSError):
        files.write(path, json.dumps(asdict(notice)).encode(), mode=0o644)


def clear(path: Path) -> None:
    """Remove a notice."""
    path.unlink(missing_ok=True)


def _gist(message: str) -> str:
    return "".join(char for char in message if not char.isdigit())
