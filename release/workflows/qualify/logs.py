"""Find the logs of each try in a run's directory, and copy those of another host into it."""

import shutil
import tempfile
from collections.abc import Iterable
from pathlib import Path

from services.lib import files

CHECKS = "checks"
_FAILURE = "failure.txt"


def tries(directory: Path, check: str) -> list[Path]:
    """Return the directories of a check's tries, oldest first."""
    numbered = (path for path in (directory / CHECKS / check).glob("*") if path.name.isdecimal())
    return sorted(numbered, key=lambda path: int(path.name))


def next_try(directory: Path, check: str) -> Path:
    """Return the directory for a check's next try, without creating it."""
    last = max((int(path.name) for path in tries(directory, check)), default=0)
    return directory / CHECKS / check / str(last + 1)


def mark_failed(try_dir: Path, cause: str) -> None:
    """Record in a try's directory that it has failed, and why."""
    try_dir.mkdir(parents=True, exist_ok=True)
    files.write(try_dir / _FAILURE, f"{cause}\n".encode(errors="replace"))


def failed_tries(directory: Path, check: str) -> list[Path]:
    """Return the directories of a check's failed tries, oldest first."""
    return [try_dir for try_dir in tries(directory, check) if (try_dir / _FAILURE).is_file()]


def copy(source: Path, directory: Path, checks: Iterable[str]) -> None:
    """Add the tries of the run in `source` to `directory`, except those that it already has."""
    source = source.resolve()
    directory = directory.resolve()
    for check in checks:
        for try_dir in tries(source, check):
            contents = _contents(try_dir)
            if contents and contents not in map(_contents, tries(directory, check)):
                _copy_try(try_dir, contents, next_try(directory, check))


def _contents(try_dir: Path) -> dict[Path, str]:
    """Return the SHA-256 of each of a try's files, by relative path."""
    # A symbolic link from another host could put one of this host's keys into the report.
    regular = (path for path in try_dir.rglob("*") if path.is_file() and path.resolve() == path)
    return {path.relative_to(try_dir): files.sha256(path) for path in regular}


def _copy_try(source: Path, names: Iterable[Path], target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent) as work:
        staged = Path(work, target.name)
        for name in names:
            (staged / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(source / name, staged / name)
        staged.rename(target)
