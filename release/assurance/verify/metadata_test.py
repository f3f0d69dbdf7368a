"""Checks of the server's metadata files, including by a client that pins a newer root."""

import shutil
from pathlib import Path

import pytest

from release.assurance.verify.metadata import check_published_metadata
from release.repository import refresh
from release.signing.keys import KeyDirectory
from release.testkit import (
    HOUR,
    NOW,
    fail_on_prompt,
    make_repository,
    publish,
    reopened,
    rotate_online_key,
)
from services.lib import trust
from services.lib.release.version import Version
from services.lib.trust.layout import MAX_RECENT_RELEASES


def renew(keys: KeyDirectory) -> KeyDirectory:
    """Sign a new version of the root with the same content, without publishing it."""
    keys.draft(NOW, ("root",))
    keys.sign(keys.ceremony_keys())
    return KeyDirectory(keys.path, fail_on_prompt)


def problems(directory: Path, keys: KeyDirectory) -> list[str]:
    root = sorted(keys.path.glob("*.root.json"))[-1].read_bytes()
    source = trust.Source.at(str(directory))
    with trust.session(keys.path.parent / "cache", root, source, NOW + HOUR) as session:
        return [each.path for each in check_published_metadata(session)]


def test_a_role_without_a_hash_in_the_snapshot_is_checked(tmp_path: Path) -> None:
    """The role of an old release is replaced with the role of another release."""
    repository = make_repository(tmp_path)
    for day in range(1, MAX_RECENT_RELEASES + 2):
        publish(repository, tmp_path, Version(day, 0, 0))
    directory = repository.store.directory
    assert problems(directory, repository.keys) == []
    metadata = directory / "metadata"
    shutil.copyfile(metadata / "1.alpha-2.0.0.json", metadata / "1.alpha-1.0.0.json")
    assert problems(directory, repository.keys) == ["metadata/1.alpha-1.0.0.json"]


@pytest.mark.parametrize("newer", [1, 2])
def test_a_root_may_be_published_later(tmp_path: Path, newer: int) -> None:
    repository = make_repository(tmp_path)
    keys = repository.keys
    for _ in range(newer):
        keys = renew(keys)
    assert problems(repository.store.directory, keys) == []


@pytest.mark.parametrize("renewed", [False, True], ids=["the newest", "one between"])
def test_a_missing_root_that_clients_need_is_reported(tmp_path: Path, renewed: bool) -> None:
    repository = make_repository(tmp_path)
    if renewed:
        renew(renew(repository.keys))
    else:
        rotate_online_key(repository.keys, NOW + HOUR)
    refresh(reopened(repository), NOW + HOUR)
    missing = repository.store.metadata / "2.root.json"
    missing.unlink()
    assert problems(repository.store.directory, repository.keys) == ["metadata/2.root.json"]
