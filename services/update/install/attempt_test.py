"""End-to-end tests of update attempts, from a signed repository to a rebooted machine."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from release.manifest import Policy
from release.repository import add, withdraw
from release.testkit import NOW, make_release, make_repository, pinned_root
from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.release.version import parse_version as v
from services.update.errors import NotMarkedGoodError, NotOfferedError
from services.update.install import attempt as attempts
from services.update.install.attempt import Outcome, Repository, cancel_staged, roll_back
from services.update.install.preview import Preview
from services.update.install.request import UpdateRequest
from services.update.machine import disk
from services.update.machine.status import State
from services.update.settings import Settings
from services.update.testkit import SmallMachine, small_release

VERSIONS = ("324.0.0", "325.0.0", "326.0.0")


class World:
    """A channel with three releases, and a machine that runs the first."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.repository = make_repository(directory)
        self.releases = {one: small_release(directory, one) for one in VERSIONS}
        for version, release in self.releases.items():
            made = make_release(directory / "cut", v(version), self.repository.keys, release.files)
            add(self.repository, made, "alpha", Policy(), NOW)
        self.host = SmallMachine(directory, self.releases[VERSIONS[0]])
        self.root = directory / "root.json"
        self.root.write_bytes(pinned_root(self.repository.keys))
        self.operations: list[str] = []
        self.progress: list[float] = []
        self.state = State()

    def attempt(self, requested: Version | None = None) -> Outcome:
        return attempts.attempt(self.host.machine, self._request(requested), self._repository())

    def preview(self, requested: Version | None = None) -> Preview:
        return attempts.preview(self.host.machine, self._request(requested), self._repository())

    def _request(self, version: Version | None) -> UpdateRequest:
        return UpdateRequest(Settings(channel="alpha"), self.state, self.report, "alpha", version)

    def _repository(self) -> Repository:
        served = trust.Source.at(str(self.repository.store.directory))
        return Repository(served, self.root, self.directory / "work", NOW)

    def report(self, operation: str, progress: float = 0, *_: object) -> None:
        word = operation.removeprefix("UPDATE_STATUS_")
        if word == "DOWNLOADING":
            self.progress.append(progress)
        if not self.operations or self.operations[-1] != word:
            self.operations.append(word)


@pytest.fixture
def world(tmp_path: Path) -> World:
    return World(tmp_path)


def test_the_progress_moves_in_each_stage_and_never_back(world: World) -> None:
    world.attempt()
    assert world.progress == sorted(set(world.progress))
    assert {0, 0.3, 1} < set(world.progress)


def test_newest_release_is_installed_and_booted(world: World) -> None:
    outcome = world.attempt()
    assert outcome.staged == v("326.0.0")
    assert 0 < outcome.size < len(world.releases["326.0.0"].slot) / 2
    assert world.operations == [
        "CHECKING_FOR_UPDATE",
        "UPDATE_AVAILABLE",
        "DOWNLOADING",
        "VERIFYING",
        "FINALIZING",
        "UPDATED_NEED_REBOOT",
    ]
    assert world.attempt() == Outcome(v("326.0.0"), "326.0.0 is staged, reboot required")
    machine = world.host.reboot()
    assert (machine.version, machine.boot_unconfirmed) == (v("326.0.0"), True)
    assert machine.previous == v("324.0.0")
    assert "newest" in world.attempt().why
    world.host.mark_good()
    assert not world.host.machine.boot_unconfirmed


def test_downloads_of_a_withdrawn_release_are_deleted(world: World) -> None:
    images = world.host.esp / "EFI/Linux"
    (images / "next.part").symlink_to("/dev/full")
    with pytest.raises(OSError, match="No space left"):
        world.attempt()
    work = world.directory / "work"
    assert {path.name for path in work.iterdir()} == {"blocks", "kernel.efi", "trust"}
    for version in ("326.0.0", "325.0.0"):
        withdraw(world.repository, v(version), "it eats disks", NOW)
    assert world.attempt().staged is None
    assert {path.name for path in work.iterdir()} == {"trust"}


def test_upgrade_downgrade_and_rollback(world: World) -> None:
    for requested in ("326.0.0", "324.0.0", "325.0.0"):
        assert world.attempt(requested=v(requested)).staged == v(requested)
        assert world.host.reboot().version == v(requested)
        world.host.mark_good()
    assert roll_back(world.host.machine).staged == v("324.0.0")
    assert world.host.reboot().version == v("324.0.0")


def test_failed_release_is_rolled_back(world: World) -> None:
    world.attempt(requested=v("325.0.0"))
    started = [str(world.host.reboot().version) for _ in range(4)]
    assert started == ["325.0.0"] * 3 + ["324.0.0"]


def test_no_update_until_the_boot_is_marked_good(world: World) -> None:
    world.attempt(requested=v("325.0.0"))
    world.host.reboot()
    with pytest.raises(NotMarkedGoodError):
        world.attempt()


def test_withdrawn_staged_release_is_not_booted(world: World) -> None:
    world.attempt()
    world.state = replace(State().after_staging(v("326.0.0"), v("324.0.0"), "boot", NOW))
    withdraw(world.repository, v("326.0.0"), "it eats disks", NOW)
    withdraw(world.repository, v("325.0.0"), "this, too", NOW)
    assert world.attempt().staged is None
    assert world.host.reboot().version == v("324.0.0")


def test_a_cancelled_update_is_not_booted(world: World) -> None:
    world.attempt()
    cancel_staged(world.host.machine)
    assert world.host.machine.next_boot_version is None
    assert world.host.reboot().version == v("324.0.0")


def test_nothing_to_roll_back_to(world: World) -> None:
    with pytest.raises(NotOfferedError, match="inactive slot has no release"):
        roll_back(world.host.machine)


def test_failure_to_install_the_uki(world: World) -> None:
    """The machine still boots the old release, and no partial UKI is left."""
    images = world.host.esp / "EFI/Linux"
    (images / "next.part").symlink_to("/dev/full")
    with pytest.raises(OSError, match="No space left"):
        world.attempt()
    assert os.listdir(images) == ["strake_324.0.0.efi"]
    assert world.host.reboot().version == v("324.0.0")
    assert world.attempt().staged == v("326.0.0")


@pytest.mark.costly
def test_power_failure_at_any_step(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """After any interruption a complete release boots, and the next attempt succeeds."""
    read_disk_state = disk.BootDisk.read_disk_state
    calls = 0

    def cut_off(left: int) -> Iterator[None]:
        def counted(self: disk.BootDisk) -> object:
            nonlocal calls
            calls += 1
            if calls > left:
                raise OSError("power failure")
            return read_disk_state(self)

        with monkeypatch.context() as patch:
            patch.setattr(disk.BootDisk, "read_disk_state", counted)
            yield

    for left in range(1, 20):
        calls = 0
        for _ in cut_off(left):
            with suppress(OSError, StrakeError):
                world.attempt(requested=v(VERSIONS[1 + left % 2]))
        assert world.host.reboot().version in map(v, VERSIONS)
        world.host.mark_good()
    world.attempt(requested=v("326.0.0"))
    assert world.host.reboot().version == v("326.0.0")


def test_a_preview_changes_nothing(world: World) -> None:
    """Without a delta or package lists, the size is an upper bound and the changes are unknown."""
    before = world.host.disk.read_bytes()
    found = world.preview()
    release = world.releases["326.0.0"]
    assert (found.version, found.size) == (v("326.0.0"), len(release.slot) + len(release.kernel))
    assert (found.exact, found.packages) == (False, None)
    assert found.unknown == "324.0.0 has no package list"
    assert world.host.disk.read_bytes() == before
    assert os.listdir(world.host.esp / "EFI/Linux") == ["strake_324.0.0.efi"]


def test_release_in_the_inactive_slot_is_not_downloaded(world: World) -> None:
    """Requesting the version in the inactive slot downloads nothing."""
    world.attempt(requested=v("325.0.0"))
    assert world.preview().size > 0
    world.host.reboot()
    world.host.mark_good()
    assert world.preview(requested=v("324.0.0")).size == 0
    outcome = world.attempt(requested=v("324.0.0"))
    assert (outcome.staged, outcome.size) == (v("324.0.0"), 0)
    assert world.preview().why.startswith("rollback to 324.0.0 is staged")
    assert world.host.reboot().version == v("324.0.0")


def test_staged_rollback_is_not_replaced_by_a_newer_release(world: World) -> None:
    world.attempt(requested=v("325.0.0"))
    world.host.reboot()
    world.host.mark_good()
    roll_back(world.host.machine)
    outcome = world.attempt()
    assert (outcome.staged, outcome.size) == (v("324.0.0"), 0)
    assert world.host.reboot().version == v("324.0.0")
    world.host.mark_good()
    assert world.attempt().staged == v("326.0.0")


@pytest.mark.costly
@pytest.mark.parametrize("served", [0, 1, 2])
def test_a_server_that_stops_serving_ranges(
    world: World, monkeypatch: pytest.MonkeyPatch, served: int
) -> None:
    part, budget = trust.DirectoryFetcher.part, iter(range(served))

    def refusing(*args: object) -> Iterator[bytes]:
        if next(budget, None) is None:
            raise trust.RangeNotSupportedError("200 instead of 206")
        return part(*args)

    monkeypatch.setattr(trust.DirectoryFetcher, "part", refusing)
    assert world.attempt().size > len(world.releases["326.0.0"].slot)
    assert world.host.reboot().version == v("326.0.0")
