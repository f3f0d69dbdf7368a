"""A channel with 300 releases: the size of an update check, and lookups in the archive role."""

import datetime
import shutil
from pathlib import Path

import pytest
from tuf.api.metadata import Targets
from tuf.ngclient import Updater

from release.manifest import Policy
from release.repository import Repository, add, collect_garbage, promote, refresh, withdraw
from release.repository.documents import with_offer
from release.repository.edit import Edit
from release.repository.testkit_large_channel import SHA, VERSIONS, offer, publish_all
from release.testkit import (
    DAY,
    HOUR,
    NOW,
    ONE,
    Mirror,
    channel_of,
    make_release,
    make_repository,
    pinned_root,
    publish,
)
from services.lib import trust
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import MAX_RECENT_RELEASES, WITHDRAWN, target_path


@pytest.fixture(
    scope="module", params=[False, True], ids=["current format", "format of release 351"]
)
def published(
    tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> Repository:
    """Return a repository with 300 synthetic releases and one real release after them."""
    directory = tmp_path_factory.mktemp("published")
    made = make_repository(directory)
    publish_all(made, NOW, legacy_format=request.param)
    publish(made, directory, ONE)
    return made


@pytest.fixture
def repository(published: Repository, tmp_path: Path) -> Repository:
    """Return a copy of the repository that a test may modify."""
    shutil.copytree(published.store.directory, tmp_path / "repository")
    return Repository(tmp_path / "repository", published.keys)


class CountingClient:
    """A client that counts the bytes that it downloads."""

    def __init__(self, repository: Repository) -> None:
        self.directory = repository.store.directory
        self.root = pinned_root(repository.keys)
        self.cache = self.directory.parent / "machine"
        self.mirror = Mirror()

    def check(self, now: datetime.datetime, running: Version) -> int:
        """Check for updates like the update agent, and return the bytes of metadata fetched."""
        self.mirror.copy(self.directory)
        self.mirror.fetched.clear()
        with trust.session(self.cache, self.root, self.mirror.source, now) as session:
            newest = session.channel("alpha", running).current
            assert newest is not None
            if newest.version > running:
                assert session.files("alpha", newest.version)
        return sum(size for _, size in self.mirror.fetched)


@pytest.mark.costly
def test_bytes_fetched_by_an_update_check(repository: Repository, tmp_path: Path) -> None:
    machine = CountingClient(repository)
    assert machine.check(NOW, VERSIONS[-1]) < 50_000, "new release, empty cache"
    assert machine.check(NOW, ONE) < 1_000, "no new release"
    promote(repository, ONE, "alpha", "beta", NOW + HOUR)
    assert machine.check(NOW + HOUR, ONE) < 20_000, "new release in another channel"
    two = Version(325, 0, 0)
    files = {f"strake_{two}-{n}.raw.zst": b"x" for n in range(26)}
    files |= {"strake.root.erofs": b"1", "strake.efi": b"2"}
    release = make_release(tmp_path, two, repository.keys, files)
    add(repository, release, "alpha", Policy(), NOW + HOUR)
    assert machine.check(NOW + HOUR, ONE) < 50_000, "new release"


@pytest.mark.costly
def test_every_release_is_found(published: Repository, tmp_path: Path) -> None:
    source = trust.Source.at(str(published.store.directory))
    root = pinned_root(published.keys)
    with trust.session(tmp_path / "client", root, source, NOW) as session:
        releases = [each.version for each in session.channel("alpha").offers]
        assert releases == [ONE, *reversed(VERSIONS)]
        assert len(session.channel("alpha", VERSIONS[0]).offers) == MAX_RECENT_RELEASES
        assert len(session.channel("alpha", ONE, VERSIONS[-1]).offers) == MAX_RECENT_RELEASES
        assert session.channel("alpha", ONE, VERSIONS[0]).offer(VERSIONS[0]) is not None
        for version in (VERSIONS[0], VERSIONS[-MAX_RECENT_RELEASES], VERSIONS[-1]):
            assert len(session.files("alpha", version)) == 56
            assert session.find(target_path("alpha", version, MANIFEST)) is not None
        assert session.find("alpha/999.0.0/manifest.json") is None


@pytest.mark.costly
def test_other_tuf_clients_find_old_releases(published: Repository, tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    source = trust.Source.at(str(published.store.directory))
    root = pinned_root(published.keys)
    client = Updater(
        str(tmp_path / "other"), source.metadata, fetcher=source.fetcher, bootstrap=root
    )
    client._trusted_set.reference_time = NOW
    for path in (f"alpha/1.0.0/{MANIFEST}", "alpha/2.0.0/strake_2.0.0-55.raw.zst"):
        found = client.get_targetinfo(path)
        assert found is not None
        assert found.hashes == {"sha256": SHA}


def test_old_releases_are_promoted_and_withdrawn(tmp_path: Path) -> None:
    repository = make_repository(tmp_path)
    publish(repository, tmp_path, Version(1, 0, 0))
    for day in range(2, MAX_RECENT_RELEASES + 3):
        publish(repository, tmp_path, Version(day, 0, 0))
    first, second = Version(1, 0, 0), Version(2, 0, 0)
    promote(repository, first, "alpha", "beta", NOW + HOUR)
    current = channel_of(repository, "beta", NOW + HOUR).current
    assert current is not None
    assert current.version == first
    withdraw(repository, first, "too old", NOW + HOUR, ("alpha",))
    releases = channel_of(repository, "alpha", NOW + HOUR)
    assert [gone.version for gone in releases.withdrawn] == [first]
    assert releases.offer(first) is None
    assert releases.offer(second) is not None
    collect_garbage(repository, NOW + HOUR)
    gone = collect_garbage(repository, NOW + HOUR + 14 * DAY).removed
    assert any(path.startswith("targets/alpha/1.0.0/") for path in gone)
    assert not any(path.startswith("targets/alpha/2.0.0/") for path in gone)


@pytest.mark.costly
def test_old_withdrawals_move_to_the_archive(tmp_path: Path) -> None:
    repository = make_repository(tmp_path)
    for day in range(1, MAX_RECENT_RELEASES + 4):
        publish(repository, tmp_path, Version(day, 0, 0))
        withdraw(repository, Version(day, 0, 0), f"reason {day}", NOW)
    root, source = pinned_root(repository.keys), trust.Source.at(str(repository.store.directory))
    with trust.session(tmp_path / "client", root, source, NOW) as session:
        role = session.role("alpha")
        assert role is not None
        assert len(role.unrecognized_fields[WITHDRAWN]) == MAX_RECENT_RELEASES
        whys = [gone.why for gone in session.channel("alpha").withdrawn]
        assert whys == [f"reason {day}" for day in range(1, MAX_RECENT_RELEASES + 4)]


def test_a_machine_below_the_barrier_reads_the_archive(tmp_path: Path) -> None:
    """A machine that is too old for all recent releases also sees the archived releases."""
    repository = make_repository(tmp_path)
    with repository.store.transaction() as transaction:
        edit = Edit(repository.store, repository.keys, transaction, NOW)
        releases = Targets()
        for day in range(1, 31):
            barrier = Version(10, 0, 0) if day > 10 else None
            releases = with_offer(releases, "alpha", offer(Version(day, 0, 0), NOW, barrier))
            edit.set(f"alpha-{day}.0.0", Targets())
        edit.set_releases("alpha", releases)
        edit.publish()
    root, source = pinned_root(repository.keys), trust.Source.at(str(repository.store.directory))
    with trust.session(tmp_path / "client", root, source, NOW) as session:
        assert len(session.channel("alpha", Version(9, 0, 0)).offers) == 30
        assert len(session.channel("alpha", Version(10, 0, 0)).offers) == MAX_RECENT_RELEASES
        assert len(session.channel("alpha", Version(30, 0, 0)).offers) == MAX_RECENT_RELEASES


def test_releases_do_not_expire_while_others_are_cut(tmp_path: Path) -> None:
    """A cut re-signs the channel role, but not the roles of the older releases."""
    repository = make_repository(tmp_path)
    publish(repository, tmp_path, ONE)
    later = NOW
    for week in range(1, 16):
        later = NOW + week * 7 * DAY
        refresh(repository, later)
        release = make_release(tmp_path, Version(324 + 7 * week, 0, 0), repository.keys)
        add(repository, release, "alpha", Policy(), later)
    root, source = pinned_root(repository.keys), trust.Source.at(str(repository.store.directory))
    with trust.session(tmp_path / "client", root, source, later) as session:
        assert session.files("alpha", ONE)
