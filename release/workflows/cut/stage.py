"""The staging directory of a cut, which holds the manifest and the renamed artifacts."""

import errno
import hashlib
import os
import shutil
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from release.canonical import Json
from release.contents.artifacts import ArtifactSpec
from release.errors import ReleaseError
from release.manifest import Artifact, Kind, Manifest, describe_file
from services.lib.release.version import Version, VersionError, parse_version
from services.lib.runtime import locks
from services.lib.text.sizes import mebibytes
from services.lib.trust.file_names import MANIFEST

_LOCK = ".lock"
_HEADROOM = 64 << 20
_CHUNK = 1 << 20


class StageError(ReleaseError):
    """Staging failed: a build output is missing, the disk is full, or the stage is locked."""


@dataclass(frozen=True, slots=True)
class Stage:
    """The temporary directories of a release in progress. They are removed when the cut ends."""

    files: Path
    statements: Path


@contextmanager
def staging(repository: Path, version: Version) -> Iterator[Stage]:
    """Create a stage on the repository's file system, and always remove it afterwards.

    Stale stages of killed cuts are removed first. Only the owner can access a stage, because its
    files are later hard-linked into the repository.

    Raises:
        StageError: another source tree is cutting the same version, or the disk is full.
    """
    directory = _stage_parent(repository) / f".{repository.name}-{version}"
    with report_full_disk(directory):
        directory.parent.mkdir(parents=True, exist_ok=True)
        _remove_stale(repository)
        lock = _try_lock(directory)
    if lock is None:
        raise StageError(
            f"another cut of {version} for {repository} is in progress", "wait for it to finish"
        )
    try:
        with report_full_disk(directory):
            stage = Stage(directory / "files", directory / "statements")
            stage.files.mkdir()
            stage.statements.mkdir()
        yield stage
    finally:
        shutil.rmtree(directory, ignore_errors=True)
        os.close(lock)


def _stage_parent(repository: Path) -> Path:
    """Return the directory in which to create stages.

    This is the parent of the repository, or the repository itself if the parent is not writable.
    """
    beside = repository.parent
    return repository if repository.is_dir() and not os.access(beside, os.W_OK) else beside


@contextmanager
def report_full_disk(directory: Path) -> Iterator[None]:
    """Convert ENOSPC and EDQUOT into a StageError that says that nothing was published."""
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            hint = "free space, then run the command again; nothing was published"
            raise StageError(f"{directory}: the disk is full", hint) from error
        raise


def _remove_stale(repository: Path) -> None:
    """Remove the stages that killed cuts left behind."""
    prefix = f".{repository.name}-"
    for directory in _stage_parent(repository).glob(f"{prefix}*.*.*"):
        try:
            parse_version(directory.name.removeprefix(prefix))
        except VersionError:
            continue
        lock = _try_lock(directory)
        if lock is not None:
            shutil.rmtree(directory, ignore_errors=True)
            os.close(lock)


def _try_lock(directory: Path) -> int | None:
    """Create and lock a stage directory.

    Return the file descriptor that holds the lock, or None if another cut holds it.
    """
    while True:
        directory.mkdir(mode=0o700, exist_ok=True)
        path = directory / _LOCK
        try:
            lock = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        except FileNotFoundError:  # Another cut has just removed the directory.
            continue
        if not locks.try_lock(lock):
            os.close(lock)
            return None
        # The previous holder may have removed the lock file in the meantime.
        if path.exists() and os.path.samestat(os.fstat(lock), path.stat()):
            return lock
        os.close(lock)


def check_free_space(specs: tuple[ArtifactSpec, ...], root: Path, repository: Path) -> None:
    """Check that there is enough free space to stage and publish the release.

    Raises:
        StageError: there is not enough free space.
    """
    need = sum(spec.path(root).stat().st_size for spec in specs) + _HEADROOM
    repository.parent.mkdir(parents=True, exist_ok=True)
    directory = repository if repository.exists() else repository.parent
    if directory.stat().st_dev != repository.parent.stat().st_dev:
        # The repository is a separate mount, so staged files must be copied rather than linked.
        need *= 2
    free = min(shutil.disk_usage(path).free for path in (directory, repository.parent))
    if free < need:
        raise StageError(
            f"{directory}: the disk has {mebibytes(free)} left, a release needs {mebibytes(need)}",
            "free space; nothing was published",
        )


def collect(specs: tuple[ArtifactSpec, ...], root: Path, stage: Stage) -> tuple[Artifact, ...]:
    """Copy the build outputs into the stage under their published names, hashing them on the way.

    Return their manifest entries.

    Raises:
        StageError: a build output is missing.
    """
    for spec in specs:
        if not spec.path(root).is_file():
            raise StageError(
                f"{spec.address} did not produce {spec.file}", "build that target alone to see why"
            )
    with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
        return tuple(pool.map(lambda spec: _copy(spec, root, stage), specs))


def _copy(spec: ArtifactSpec, root: Path, stage: Stage) -> Artifact:
    # Copy rather than hard-link, because the next build may overwrite the file in place.
    digest = hashlib.sha256()
    with spec.path(root).open("rb") as reader, (stage.files / spec.name).open("wb") as writer:
        while chunk := reader.read(_CHUNK):
            digest.update(chunk)
            writer.write(chunk)
        size = writer.tell()
    return Artifact(spec.name, digest.hexdigest(), size, spec.kind)


def finish(
    stage: Stage,
    version: Version,
    artifacts: tuple[Artifact, ...],
    notes: tuple[str, str],
    fields: Mapping[str, Json],
) -> Manifest:
    """Write the release notes, given as (file name, text), and then the manifest."""
    name, text = notes
    (stage.files / name).write_text(text, "utf-8")
    manifest = Manifest(
        version, (*artifacts, describe_file(stage.files / name, Kind.NOTES)), dict(fields)
    )
    (stage.files / MANIFEST).write_bytes(manifest.encode())
    return manifest
