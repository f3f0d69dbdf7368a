"""Releases are kept by updates, and restored without a repository."""

import datetime
import errno
import json
import shutil
from contextlib import suppress
from dataclasses import replace

import pytest

from release.repository import withdraw
from release.testkit import NOW
from services.lib import trust
from services.lib.errors import StrakeError
from services.update.errors import (
    FullError,
    IntegrityError,
    NoSpaceError,
    NotMarkedGoodError,
    NotOfferedError,
)
from services.update.extensions import manage, mounting
from services.update.extensions.follow import UpdateHeldBackError
from services.update.extensions.testkit import read_image
from services.update.history.keep import SNAPSHOT_UNIT
from services.update.history.store import HistoryStore
from services.update.history.testkit import VERSIONS, A, B, C, D, E, World
from services.update.machine import space
from services.update.machine.disk import BootDisk


@pytest.fixture(scope="module")
def used(tmp_path_factory):
    world = World(tmp_path_factory.mktemp("world"), dict.fromkeys(VERSIONS, ()))
    world.go(B, C, D)
    saved = shutil.copytree(world.directory, f"{world.directory}.saved", symlinks=True)
    return world, saved, [(each, dict(vars(each))) for each in (world, world.disk)]


@pytest.fixture
def world(used):
    """A machine that has run A, B and C, and runs D."""
    world, saved, objects = used
    shutil.rmtree(world.directory)
    shutil.copytree(saved, world.directory, symlinks=True)
    for each, attributes in objects:
        vars(each).update(attributes)
    return world


def flip(path, at=0):
    data = bytearray(path.read_bytes())
    data[at] ^= 1
    path.write_bytes(data)


def set_free(monkeypatch, world, free):
    """Simulate a disk with `free` bytes beyond the reserve, which kept releases take from."""

    def used():
        return sum(path.stat().st_size for path in world.history.top.rglob("*.delta"))

    total = space.RESERVED_BYTES + free + used()
    monkeypatch.setattr(HistoryStore, "space", lambda _: (total - used(), total))


def test_three_releases_back_and_forth_without_a_network(world):
    assert world.places() == {D: "running", C: "slot", B: "kept", A: "kept"}
    assert world.history.size(A) < 0.1 * world.disk.machine.running.end
    assert world.calls.count(f"systemctl start {SNAPSHOT_UNIT}") == 3
    world.online = False
    before = world.boot_disk()
    assert (world.dry_run(A).version, world.dry_run(A).size) == (A, 0)
    assert world.boot_disk() == before
    outcome = world.install(A)
    assert (outcome.size, outcome.checked) == (0, False)
    assert outcome.why.endswith("the repository was not checked: network is unreachable")
    assert world.install(A).staged == A
    assert world.reboot() == A
    world.go(C, D, B)
    assert world.install(A).staged == A
    assert world.install(B).staged is None
    assert world.reboot() == B
    with pytest.raises(trust.UnreachableError):
        world.install(E)


def test_expired_metadata_and_a_pin(world):
    world.now += datetime.timedelta(days=4000)
    world.state = replace(world.state, pin=A)
    assert "expired" in world.install().why
    assert world.reboot(healthy=False) == A
    with pytest.raises(NotMarkedGoodError):
        world.install(B)


def test_the_limit_counts_the_inactive_slot(world):
    world.install(E)
    assert world.places() == {D: "running", E: "staged", C: "kept", B: "kept", A: "kept"}
    world.reboot()
    world.install()
    assert world.places() == {E: "running", D: "slot", C: "kept", B: "kept"}
    world.settings = replace(world.settings, keep_releases=0)
    world.go(A)
    assert world.history.versions() == []


def test_a_release_that_never_ran_is_not_kept(tmp_path):
    world = World(tmp_path, dict.fromkeys((A, B, C), ()))
    world.install(B)
    world.install(C)
    assert world.places() == {A: "running", C: "staged"}


def test_damage_is_refused_with_its_cause(world):
    world.online = False
    before, record = world.boot_disk(), world.history.directory(A) / "release.json"
    digest = json.loads(record.read_text())["parts"]["root"]["sha256"]
    root, kernel = world.history.delta(B, "root"), world.history.delta(A, "kernel")
    for path, harm, cause in (
        (root, flip, f"{root} is damaged"),
        (kernel, lambda path: path.write_bytes(b""), f"{kernel} is damaged"),
        (root, lambda path: path.unlink(), f"{root} cannot be read: No such file"),
        (record, flip, f"{record} is damaged"),
        (record, lambda p: p.write_text(p.read_text().replace(digest, "0" * 64)), "root file"),
        (world.disk.partition(2), flip, f"against {C}, which is damaged"),
    ):
        intact = path.read_bytes()
        harm(path)
        with pytest.raises(IntegrityError, match=f"release {A} cannot be used: .*{cause}"):
            world.install(A)
        assert world.places()[A] == "damaged"
        path.write_bytes(intact)
        assert world.boot_disk() == before
    world.go(A)


def test_a_damaged_release_is_downloaded_the_second_time(world):
    flip(world.history.delta(A, "root"))
    with pytest.raises(IntegrityError, match="is damaged"):
        world.install(A)
    assert world.install(A).size > 0
    assert world.reboot() == A


def test_a_damaged_slot_is_neither_selected_nor_kept_and_blocks_no_update(world):
    flip(world.disk.partition(2))
    world.online = False
    with pytest.raises(IntegrityError, match=f"{C} in the inactive slot is damaged"):
        world.install(C)
    world.online = True
    assert f"{C} is not kept: the root slot failed verification" in world.install(E).why
    world.online = False
    with pytest.raises(IntegrityError, match=f"{C}, which is no longer on this machine"):
        world.install(B)


def test_a_withdrawal_is_remembered(world):
    withdraw(world.repository, A, "it eats disks", NOW)
    for world.online in (True, False):
        with pytest.raises(NotOfferedError, match="withdrawn.*it eats disks"):
            world.install(A)


def test_free_space_bounds_the_history(world, monkeypatch):
    set_free(monkeypatch, world, 100)
    world.online = False
    before = world.boot_disk()
    with pytest.raises(NoSpaceError, match=f"{A} cannot be rebuilt"):
        world.install(A)
    assert (world.boot_disk(), world.history.versions()) == (before, [B, A])
    world.online = True
    assert f"the kept release {A} was deleted" in world.install(E).why
    assert world.history.versions()[0] == C
    assert world.reboot() == E


def test_kept_releases_give_way_to_a_download(world, monkeypatch):
    def require_space(*_):
        if A in world.history.versions():
            error = FullError("full")
            error.missing = missing
            raise error

    monkeypatch.setattr("services.update.install.download.require_space", require_space)
    set_free(monkeypatch, world, 1 << 20)
    missing = 1 << 30
    with pytest.raises(FullError):
        world.install(E)
    assert world.history.versions() == [B, A]
    missing = 1
    assert world.install(E).staged == E
    assert world.history.versions() == [C, B]


def test_power_failure_at_any_step(world, monkeypatch):
    world.online, apply, left = False, BootDisk.apply, 0

    def failing(*args):
        nonlocal left
        if (left := left - 1) < 0:
            raise OSError(errno.EIO, "power failure")
        apply(*args)

    monkeypatch.setattr(BootDisk, "apply", failing)
    for _ in range(4):
        left = 1
        with suppress(OSError):
            world.install(A)
        assert world.reboot() == D
        assert world.places().keys() == {A, B, C, D}
    left = 99
    world.go(A, C)


@pytest.mark.costly
def test_extensions_are_kept_with_their_release(tmp_path, monkeypatch):
    monkeypatch.setattr(mounting, "read_image", read_image)
    world = World(tmp_path, dict.fromkeys((A, B, C, D), ("docker", "late")))
    world.enable("docker")
    world.go(B, C, D)
    assert world.store.versions() == [C, D]
    world.online = False
    flip(world.history.delta(A, "extension-docker"))
    before = world.boot_disk()
    with pytest.raises(StrakeError, match="extension-docker.delta is damaged"):
        world.install(A)
    assert world.boot_disk() == before
    flip(world.history.delta(A, "extension-docker"))
    for version in (A, C, D):
        world.go(version)
        assert world.build_of("docker") == version
        assert len(world.store.versions()) == 2

    world.enable("late")
    with pytest.raises(UpdateHeldBackError, match="does not have its build of the extension late"):
        world.install(B)
    assert "extension disable late" in world.dry_run(B).held
    world.online = True
    world.go(B)
    assert world.build_of("late") == B
    world.online = False
    for name in ("docker", "late"):
        manage.disable(world.host, name)
    world.go(A)


def test_an_unwritable_history_blocks_no_update(world):
    shutil.rmtree(world.history.top)
    world.history.top.write_text("")
    assert f"{C} is not kept" in world.install(E).why
    assert world.reboot() == E
