"""Garbage collection: the files that it removes, the grace period, and the effect on clients."""

import datetime
from pathlib import Path

import pytest

from release.assurance.rebuilds import Store as Statements
from release.assurance.verify import Selection, verify
from release.manifest import Policy
from release.repository import (
    GRACE_PERIOD,
    BusyError,
    DamagedError,
    RefusedError,
    Repository,
    add,
    collect_garbage,
    promote,
    refresh,
    withdraw,
)
from release.signing.keys import KeyDirectory
from release.testkit import (
    DAY,
    HOUR,
    NOW,
    ONE,
    TWO,
    fail_on_prompt,
    make_release,
    make_repository,
    pinned_root,
    rotate_online_key,
)
from services.lib import trust

KEPT = ("manifest.json", "manifest.json.sigstore.json", "provenance.sigstore.json")
WITHDRAWN = NOW + DAY


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    """Publish ONE and TWO in alpha, promote ONE to beta, then withdraw ONE from alpha."""
    made = make_repository(tmp_path)
    for version in (ONE, TWO):
        add(made, make_release(tmp_path, version, made.keys), "alpha", Policy(), NOW)
    promote(made, ONE, "alpha", "beta", NOW + HOUR)
    withdraw(made, ONE, "does not boot", WITHDRAWN, ("alpha",))
    return made


def files(repository: Repository) -> set[str]:
    directory = repository.store.directory
    return {str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file()}


def sizes_of(repository: Repository, below: str) -> dict[str, int]:
    directory = repository.store.directory
    found = {path: (directory / path).stat().st_size for path in files(repository)}
    return {path: size for path, size in found.items() if path.startswith(below)}


def is_good(repository: Repository, now: datetime.datetime, cache: str = "fresh") -> bool:
    """Return whether a client can verify every release."""
    directory = repository.store.directory
    source, root = trust.Source.at(str(directory)), pinned_root(repository.keys)
    with trust.session(directory.parent / cache, root, source, now) as session:
        report = verify(session, str(directory), Selection(), directory.parent)
    assert len(report.releases) == 2
    return report.good


def test_unreferenced_files_are_removed_after_the_grace_period(repository: Repository) -> None:
    before = files(repository)
    first = collect_garbage(repository, WITHDRAWN)
    assert first.removed == ()
    assert first.pending > 5
    assert files(repository) - {".unnamed.json"} == before
    almost = WITHDRAWN + GRACE_PERIOD - HOUR
    refresh(repository, almost)
    assert collect_garbage(repository, almost).removed == ()
    later = WITHDRAWN + GRACE_PERIOD
    sizes = sizes_of(repository, "metadata/")
    gone = collect_garbage(repository, later)
    assert any(path.startswith("targets/alpha/324.0.0/") for path in gone.removed)
    assert gone.freed == sum(sizes.get(path, 0) for path in gone.removed), "beta has hard links"
    left = files(repository)
    for_audits = {path.name[65:] for path in repository.store.targets.glob("alpha/324.0.0/*")}
    assert for_audits == set(KEPT)
    assert any(path.startswith("targets/beta/324.0.0/") for path in left)
    assert is_good(repository, later)
    assert collect_garbage(repository, later).removed == ()


def test_space_is_freed_with_the_last_hard_link(repository: Repository) -> None:
    withdraw(repository, ONE, "neither here", WITHDRAWN, ("beta",))
    collect_garbage(repository, WITHDRAWN)
    sizes = sizes_of(repository, "targets/beta/324.0.0/")
    sizes = {path: size for path, size in sizes.items() if not path.endswith(KEPT)}
    old = sizes_of(repository, "metadata/")
    gone = collect_garbage(repository, WITHDRAWN + GRACE_PERIOD)
    assert sizes.keys() <= set(gone.removed)
    removed = sum(old.get(path, 0) for path in gone.removed)
    assert gone.freed == removed + sum(sizes.values())


def test_old_metadata_versions_are_removed(repository: Repository) -> None:
    collect_garbage(repository, WITHDRAWN)
    collect_garbage(repository, WITHDRAWN + GRACE_PERIOD)
    names = {path.name for path in repository.store.metadata.iterdir()}
    for role in ("snapshot", "targets", "alpha", "beta", "alpha-325.0.0"):
        assert len([name for name in names if name.endswith(f".{role}.json")]) == 1, role
    assert any(name.endswith(".alpha-324.0.0.json") for name in names), "the snapshot lists it"
    assert "1.root.json" in names


def test_a_client_with_an_old_cache_still_works(repository: Repository) -> None:
    assert is_good(repository, WITHDRAWN, "old")
    collect_garbage(repository, WITHDRAWN)
    later = WITHDRAWN + GRACE_PERIOD
    refresh(repository, later)
    collect_garbage(repository, later)
    assert is_good(repository, later, "old")


def test_roots_are_never_removed(repository: Repository) -> None:
    keys = rotate_online_key(repository.keys, WITHDRAWN)
    rotated = Repository(repository.store.directory, keys)
    refresh(rotated, WITHDRAWN)
    collect_garbage(rotated, WITHDRAWN)
    collect_garbage(rotated, WITHDRAWN + GRACE_PERIOD)
    assert {"1.root.json", "2.root.json"} <= {p.name for p in rotated.store.metadata.iterdir()}
    refresh(rotated, WITHDRAWN + GRACE_PERIOD)
    assert is_good(rotated, WITHDRAWN + GRACE_PERIOD)


def test_the_grace_period_restarts_for_a_recreated_file(
    repository: Repository, tmp_path: Path
) -> None:
    """A file that disappears and comes back gets a full grace period again."""
    stray = repository.store.targets / "stray"
    stray.write_text("x")
    collect_garbage(repository, NOW + 2 * DAY)
    stray.unlink()
    collect_garbage(repository, NOW + 3 * DAY)
    stray.write_text("x")
    collect_garbage(repository, NOW + 4 * DAY)
    assert (
        collect_garbage(repository, NOW + 2 * DAY + GRACE_PERIOD).removed.count("targets/stray")
        == 0
    )
    assert "targets/stray" in collect_garbage(repository, NOW + 4 * DAY + GRACE_PERIOD).removed


def test_rebuilder_statements_are_kept(repository: Repository) -> None:
    path = Statements(repository.store.directory).add(ONE, b"{}")
    collect_garbage(repository, WITHDRAWN)
    collect_garbage(repository, WITHDRAWN + 10 * GRACE_PERIOD)
    assert path.is_file()


def test_leftovers_of_a_power_cut_are_removed(repository: Repository) -> None:
    left = repository.store.targets / "alpha/326.0.0/.part-x"
    left.parent.mkdir()
    left.write_bytes(b"x" * 100)
    collect_garbage(repository, WITHDRAWN)
    assert left.exists()
    assert (
        "targets/alpha/326.0.0/.part-x"
        in collect_garbage(repository, WITHDRAWN + GRACE_PERIOD).removed
    )
    assert not left.parent.exists()


@pytest.mark.parametrize("notes", [b"", b"[]", b'{"a": 1}', b"[["])
def test_an_invalid_record_restarts_all_grace_periods(repository: Repository, notes: bytes) -> None:
    collect_garbage(repository, WITHDRAWN)
    (repository.store.directory / ".unnamed.json").write_bytes(notes)
    assert collect_garbage(repository, WITHDRAWN + GRACE_PERIOD).removed == ()


def test_a_clock_that_was_ahead_does_not_keep_files_for_ever(repository: Repository) -> None:
    collect_garbage(repository, NOW + 1000 * DAY)
    collect_garbage(repository, WITHDRAWN)
    assert collect_garbage(repository, WITHDRAWN + GRACE_PERIOD).removed


def test_a_grace_period_below_the_timestamp_lifetime_is_refused(repository: Repository) -> None:
    with pytest.raises(RefusedError, match="kept for 2 days"):
        collect_garbage(repository, WITHDRAWN, DAY)


def test_nothing_is_removed_with_the_wrong_keys(repository: Repository, tmp_path: Path) -> None:
    before = files(repository)
    stranger = Repository(repository.store.directory, make_repository(tmp_path / "other").keys)
    with pytest.raises(DamagedError):
        collect_garbage(stranger, WITHDRAWN + GRACE_PERIOD)
    assert files(repository) == before


def test_nothing_is_removed_during_a_transaction(repository: Repository) -> None:
    with repository.store.transaction(), pytest.raises(BusyError):
        collect_garbage(repository, WITHDRAWN)


def test_there_is_nothing_to_do_in_an_empty_repository(tmp_path: Path) -> None:
    keys = make_repository(tmp_path).keys
    empty = Repository(tmp_path / "empty", KeyDirectory(keys.path, fail_on_prompt))
    assert collect_garbage(empty, NOW).removed == ()


def test_a_record_in_a_directory_becomes_a_file_and_keeps_its_grace_periods(tmp_path):
    repository = make_repository(tmp_path)
    add(repository, make_release(tmp_path, ONE, repository.keys), "alpha", Policy(), NOW)
    withdraw(repository, ONE, "broken", NOW)
    collect_garbage(repository, NOW)
    path = repository.store.directory / ".unnamed.json"
    record = path.rename(tmp_path / "record.json")
    path.mkdir()
    record.rename(path / record.name)
    removed = collect_garbage(repository, NOW + GRACE_PERIOD).removed
    assert any(name.startswith(f"targets/alpha/{ONE}/") for name in removed)
    assert path.is_file()
