"""Make another release of Debian the one that the main package list chooses.

The build reads only the locks beside the list. Those of each other release wait in a directory that
has its codename, such as os/packages/forky. Changing over and back again changes no file.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import product
from pathlib import Path

from services.lib import files
from services.lib.text import textfile
from tools.debian import codenames, package_list, source_lock, sources
from tools.debian import lock as locks
from tools.debian.errors import LockError

_FILES = ("packages.lock", sources.FILE, source_lock.NOTICES)
_CHOICE = re.compile(rf"(?m)^({codenames.CHOICE}\s*=\s*)[\"']\w+[\"']")


@contextmanager
def changed_to(path: Path, codename: str) -> Iterator[None]:
    """Change the list at `path` and its locks over. If the block fails, change them back.

    A release that has no locks yet starts with copies of the current ones.

    Raises:
        LockError: the list has no data for that release.
    """
    text = textfile.read(path, LockError)
    current, known = codenames.declared(text, str(path), LockError)
    if codename not in known:
        raise LockError(
            f"{path.name} has no data for Debian {codename}",
            f"choose one of {', '.join(known)}, or add [[only.{codename}.suite]] tables",
        )
    changes: dict[Path, bytes | None] = {}
    if codename != current:
        changes = _exchanged_locks(path.parent, current, codename)
        changes[path] = _CHOICE.sub(rf'\1"{codename}"', text, count=1).encode()
    before = {file: _content(file) for file in changes}
    try:
        _write(changes)
        package_list.load(path)
        yield
    except BaseException:
        _write(before)
        raise


def _exchanged_locks(directory: Path, old: str, new: str) -> dict[Path, bytes | None]:
    """Return the new contents of the lock files. None deletes a file."""
    changes: dict[Path, bytes | None] = {}
    for name, architecture in product(_FILES, locks.ARCHITECTURES):
        active, of_old, of_new = (
            locks.for_architecture(directory / folder / name, architecture)
            for folder in ("", old, new)
        )
        changes[of_old] = _content(active)
        changes[active] = _content(of_new) or _content(active)
        changes[of_new] = None
    return changes


def _content(path: Path) -> bytes | None:
    return path.read_bytes() if path.exists() else None


def _write(contents: dict[Path, bytes | None]) -> None:
    for path, content in contents.items():
        if content is not None:
            path.parent.mkdir(parents=True, exist_ok=True)
            files.write(path, content)
        elif path.exists():
            path.unlink()
            # Remove the directories that are empty now, such as forky/arm64 and forky.
            with suppress(OSError):
                path.parent.rmdir()
                path.parent.parent.rmdir()
