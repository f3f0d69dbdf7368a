"""Fault injection: if publishing fails at any step, clients see the old or the new state."""

import errno
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from release.manifest import Policy
from release.repository import DiskFullError, Repository, add, refresh, withdraw
from release.repository.store import DirectoryTransaction
from release.testkit import (
    HOUR,
    NOW,
    ONE,
    TWO,
    make_release,
    make_repository,
    pinned_root,
    rotate_online_key,
)
from services.lib import trust


class _PowerCutError(BaseException):
    """A simulated power cut. The tests also disable the rollback."""


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    repository = make_repository(tmp_path)
    add(repository, make_release(tmp_path, ONE, repository.keys), "alpha", Policy(), NOW)
    return repository


@contextmanager
def _failing(step: int, fault: Callable[[], BaseException]) -> Iterator[list[int]]:
    """Make the `step`-th disk write operation raise `fault()`. Yield the operation counter."""
    count = [0]
    opens = Path.open

    def guarded(function: Callable[..., object]) -> Callable[..., object]:
        def call(*arguments: object, **named: object) -> object:
            reads = function is opens and arguments[1:] == ("rb",)
            count[0] += not reads
            if count[0] == step and not reads:
                raise fault()
            return function(*arguments, **named)

        return call

    with pytest.MonkeyPatch.context() as patch:
        for name in ("fsync", "link"):
            patch.setattr(os, name, guarded(getattr(os, name)))
        for name in ("rename", "mkdir", "open"):
            patch.setattr(Path, name, guarded(getattr(Path, name)))
        yield count


def _no_space() -> OSError:
    return OSError(errno.ENOSPC, "No space left on device")


def _seen(repository: Repository, scratch: Path) -> object:
    """Return the newest version that a new client finds, after downloading all its files."""
    directory = repository.store.directory
    shutil.rmtree(scratch, ignore_errors=True)
    root = pinned_root(repository.keys)
    source = trust.Source.at(str(directory))
    with trust.session(scratch / "cache", root, source, NOW + HOUR) as session:
        current = session.channel("alpha").current
        assert current is not None
        for target in session.files("alpha", current.version):
            session.fetch(target, scratch / "file")
        return current.version


def _steps_of_a_cut(repository: Repository, release: object) -> int:
    with _failing(0, lambda: OSError()) as count:
        add(repository, release, "alpha", Policy(), NOW + HOUR)  # type: ignore[arg-type]
    return count[0]


@pytest.mark.costly
def test_disk_full_at_any_step(repository: Repository, tmp_path: Path) -> None:
    release = make_release(tmp_path, TWO, repository.keys)
    pristine = tmp_path / "pristine"
    shutil.copytree(repository.store.directory, pristine)
    steps = _steps_of_a_cut(repository, release)
    assert steps > 20
    for step in range(1, steps + 1):
        shutil.rmtree(repository.store.directory)
        shutil.copytree(pristine, repository.store.directory)
        before = _listing(repository)
        with _failing(step, _no_space), pytest.raises((DiskFullError, OSError)) as caught:
            add(repository, release, "alpha", Policy(), NOW + HOUR)
        after = _seen(repository, tmp_path / "client")
        if step < steps:
            assert "nothing was published" in str(caught.value), step
            assert after == ONE, step
            assert _listing(repository) == before, f"step {step} left something behind"
        else:
            assert not isinstance(caught.value, DiskFullError), "it was published"
            assert after == TWO


@pytest.mark.costly
def test_power_cut_at_any_step(repository: Repository, tmp_path: Path) -> None:
    release = make_release(tmp_path, TWO, repository.keys)
    pristine = tmp_path / "pristine"
    shutil.copytree(repository.store.directory, pristine)
    steps = _steps_of_a_cut(repository, release)
    for step in range(1, steps + 1):
        shutil.rmtree(repository.store.directory)
        shutil.copytree(pristine, repository.store.directory)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(DirectoryTransaction, "undo", lambda self: None)
            with pytest.raises(_PowerCutError), _failing(step, _PowerCutError):
                add(repository, release, "alpha", Policy(), NOW + HOUR)
        seen = _seen(repository, tmp_path / "client")
        assert seen == (ONE if step < steps else TWO), step
        if seen == ONE:
            add(repository, release, "alpha", Policy(), NOW + HOUR)
        assert _seen(repository, tmp_path / "client") == TWO


@pytest.mark.costly
def test_disk_full_at_any_step_of_a_withdrawal(repository: Repository, tmp_path: Path) -> None:
    add(repository, make_release(tmp_path, TWO, repository.keys), "alpha", Policy(), NOW)
    pristine = tmp_path / "pristine"
    shutil.copytree(repository.store.directory, pristine)
    with _failing(0, lambda: OSError()) as count:
        withdraw(repository, TWO, "broken", NOW + HOUR)
    steps = count[0]
    assert steps > 5
    for step in range(1, steps):
        shutil.rmtree(repository.store.directory)
        shutil.copytree(pristine, repository.store.directory)
        before = _listing(repository)
        with _failing(step, _no_space), pytest.raises(DiskFullError):
            withdraw(repository, TWO, "broken", NOW + HOUR)
        assert _seen(repository, tmp_path / "client") == TWO, step
        assert _listing(repository) == before, step
        withdraw(repository, TWO, "broken", NOW + HOUR)
        assert _seen(repository, tmp_path / "client") == ONE, step


@pytest.mark.parametrize("when", ["before", "after"])
def test_interrupted_at_the_moment_of_publishing(
    repository: Repository, tmp_path: Path, when: str
) -> None:
    """A signal handler can run between any two instructions. It must not undo a commit."""
    release = make_release(tmp_path, TWO, repository.keys)
    rename = Path.rename

    def interrupted(self: Path, target: Path) -> Path:
        if Path(target).name != "timestamp.json":
            return rename(self, target)
        if when == "after":
            rename(self, target)
        raise KeyboardInterrupt

    before = _listing(repository)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Path, "rename", interrupted)
        with pytest.raises(KeyboardInterrupt):
            add(repository, release, "alpha", Policy(), NOW + HOUR)
    assert _seen(repository, tmp_path / "client") == (TWO if when == "after" else ONE)
    assert (_listing(repository) == before) == (when == "before")


@pytest.mark.costly
def test_power_cut_while_the_online_key_is_replaced(repository: Repository, tmp_path: Path) -> None:
    """This change takes two renames. The next refresh repairs a crash between them."""
    rotated = Repository(repository.store.directory, rotate_online_key(repository.keys, NOW))
    pristine = tmp_path / "pristine"
    shutil.copytree(repository.store.directory, pristine)
    with _failing(0, lambda: OSError()) as count:
        refresh(rotated, NOW + HOUR)
    for step in range(1, count[0] + 1):
        shutil.rmtree(repository.store.directory)
        shutil.copytree(pristine, repository.store.directory)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(DirectoryTransaction, "undo", lambda self: None)
            with pytest.raises(_PowerCutError), _failing(step, _PowerCutError):
                refresh(rotated, NOW + HOUR)
        refresh(rotated, NOW + HOUR)
        assert _seen(rotated, tmp_path / "client") == ONE, step


def _listing(repository: Repository) -> set[str]:
    directory = repository.store.directory
    return {str(path.relative_to(directory)) for path in directory.rglob("*")}
