"""Cuts that are disturbed by a concurrent cut, a modified file, a signal or a full disk."""

import datetime
import errno
import fcntl
import os
import shutil
import stat
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from release.contents.artifacts import ArtifactSpec
from release.errors import ManifestError, ReleaseError
from release.manifest import Artifact, load_manifest
from release.repository import AlreadyPublishedError, DamagedError
from release.signing.sigstore import KeySigner
from release.source_tree.git import GitError, WorkTree
from release.workflows.cut import CutError, SideEffects, cut, published_versions, stage
from release.workflows.cut.signatures import SAMPLE_DIGEST
from release.workflows.cut.testkit import FIRST, NOW, FakeTree, assert_nothing_published
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST


def test_an_interrupted_cut_reports_the_commit_that_it_keeps(tree: FakeTree) -> None:
    messages: list[str] = []

    def say(text: str) -> None:
        messages.append(text)
        if text.startswith("sign"):
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        cut(
            tree.request(now=NOW + datetime.timedelta(days=1)),
            replace(tree.effects(), log=say, detail=say),
        )
    assert messages[-1] == "keeping the commit for 325.0.0: the next cut will reuse it"


def test_a_concurrent_cut_is_refused(tree: FakeTree) -> None:
    (tree.root / "dist").mkdir()
    with (tree.root / "dist/.cut.lock").open("w") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        with pytest.raises(CutError, match="another cut is in progress"):
            cut(tree.request(), tree.effects())
    assert_nothing_published(tree)
    assert cut(tree.request(), tree.effects()).version == FIRST


def _at(tree: FakeTree, moment: str, action: Callable[[], object]) -> SideEffects:
    """Return effects that call `action` when a progress message starts with `moment`."""

    def say(text: str) -> None:
        if text.startswith(moment):
            action()

    return replace(tree.effects(), log=say, detail=say)


def _clone(tree: FakeTree, place: Path) -> FakeTree:
    tree.git("clone", "-q", str(tree.root), str(place))
    return FakeTree(place)


def test_two_trees_cut_the_same_version_for_one_repository(tree: FakeTree, tmp_path: Path) -> None:
    other = _clone(tree, tmp_path / "elsewhere")
    refused = []

    def cut_too() -> None:
        request = tree.request()
        with pytest.raises(ReleaseError) as raised:
            cut(replace(request, root=other.root), other.effects())
        refused.append(raised.value.message)

    result = cut(tree.request(), _at(tree, "check verity", cut_too))
    place = tree.request().repository.store.directory
    assert refused == [f"another cut of {FIRST} for {place} is in progress"]
    assert published_versions(tree.request().repository) == {result.version}


def test_two_trees_cut_two_versions_for_one_repository(tree: FakeTree, tmp_path: Path) -> None:
    other = _clone(tree, tmp_path / "elsewhere")
    for name, value in (("user.name", "O"), ("user.email", "o@example.org")):
        other.git("config", name, value)
    later = tree.request(now=NOW + datetime.timedelta(days=1))

    def cut_too() -> None:
        cut(replace(later, root=other.root), other.effects())

    cut(tree.request(), _at(tree, "sign", cut_too))
    assert published_versions(later.repository) == {FIRST, Version(325, 0, 0)}


def test_stages_of_killed_cuts_are_removed(tree: FakeTree) -> None:
    directory = tree.request().repository.store.directory
    places = {
        name: directory.parent / f".{directory.name}-{name}"
        for name in (str(FIRST), "300.0.7", "acme", "acme-300.0.0")
    }
    for place in places.values():
        (place / "files").mkdir(parents=True)
        (place / "files/half").write_bytes(b"x")
    cut(tree.request(), tree.effects())
    assert {name for name, place in places.items() if place.exists()} == {"acme", "acme-300.0.0"}


def test_only_the_owner_can_access_a_stage(tree: FakeTree) -> None:
    directory = tree.request().repository.store.directory
    modes = []

    def inspect() -> None:
        modes.append(stat.S_IMODE((directory.parent / f".{directory.name}-{FIRST}").stat().st_mode))

    cut(tree.request(), _at(tree, "check verity", inspect))
    assert modes == [0o700]


def test_only_the_repository_needs_to_be_writable(
    tree: FakeTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = tree.request().repository.store.directory
    directory.mkdir()
    access = os.access

    def refuse(path: Path, mode: int) -> bool:
        return path != directory.parent and access(path, mode)

    monkeypatch.setattr(os, "access", refuse)
    seen: list[str] = []

    def inspect() -> None:
        assert not [path for path in directory.parent.iterdir() if path.name[0] == "."]
        seen.extend(path.name for path in directory.iterdir())

    cut(tree.request(), _at(tree, "check verity", inspect))
    assert seen == [f".repository-{FIRST}"]
    assert not list(directory.glob(".repository-*"))


@pytest.mark.costly
@pytest.mark.parametrize("moment", ["check identity", "sign", "publish"])
def test_a_file_that_changes_after_it_was_hashed(
    tree: FakeTree, monkeypatch: pytest.MonkeyPatch, moment: str
) -> None:
    """Only the digests that were checked are signed, and the changed file is not published."""
    directory = tree.request().repository.store.directory
    stage_files = directory.parent / f".{directory.name}-{FIRST}/files"
    name = f"strake_{FIRST}.qcow2"
    signed, before = set(), set()
    sign = KeySigner.sign_digest

    def noted(self: KeySigner, sha256: str) -> bytes:
        signed.add(sha256)
        return sign(self, sha256)

    def change() -> None:
        manifest = load_manifest(stage_files)
        before.update({manifest.digest, *(each.sha256 for each in manifest.artifacts)})
        (stage_files / name).write_bytes(b"another disk")

    monkeypatch.setattr(KeySigner, "sign_digest", noted)
    with pytest.raises(DamagedError, match=f"{name} does not match its manifest entry"):
        cut(tree.request(), _at(tree, moment, change))
    assert signed == before | {SAMPLE_DIGEST}
    assert_nothing_published(tree)


def test_a_manifest_that_changes_after_it_was_signed(tree: FakeTree) -> None:
    directory = tree.request().repository.store.directory
    stage_files = directory.parent / f".{directory.name}-{FIRST}/files"

    def change() -> None:
        manifest = load_manifest(stage_files)
        path = stage_files / MANIFEST
        path.write_bytes(replace(manifest, fields={"brand": "other"}).encode())

    with pytest.raises(ManifestError, match="changed after it was checked"):
        cut(tree.request(), _at(tree, "publish", change))
    assert_nothing_published(tree)


def test_a_version_that_cannot_be_committed(tree: FakeTree) -> None:
    """The version file is restored, so that the next cut finds a clean work tree."""
    when = NOW + datetime.timedelta(days=1)
    tree.git("config", "user.name", "")
    tree.git("config", "user.useConfigOnly", "true")
    with pytest.raises(GitError, match="version.toml cannot be committed"):
        cut(tree.request(now=when), tree.effects())
    assert tree.git("status", "--porcelain") == ""
    tree.git("config", "user.name", "T")
    assert cut(tree.request(now=when), tree.effects()).version == Version(325, 0, 0)


def test_a_cut_that_is_interrupted_while_it_commits(
    tree: FakeTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    when = NOW + datetime.timedelta(days=1)
    with monkeypatch.context() as patch:
        patch.setattr(WorkTree, "commit", _interrupt)
        with pytest.raises(KeyboardInterrupt):
            cut(tree.request(now=when), tree.effects())
    assert tree.git("status", "--porcelain") == ""
    assert cut(tree.request(now=when), tree.effects()).version == Version(325, 0, 0)


def _interrupt(*_: object) -> None:
    raise KeyboardInterrupt


def test_a_version_published_by_another_cut_in_the_meantime(tree: FakeTree, tmp_path: Path) -> None:
    request = tree.request()
    effects = tree.effects()

    def build(targets: Any) -> None:
        tree.build(targets)
        (tree.root / "dist/.cut.lock").rename(tree.root / "dist/other.lock")
        cut(tree.request(), tree.effects())

    with pytest.raises(AlreadyPublishedError):
        cut(request, replace(effects, build=build))
    assert published_versions(request.repository) == {FIRST}


def test_a_full_disk_is_detected_before_anything_is_written(
    tree: FakeTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    usage = shutil.disk_usage(tree.root)._replace(free=1 << 20)
    monkeypatch.setattr("release.workflows.cut.stage.shutil.disk_usage", lambda _: usage)
    with pytest.raises(ReleaseError, match="the disk has 1 MiB left"):
        cut(tree.request(), tree.effects())
    assert_nothing_published(tree)


def test_a_disk_that_fills_during_staging(tree: FakeTree, monkeypatch: pytest.MonkeyPatch) -> None:
    copy = stage._copy
    copies_left = iter(range(3))

    def fill(spec: ArtifactSpec, root: Path, at: stage.Stage) -> Artifact:
        if next(copies_left, None) is None:
            raise OSError(28, "No space left on device", str(at.files))
        return copy(spec, root, at)

    monkeypatch.setattr(stage, "_copy", fill)
    with pytest.raises(ReleaseError, match="the disk is full") as raised:
        cut(tree.request(), tree.effects())
    assert "nothing was published" in raised.value.hint
    assert_nothing_published(tree)


@pytest.mark.costly
@pytest.mark.parametrize("moment", ["check identity", "check verity", "sign"])
def test_a_disk_that_fills_after_staging(tree: FakeTree, moment: str) -> None:
    """The OSError has no file name here, so the message names the stage."""

    def fill() -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with pytest.raises(ReleaseError, match=f"-{FIRST}/files: the disk is full") as raised:
        cut(tree.request(), _at(tree, moment, fill))
    assert "nothing was published" in raised.value.hint
    assert_nothing_published(tree)
    assert cut(tree.request(), tree.effects()).version == FIRST
