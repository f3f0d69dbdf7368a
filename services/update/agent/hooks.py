"""Drain hooks: executables in /etc/strake/drain.d that run before an update reboot.

Hooks run in name order. Like health checks, each has a timeout of 60 seconds, unless its leading
comment has a line such as `# timeout: 300`. A hook that fails or times out blocks the reboot.
A file that is not executable is skipped, and named in the log and in `strakectl status`.
"""

from __future__ import annotations

import contextlib
import re
import stat
from collections.abc import Iterator
from pathlib import Path

from services.lib import proc
from services.update.errors import UpdateError

DRAIN = Path("/etc/strake/drain.d")
HEALTH = Path("/etc/strake/health.d")
"""The owner's health checks. They are not run here, but `skipped` is called for them too."""
_TIMEOUT_S = 60
_TIMEOUT_COMMENT = re.compile(r"# timeout: (\d{1,6})\s*", re.ASCII)


class HookError(UpdateError):
    """A drain hook failed or timed out, which blocks the reboot."""


def drain(directory: Path = DRAIN) -> None:
    """Run all drain hooks.

    Raises:
        HookError: a hook failed. The remaining hooks were not run.
    """
    for note in skipped(directory, "drain hook"):
        print(note, flush=True)
    for path in hooks(directory):
        print(f"drain: {path}", flush=True)
        try:
            proc.run([path], timeout=hook_timeout(path), on_line=_print)
        except (proc.ProgramNotFound, OSError) as error:
            raise HookError(
                f"{path} blocked the reboot: {error}",
                "a script must begin with a line such as #!/bin/sh, and have Unix line endings",
            ) from error
        except proc.ProgramError as error:
            raise HookError(
                f"{path} blocked the reboot: {error.message}",
                "the reboot is retried after the next update check",
            ) from error


def hooks(directory: Path) -> Iterator[Path]:
    """Yield the executables in a directory, sorted by name."""
    return (path for path in _entries(directory) if _is_executable(path))


def skipped(directory: Path, kind: str) -> Iterator[str]:
    """Yield a note for each file that looks like a hook but cannot be run.

    `kind` begins the note, such as "drain hook". A hidden file or a link to /dev/null gets no note,
    because the owner does not mean it to run.
    """
    for path in _entries(directory):
        if path.name.startswith(".") or _is_executable(path):
            continue
        try:
            mode = path.stat().st_mode
        except FileNotFoundError:
            yield f"{kind} {path} is skipped: it links to a file that does not exist"
        except OSError:
            continue  # The caller of `strakectl status` may lack the permission.
        else:
            if stat.S_ISREG(mode):
                yield f"{kind} {path} is skipped: it is not executable; run chmod +x on it"


def total_timeout(directory: Path) -> int:
    """Return the longest time that the hooks can take together, in seconds."""
    return sum(map(hook_timeout, hooks(directory)))


def hook_timeout(path: Path) -> int:
    """Return a hook's timeout in seconds."""
    with contextlib.suppress(OSError), path.open("rb") as file:
        for raw in file:
            if not raw.startswith(b"#"):
                break
            if match := _TIMEOUT_COMMENT.fullmatch(raw.decode("utf-8", "replace")):
                return int(match[1])
    return _TIMEOUT_S


def _entries(directory: Path) -> list[Path]:
    try:
        return sorted(directory.iterdir(), key=lambda path: path.name)
    except OSError:
        return []


def _is_executable(path: Path) -> bool:
    """Return whether root can execute a file, regardless of the calling user."""
    try:
        mode = path.stat().st_mode
    except OSError:
        return False
    return stat.S_ISREG(mode) and bool(mode & 0o111)


def _print(line: str) -> None:
    print(line, flush=True)
