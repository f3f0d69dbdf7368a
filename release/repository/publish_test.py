"""Repository operations, and their effect on clients."""

import dataclasses
import datetime
import errno
import os
import stat
from pathlib import Path

import pytest

from release.errors import ManifestError
from release.manifest import Policy
from release.repository import (
    AlreadyPublishedError,
    DamagedError,
    Repository,
    RepositoryError,
    add,
    promote,
    refresh,
    roll_out,
    withdraw,
)
from release.signing.keys import KeyDirectory
from release.testkit import (
    HOUR,
    NOW,
    ONE,
    THREE,
    TWO,
    Mirror,
    channel_of,
    fail_on_prompt,
    make_keys,
    make_release,
    make_repository,
    pinned_root,
    publish,
)
from services.lib import trust
from services.lib.release.version import Version


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    return make_repository(tmp_path)


def test_a_client_finds_a_release_with_its_policy(repository: Repository, tmp_path: Path) -> None:
    release = make_release(tmp_path, ONE, repository.keys)
    read: list[int] = []
    policy = Policy(barrier=ONE, rollout=25)
    change = add(repository, release, "alpha", policy, NOW, read.append)
    offer = change.state.channel("alpha").require(release.version)
    assert sum(read) == sum(
        path.stat().st_size
        for folder in (release.directory, release.statements)
        if folder
        for path in folder.iterdir()
    )
    seen = channel_of(repository, "alpha")
    assert seen.current == offer
    assert (offer.barrier, offer.rollout, offer.since) == (ONE, 25, NOW)
    assert offer.slot.name == "strake.root.erofs"
    assert offer.uki.size == len(b"strake.efi 324.0.0") * 50


def test_files_are_hard_linked_if_allowed(repository: Repository, tmp_path: Path) -> None:
    release = dataclasses.replace(make_release(tmp_path, ONE, repository.keys), allow_hardlink=True)
    source = release.directory / "strake.efi"
    source.chmod(0o600)
    number = source.stat().st_ino
    linked = release.directory / "strake.raw.zst"
    linked.rename(tmp_path / "elsewhere")
    linked.symlink_to(tmp_path / "elsewhere")
    add(repository, release, "alpha", Policy(), NOW)
    published = next(repository.store.targets.glob("alpha/*/*.strake.efi"))
    assert published.stat().st_ino == number
    assert stat.S_IMODE(published.stat().st_mode) == 0o644
    disk = next(repository.store.targets.glob("alpha/*/*.strake.raw.zst"))
    assert not disk.is_symlink()
    assert disk.read_bytes() == (tmp_path / "elsewhere").read_bytes()


def test_the_newest_version_is_current_whatever_the_order(
    repository: Repository, tmp_path: Path
) -> None:
    for version in (TWO, THREE, ONE):
        publish(repository, tmp_path, version)
    assert [offer.version for offer in channel_of(repository, "alpha").offers] == [THREE, TWO, ONE]


def test_promotion_does_not_change_the_files(repository: Repository, tmp_path: Path) -> None:
    publish(repository, tmp_path, ONE)
    alpha = channel_of(repository, "alpha").current
    promote(repository, ONE, "alpha", "beta", NOW + HOUR)
    promote(repository, ONE, "beta", "stable", NOW + 2 * HOUR, rollout=10)
    for name, since, rollout in (("beta", HOUR, 100), ("stable", 2 * HOUR, 10)):
        offer = channel_of(repository, name, NOW + 2 * HOUR).current
        assert alpha is not None
        assert offer is not None
        assert (offer.manifest, offer.slot, offer.uki) == (alpha.manifest, alpha.slot, alpha.uki)
        assert (offer.since, offer.rollout) == (NOW + since, rollout)
    links = [path.stat().st_nlink for path in repository.store.targets.glob("alpha/*/*")]
    assert set(links) == {3}, "one copy on disk for three channels"


def test_promotion_copies_files_of_another_user(
    repository: Repository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With fs.protected_hardlinks, Linux refuses to link a file that the user cannot write."""

    def refuse(*_: object, **__: object) -> None:
        raise PermissionError(errno.EPERM, "Operation not permitted")

    publish(repository, tmp_path, ONE)
    monkeypatch.setattr(os, "link", refuse)
    promote(repository, ONE, "alpha", "beta", NOW + HOUR)
    alpha, beta = (channel_of(repository, name, NOW + HOUR).current for name in ("alpha", "beta"))
    assert alpha is not None
    assert beta is not None
    assert beta.manifest == alpha.manifest
    for path in repository.store.targets.glob("alpha/*/*"):
        same = repository.store.targets / "beta" / path.parent.name / path.name
        assert same.read_bytes() == path.read_bytes()


@pytest.mark.parametrize(
    ("folder", "modes"), [(0o755, {0o755, 0o644}), (0o2775, {0o2775, 0o664})], ids=["own", "group"]
)
def test_permissions_do_not_depend_on_the_umask(
    folder: int, modes: set[int], tmp_path: Path
) -> None:
    directory = tmp_path / "repository"
    directory.mkdir()
    directory.chmod(folder)
    before = os.umask(0o077)
    try:
        publish(make_repository(tmp_path), tmp_path, ONE)
    finally:
        os.umask(before)
    assert {stat.S_IMODE(path.stat().st_mode) for path in directory.rglob("*")} == modes


def _policy_in(repository: Repository, channel: str, now: datetime.datetime) -> Policy:
    offer = channel_of(repository, channel, now).current
    assert offer is not None
    return Policy(offer.barrier, offer.rollout)


def test_promotion_inherits_the_policy_by_default(repository: Repository, tmp_path: Path) -> None:
    release = make_release(tmp_path, TWO, repository.keys)
    add(repository, release, "alpha", Policy(ONE, 40), NOW)
    promote(repository, TWO, "alpha", "beta", NOW + HOUR, rollout=10)
    assert _policy_in(repository, "beta", NOW + HOUR) == Policy(ONE, 10)
    promote(repository, TWO, "alpha", "stable", NOW + HOUR, barrier=TWO)
    assert _policy_in(repository, "stable", NOW + HOUR) == Policy(TWO, 40)


def test_a_release_is_rolled_out_step_by_step(repository: Repository, tmp_path: Path) -> None:
    release = make_release(tmp_path, TWO, repository.keys)
    add(repository, release, "alpha", Policy(ONE, 10), NOW)
    before = channel_of(repository, "alpha").current
    assert before is not None
    files = {path for path in repository.store.targets.rglob("*") if path.is_file()}
    for hours, share in enumerate((50, 0, 100), 1):
        moment = NOW + hours * HOUR
        offer = (
            roll_out(repository, TWO, "alpha", moment, share).state.channel("alpha").require(TWO)
        )
        assert channel_of(repository, "alpha", moment).current == offer
        assert offer == dataclasses.replace(before, rollout=share)
    change = roll_out(repository, TWO, "alpha", NOW + 4 * HOUR, barrier=TWO)
    assert change.state.channel("alpha").require(TWO).rollout == 100
    assert {path for path in repository.store.targets.rglob("*") if path.is_file()} == files


def test_invalid_rollouts_are_refused(repository: Repository, tmp_path: Path) -> None:
    publish(repository, tmp_path, ONE)
    with pytest.raises(RepositoryError, match=r"alpha does not contain version 325\.0\.0"):
        roll_out(repository, TWO, "alpha", NOW, 50)
    with pytest.raises(ManifestError, match="newer than the release"):
        roll_out(repository, ONE, "alpha", NOW, 50, TWO)
    with pytest.raises(ManifestError, match="must be a percentage"):
        roll_out(repository, ONE, "alpha", NOW, 101)
    assert _policy_in(repository, "alpha", NOW) == Policy(rollout=100)


def test_promotion_verifies_all_files(repository: Repository, tmp_path: Path) -> None:
    publish(repository, tmp_path, ONE)
    path = next(repository.store.targets.glob("alpha/*/*.strake.efi"))
    path.write_bytes(path.read_bytes()[:-1] + b"?")
    with pytest.raises(DamagedError, match="does not match the signed metadata of alpha"):
        promote(repository, ONE, "alpha", "beta", NOW)
    assert channel_of(repository, "beta").current is None


def test_a_withdrawn_release_is_not_offered_and_never_comes_back(
    repository: Repository, tmp_path: Path
) -> None:
    release = publish(repository, tmp_path, ONE)
    other = publish(repository, tmp_path, TWO)
    promote(repository, TWO, "alpha", "beta", NOW)
    assert withdraw(repository, TWO, " does\nnot boot ", NOW + HOUR).channels == ("alpha", "beta")
    seen = channel_of(repository, "alpha", NOW + HOUR)
    assert seen.current is not None
    assert seen.current.version == ONE
    assert [(each.version, each.why) for each in seen.withdrawn] == [(TWO, "does not boot")]
    assert channel_of(repository, "beta", NOW + HOUR).current is None
    with pytest.raises(AlreadyPublishedError, match="withdrawn from alpha: does not boot"):
        add(repository, other, "alpha", Policy(), NOW + HOUR)
    with pytest.raises(RepositoryError, match="no channel contains"):
        withdraw(repository, TWO, "does not boot", NOW + HOUR)
    with pytest.raises(RepositoryError, match="needs a reason"):
        withdraw(repository, ONE, " ", NOW + HOUR)
    assert release.version == ONE


def test_a_version_cannot_be_reused(repository: Repository, tmp_path: Path) -> None:
    release = publish(repository, tmp_path, ONE)
    with pytest.raises(AlreadyPublishedError, match="already in alpha"):
        add(repository, release, "alpha", Policy(), NOW)
    changed = make_release(
        tmp_path / "again",
        ONE,
        repository.keys,
        {
            "strake.root.erofs": b"1",
            "strake.efi": b"2",
        },
    )
    with pytest.raises(AlreadyPublishedError, match="with different content"):
        add(repository, changed, "beta", Policy(), NOW)
    add(repository, release, "beta", Policy(), NOW)


def test_channels_exist_before_their_first_release(tmp_path: Path) -> None:
    """Other TUF clients fail on a missing role, so each channel with available keys is created."""
    keys = make_keys(tmp_path / "keys")
    (keys.path / "private/stable-1.pem").unlink()
    repository = Repository(tmp_path / "repository", KeyDirectory(keys.path, fail_on_prompt))
    assert {"alpha", "beta"} < set(refresh(repository, NOW))
    assert channel_of(repository, "beta").offers == ()
    with pytest.raises(trust.NotFoundError, match="no channel stable"):
        channel_of(repository, "stable")


def test_bytes_fetched_by_a_client(repository: Repository, tmp_path: Path) -> None:
    """With 12 releases, a check costs under 20 KB with an empty cache, and then under 1 KB."""
    names = {f"strake-{number}.raw.zst": bytes([number]) for number in range(20)}
    files = {"strake.root.erofs": b"1", "strake.efi": b"2", **names}
    for number in range(12):
        version = Version(324 + number, 0, 0)
        add(
            repository,
            make_release(tmp_path, version, repository.keys, files),
            "alpha",
            Policy(),
            NOW,
        )
    mirror = Mirror()
    mirror.copy(repository.store.directory)
    root = pinned_root(repository.keys)
    sent = []
    for _ in range(2):
        mirror.fetched.clear()
        with trust.session(tmp_path / "client", root, mirror.source, NOW) as session:
            assert len(session.channel("alpha").offers) == 12
        sent.append(sum(size for _, size in mirror.fetched))
    assert sent[0] < 20_000
    assert sent[1] < 1_000
