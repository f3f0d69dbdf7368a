"""Publishing is refused for broken releases, wrong keys, tampered metadata or a wrong clock."""

import dataclasses
import fcntl
import hashlib
import os
import re
from pathlib import Path

import pytest

from release.errors import ManifestError, ReleaseError
from release.manifest import Policy, Release
from release.repository import (
    BusyError,
    DamagedError,
    Repository,
    RepositoryError,
    add,
    promote,
    refresh,
)
from release.signing.keys import ThresholdError
from release.signing.keys.source import generate
from release.testkit import (
    HOUR,
    NOW,
    ONE,
    TWO,
    make_release,
    make_repository,
    publish,
    reopened,
)
from services.lib import trust
from services.lib.trust.file_names import MANIFEST


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    return make_repository(tmp_path)


def _listing(directory: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(directory)): path.read_bytes()
        for path in directory.rglob("*")
        if path.is_file() and path.name != ".lock"
    }


def _lose(release: Release) -> None:
    (release.directory / "strake.efi").unlink()


def _truncate(release: Release) -> None:
    path = release.directory / "strake.efi"
    path.write_bytes(path.read_bytes()[:-1])


def _swap(release: Release) -> None:
    path = release.directory / "strake.efi"
    path.write_bytes(path.read_bytes().replace(b"3", b"4"))


def _add_extra_file(release: Release) -> None:
    (release.directory / "extra").write_text("x")


def _forge_name(release: Release) -> None:
    assert release.statements
    (release.statements / "strake.efi").write_text("x")


def _hide_statement(release: Release) -> None:
    assert release.statements
    (release.statements / ".hidden").write_text("x")


def _corrupt_manifest(release: Release) -> None:
    path = release.directory / MANIFEST
    path.write_bytes(path.read_bytes() + b" ")


def _forget_slot(release: Release) -> None:
    path = release.directory / MANIFEST
    path.write_bytes(path.read_bytes().replace(b'"kind":"slot"', b'"kind":"other"'))


@pytest.mark.parametrize(
    ("corrupt", "message"),
    [
        pytest.param(_lose, "strake.efi is missing", id="missing"),
        pytest.param(_truncate, "does not match its manifest entry", id="truncated"),
        pytest.param(_swap, "does not match its manifest entry", id="swapped"),
        pytest.param(_add_extra_file, "extra is not in the manifest", id="extra"),
        pytest.param(_forge_name, "cannot have this name", id="statement named like an artifact"),
        pytest.param(_hide_statement, "cannot have this name", id="hidden statement"),
        pytest.param(_corrupt_manifest, "not in canonical form", id="manifest"),
        pytest.param(_forget_slot, "expected one artifact of kind slot", id="no slot"),
    ],
)
def test_a_broken_release_is_not_published(
    repository: Repository, tmp_path: Path, corrupt: object, message: str
) -> None:
    release = make_release(tmp_path, ONE, repository.keys)
    assert callable(corrupt)
    corrupt(release)
    before = _listing(repository.store.directory)
    with pytest.raises(ReleaseError, match=message) as caught:
        add(repository, release, "alpha", Policy(), NOW)
    assert "\n" not in caught.value.message
    assert _listing(repository.store.directory) == before


def test_hard_linked_files_are_verified_too(repository: Repository, tmp_path: Path) -> None:
    release = dataclasses.replace(make_release(tmp_path, ONE, repository.keys), allow_hardlink=True)
    _swap(release)
    before = _listing(repository.store.directory)
    with pytest.raises(DamagedError, match="does not match its manifest entry"):
        add(repository, release, "alpha", Policy(), NOW)
    assert _listing(repository.store.directory) == before
    assert (release.directory / "strake.efi").exists()


def test_a_manifest_of_another_version(repository: Repository, tmp_path: Path) -> None:
    release = make_release(tmp_path, ONE, repository.keys)
    with pytest.raises(ManifestError, match=r"contains 324\.0\.0, not 325\.0\.0"):
        add(repository, Release(TWO, release.directory), "alpha", Policy(), NOW)


def test_a_barrier_above_the_release(repository: Repository, tmp_path: Path) -> None:
    release = make_release(tmp_path, ONE, repository.keys)
    with pytest.raises(ManifestError, match="the barrier"):
        add(repository, release, "alpha", Policy(barrier=TWO), NOW)


def test_unknown_channels_and_versions(repository: Repository, tmp_path: Path) -> None:
    release = publish(repository, tmp_path, ONE)
    with pytest.raises(RepositoryError, match="there is no channel gamma"):
        add(repository, release, "gamma", Policy(), NOW)
    for source, version in (("alpha", TWO), ("beta", ONE)):
        with pytest.raises(RepositoryError, match=f"{source} does not contain version {version}"):
            promote(repository, version, source, "stable", NOW)


def test_two_cuts_at_once(repository: Repository, tmp_path: Path) -> None:
    release = make_release(tmp_path, ONE, repository.keys)
    with (repository.store.directory / ".lock").open("r+b") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(BusyError, match=f"process {os.getpid()} is publishing"):
            add(repository, release, "alpha", Policy(), NOW)
    add(repository, release, "alpha", Policy(), NOW)


def test_a_wrong_key(repository: Repository, tmp_path: Path) -> None:
    path = repository.keys.path / "private/alpha-1.pem"
    path.unlink()
    generate(path)
    repository = reopened(repository)
    release = make_release(tmp_path, ONE, repository.keys)
    with pytest.raises(ThresholdError, match="do not meet the threshold of alpha") as caught:
        add(repository, release, "alpha", Policy(), NOW)
    assert "keys rotate" in caught.value.hint


def test_the_keyring_of_another_repository(repository: Repository, tmp_path: Path) -> None:
    other = make_repository(tmp_path / "other")
    stranger = Repository(repository.store.directory, other.keys)
    with pytest.raises(DamagedError, match="not signed with the keys of this keyring"):
        refresh(stranger, NOW + HOUR)


@pytest.mark.parametrize("name", ["timestamp.json", "snapshot.json", "targets.json", "alpha.json"])
def test_tampered_metadata_is_not_re_signed(
    repository: Repository, tmp_path: Path, name: str
) -> None:
    publish(repository, tmp_path, ONE)
    path = max(repository.store.metadata.glob(f"*{name}"))
    path.write_bytes(re.sub(rb'"version":\d', b'"version":9', path.read_bytes(), count=1))
    with pytest.raises(DamagedError):
        refresh(repository, NOW + HOUR)


@pytest.mark.parametrize("name", ["timestamp.json", "1.targets.json"])
def test_a_fifo_as_metadata_does_not_block(repository: Repository, name: str) -> None:
    path = repository.store.metadata / name
    path.unlink()
    os.mkfifo(path)
    with pytest.raises(OSError, match="not a file"):
        refresh(repository, NOW + HOUR)


def test_a_fifo_as_a_target_does_not_block(repository: Repository, tmp_path: Path) -> None:
    release = make_release(tmp_path, ONE, repository.keys)
    uki = release.directory / "strake.efi"
    name = f"{hashlib.sha256(uki.read_bytes()).hexdigest()}.{uki.name}"
    path = repository.store.targets / f"alpha/{ONE}/{name}"
    path.parent.mkdir(parents=True)
    os.mkfifo(path)
    with pytest.raises(OSError, match="not a file"):
        add(repository, release, "alpha", Policy(), NOW)


def test_a_clock_that_went_back(repository: Repository, tmp_path: Path) -> None:
    release = make_release(tmp_path, ONE, repository.keys)
    with pytest.raises(trust.ClockError, match="the system time is"):
        add(repository, release, "alpha", Policy(), NOW - HOUR)


def test_a_ceremony_that_is_behind_undoes_nothing(repository: Repository, tmp_path: Path) -> None:
    repository.keys.draft(NOW, ("targets",))
    repository.keys.sign(repository.keys.ceremony_keys())
    refresh(repository, NOW + HOUR)
    (repository.keys.path / "2.targets.json").unlink()
    assert refresh(repository, NOW + 2 * HOUR) == ("timestamp",)
    assert repository.state().targets.signed.version == 2


def test_the_hint_names_a_missing_key(repository: Repository) -> None:
    (repository.keys.path / "private/online-1.pem").unlink()
    with pytest.raises(ThresholdError) as caught:
        refresh(reopened(repository), NOW + HOUR)
    assert "online-1.pem" in caught.value.hint
