"""Development images on a small disk, and the way back to a channel."""

from __future__ import annotations

from pathlib import Path

import pytest

from release.manifest import Policy
from release.repository import add
from release.testkit import NOW, make_release, make_repository, pinned_root
from services.lib import trust
from services.lib.disk import verity
from services.lib.release import development
from services.lib.release.version import parse_version
from services.update.errors import IntegrityError
from services.update.history import inventory
from services.update.install import attempt
from services.update.install.request import UpdateRequest
from services.update.machine.disk import UKI_DIR
from services.update.machine.status import State
from services.update.push import image
from services.update.settings import Settings
from services.update.testkit import BLOCKS, SALT, SmallMachine, SmallRelease, small_release
from tools.push import blocks

RELEASE = "324.0.0"


class Bench:
    """A machine that was installed with a release."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.count = directory, 0
        self.release = self.running = small_release(directory, RELEASE)
        self.host = SmallMachine(directory, self.release)

    def stage(self, version: str, damage: bytes = b"") -> SmallRelease:
        self.count += 1
        new = small_release(self.directory, version, 3, f" {development.ARGUMENT} n={self.count}")
        (kernel := self.directory / "uki").write_bytes(new.kernel)
        (slot := self.directory / "slot").write_bytes(new.slot)
        leaves = b"".join(verity.digests(self.running.slot[: BLOCKS * verity.BLOCK], SALT))
        runs, missing = blocks.compare(slot, SALT, leaves)
        assert len(missing) < len(new.slot) / 10
        sent = iter((damage + missing[len(damage) : 5000], missing[5000:]))
        image.stage(self.host.machine, kernel, f"strake_{version}", runs, sent)
        return new

    def push(self, version: str) -> None:
        self.running = self.stage(version)
        assert self.host.reboot().running.partition == self.running.partition
        self.host.mark_good()


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    return Bench(tmp_path)


@pytest.mark.costly
@pytest.mark.parametrize("earlier", [[], [RELEASE], [RELEASE] * 11, ["400.0.0"]])
@pytest.mark.parametrize("version", ["300.0.0", RELEASE, "500.0.0"])
def test_an_image_of_any_version_gets_one_try(
    bench: Bench, earlier: list[str], version: str
) -> None:
    for each in earlier:
        bench.push(each)
    new = bench.stage(version)
    assert bench.host.reboot().running.partition == new.partition
    assert bench.host.reboot().running.partition == bench.running.partition


def test_an_image_that_was_never_booted_does_not_cost_the_fallback(bench: Bench) -> None:
    bench.stage("300.0.0")
    new = bench.stage("500.0.0")
    assert bench.host.reboot().running.partition == new.partition
    assert bench.host.reboot().running.partition == bench.release.partition


def test_a_damaged_slot_never_boots(bench: Bench) -> None:
    with pytest.raises(IntegrityError):
        bench.stage(RELEASE, damage=b"damage")
    assert bench.host.reboot().running.partition == bench.release.partition


def test_an_unhealthy_first_image_can_be_replaced(bench: Bench) -> None:
    (uki,) = (bench.host.esp / UKI_DIR).iterdir()
    uki.rename(uki.with_name(f"{uki.stem}+2-1.efi"))
    bench.push(RELEASE)
    assert bench.host.machine.is_development


@pytest.mark.costly
@pytest.mark.parametrize("pushed", [[RELEASE], [RELEASE] * 2, ["300.0.0"] * 2, ["500.0.0"] * 2])
def test_an_update_returns_to_the_channel_from_any_version(bench: Bench, pushed: list[str]) -> None:
    directory = bench.directory
    published = make_repository(directory)
    made = make_release(
        directory / "cut", parse_version(RELEASE), published.keys, bench.release.files
    )
    add(published, made, "alpha", Policy(), NOW)
    (root := directory / "root.json").write_bytes(pinned_root(published.keys))
    for version in pushed:
        bench.push(version)

    request = UpdateRequest(Settings(channel="alpha"), State(), lambda *_: None, "alpha")
    source = trust.Source.at(str(published.store.directory))
    attempt.attempt(
        bench.host.machine, request, attempt.Repository(source, root, directory / "w", NOW)
    )

    machine = bench.host.reboot()
    assert (machine.running.partition, machine.is_development) == (bench.release.partition, False)
    assert inventory.inactive_release(machine) is None
