"""Selection, generation, promotion and garbage collection of deltas."""

from pathlib import Path

import pytest

from release.manifest import Policy
from release.repository import (
    DeltaGenerator,
    Payload,
    Repository,
    RepositoryError,
    add,
    collect_garbage,
    promote,
    withdraw,
)
from release.testkit import (
    DAY,
    HOUR,
    NOW,
    make_release,
    make_repository,
    pinned_root,
)
from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.release.version import Version

VERSIONS = [Version(day, 0, 0) for day in range(1, 7)]
HASH = "cd" * 32


class FakeGenerator:
    """A fake delta generator that records the source and target version of each call."""

    def __init__(self, size: int = 10) -> None:
        self.size = size
        self.made: list[tuple[str, str]] = []
        self.messages: list[str] = []

    def make(self, old: Payload, new: Payload, path: Path) -> str:
        assert f"strake.root.erofs {old.version}".encode() in old.slot.read_bytes()
        assert f"strake.efi {new.version}".encode() in new.uki.read_bytes()
        self.made.append((str(old.version), str(new.version)))
        path.write_bytes(b"d" * self.size)
        return HASH

    @property
    def differ(self) -> DeltaGenerator:
        return DeltaGenerator(self.make, self.messages.append)


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    return make_repository(tmp_path)


def publish(
    repository: Repository,
    version: Version,
    differ: DeltaGenerator | None,
    barrier: Version | None = None,
) -> None:
    directory = repository.store.directory.parent
    release = make_release(directory, version, repository.keys)
    add(repository, release, "alpha", Policy(barrier), NOW, delta_generator=differ)


def deltas_of(repository: Repository, channel: str, version: Version) -> dict[str, bytes]:
    """Return the content of the deltas that a client finds, by source version."""
    directory = repository.store.directory
    source, root = trust.Source.at(str(directory)), pinned_root(repository.keys)
    with trust.session(directory.parent / "client", root, source, NOW + HOUR) as session:
        listed = session.differences(channel, version)
        assert not any("difference" in each.path for each in session.files(channel, version))
        assert all(each.root_hash == HASH and each.size == each.target.size for each in listed)
        return {str(each.version): session.read(each.target) for each in listed}


def test_deltas_are_generated_from_the_last_three_releases(repository: Repository) -> None:
    generator = FakeGenerator()
    for version in VERSIONS[:5]:
        publish(repository, version, generator.differ)
    assert generator.made[-3:] == [("4.0.0", "5.0.0"), ("3.0.0", "5.0.0"), ("2.0.0", "5.0.0")]
    expected = {"4.0.0": b"d" * 10, "3.0.0": b"d" * 10, "2.0.0": b"d" * 10}
    assert deltas_of(repository, "alpha", VERSIONS[4]) == expected
    assert list(deltas_of(repository, "alpha", VERSIONS[4])) == ["4.0.0", "3.0.0", "2.0.0"]
    assert generator.messages[-1].startswith("10 bytes instead of ")


def test_deltas_that_no_machine_would_use_are_not_generated(repository: Repository) -> None:
    """There is no delta to a release older than the newest, or from below the minimum version."""
    generator = FakeGenerator()
    publish(repository, VERSIONS[2], generator.differ)
    publish(repository, VERSIONS[1], generator.differ)
    assert generator.made == []
    publish(repository, VERSIONS[3], generator.differ, barrier=VERSIONS[2])
    assert generator.made == [("3.0.0", "4.0.0")]


def test_a_large_delta_is_skipped(repository: Repository) -> None:
    publish(repository, VERSIONS[0], None)
    generator = FakeGenerator(1000)
    publish(repository, VERSIONS[1], generator.differ)
    assert deltas_of(repository, "alpha", VERSIONS[1]) == {}
    assert generator.messages[-1] == "skipped: 1,000 bytes is more than half of the full 1,950"
    assert not list(repository.store.targets.rglob("*.difference"))


def test_an_unusable_source_release_is_skipped(repository: Repository) -> None:
    """Either its machines cannot apply deltas, or its files are gone."""
    for version in VERSIONS[:2]:
        publish(repository, version, None)
    next(repository.store.targets.glob("alpha/1.0.0/*.strake.efi")).unlink()
    messages: list[str] = []
    publish(repository, VERSIONS[2], DeltaGenerator(lambda old, new, path: None, messages.append))
    assert [line for line in messages if line.startswith("skipped")] == [
        "skipped: 2.0.0 has another Debian, or cannot apply deltas",
        "skipped: the files of 1.0.0 are not in the repository",
    ]
    assert deltas_of(repository, "alpha", VERSIONS[2]) == {}


def test_a_failed_delta_aborts_publishing(repository: Repository) -> None:
    publish(repository, VERSIONS[0], None)

    def fail(old: Payload, new: Payload, path: Path) -> str:
        raise StrakeError("the disk is full")

    with pytest.raises(RepositoryError, match=r"the delta from 1\.0\.0 to 2\.0\.0: the disk"):
        publish(repository, VERSIONS[1], DeltaGenerator(fail))
    assert not (repository.store.targets / "alpha/2.0.0").exists()
    with pytest.raises(trust.NotFoundError):
        deltas_of(repository, "alpha", VERSIONS[1])


def test_a_promotion_reuses_existing_deltas(repository: Repository) -> None:
    """Beta needs deltas from its own releases. One exists already, and one is generated."""
    generator = FakeGenerator()
    for version in VERSIONS[:5]:
        publish(repository, version, generator.differ)
    for version in (VERSIONS[0], VERSIONS[3]):
        promote(repository, version, "alpha", "beta", NOW)
    generator.made.clear()
    promote(repository, VERSIONS[4], "alpha", "beta", NOW, delta_generator=generator.differ)
    assert generator.made == [("1.0.0", "5.0.0")]
    assert deltas_of(repository, "beta", VERSIONS[4]).keys() == {"4.0.0", "1.0.0"}
    (shared,) = (repository.store.targets / "beta/5.0.0").glob("*.from-4.0.0.difference")
    assert shared.stat().st_nlink == 2


def test_deltas_are_generated_from_withdrawn_releases(repository: Repository) -> None:
    """This works until the files of the withdrawn release are garbage-collected."""
    generator = FakeGenerator()
    for version in VERSIONS[:2]:
        publish(repository, version, None)
        withdraw(repository, version, "broken", NOW)
    publish(repository, VERSIONS[2], generator.differ)
    assert generator.made == [("2.0.0", "3.0.0"), ("1.0.0", "3.0.0")]
    collect_garbage(repository, NOW)
    collect_garbage(repository, NOW + 14 * DAY)
    publish(repository, VERSIONS[3], generator.differ)
    assert generator.made[2:] == [("3.0.0", "4.0.0")]
    assert generator.messages[-1] == "skipped: the files of 1.0.0 are not in the repository"


def test_deltas_are_removed_with_their_target_release(repository: Repository) -> None:
    generator = FakeGenerator()
    for version in VERSIONS[:3]:
        publish(repository, version, generator.differ)
    withdraw(repository, VERSIONS[1], "broken", NOW + HOUR)
    collect_garbage(repository, NOW + HOUR)
    collect_garbage(repository, NOW + 15 * DAY)
    names = {path.name[65:] for path in repository.store.targets.rglob("*.difference")}
    assert names == {"from-2.0.0.difference", "from-1.0.0.difference"}
    assert all(path.suffix == ".json" for path in repository.store.targets.glob("alpha/2.0.0/*"))
    assert deltas_of(repository, "alpha", VERSIONS[2]).keys() == {"2.0.0", "1.0.0"}
