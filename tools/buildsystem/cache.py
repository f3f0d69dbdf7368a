"""Content-addressed cache directories that `./strake` creates once and reuses."""

from __future__ import annotations

import hashlib
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.proc import network_env, run
from services.lib.runtime import locks

INSTALL_TIMEOUT_S = 600.0


class CacheError(StrakeError):
    """The cache cannot be written."""


def content_key(parts: Iterable[bytes]) -> str:
    """Return a cache key for these inputs and the running interpreter's version."""
    digest = hashlib.sha256(sys.version.encode())
    for part in parts:
        digest.update(b"%d\0%b" % (len(part), part))
    return digest.hexdigest()[:32]


def create_once(target: Path, populate: Callable[[Path], None]) -> None:
    """Create a directory atomically, unless it exists. Concurrent callers wait for the first.

    Args:
        populate: fills a temporary directory, which is then renamed to `target`. Its exceptions
            propagate.

    Raises:
        CacheError: the directory cannot be written.
    """
    if target.is_dir():
        return
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        with locks.held(target.parent / ".lock", create=0o666):
            if not target.is_dir():
                _create(target, populate)
    except OSError as error:
        raise CacheError(
            f"{error.filename or target.parent}: {error.strerror or error}",
            "make sure that the cache is writable and has free space",
        ) from error


def _create(target: Path, populate: Callable[[Path], None]) -> None:
    staging = Path(tempfile.mkdtemp(prefix=".making-", dir=target.parent))
    try:
        populate(staging)
        os.replace(staging, target)
    finally:
        shutil.rmtree(staging, ignore_errors=True)


def install_locked(lock: Path, cache: Path, what: str, python: str = "") -> Path:
    """Return the directory below `cache` with a lock's packages, installing them on first use.

    Args:
        what: a description of the packages, for the progress message.
        python: the CPython version to install for. Defaults to the running interpreter's.

    Raises:
        CacheError: the cache cannot be written.
        ProgramError: pip failed.
    """
    target = cache / content_key([lock.read_bytes() + python.encode()])

    def install(staging: Path) -> None:
        print(f"installing {what} (first use only)", file=sys.stderr)
        argv = [sys.executable, *pip_install(lock, staging, python)]
        run(argv, env={**network_env(), **pip_env()}, timeout=INSTALL_TIMEOUT_S)

    create_once(target, install)
    return target


def pip_install(lock: Path, target: Path, python: str) -> list[str]:
    """Return Python's arguments that install exactly a lock's wheels for a CPython version."""
    return [
        "-m", "pip", "install", "-qq", "--disable-pip-version-check",
        "--require-hashes", "--no-deps",
        "--only-binary", ":all:",
        *(["--python-version", python] if python else []),
        "--target", str(target),
        "-r", str(lock),
    ]  # fmt: skip


def pip_env() -> dict[str, str]:
    """Return the environment variables from which pip gets the user's settings and index."""
    names = ("PIP_", "HOME")
    return {name: value for name, value in os.environ.items() if name.startswith(names)}
