import pytest

from services.update.errors import UnsupportedError
from services.update.install.bootable import require_bootable
from services.update.machine import slots
from services.update.machine.disk import BootDisk, DiskPaths
from services.update.mirrored_disk import copying
from services.update.testkit import SmallMachine, small_release

SUPPORTED = " strake.mirror=1"


def paths(machine, update_mirror=None):
    return DiskPaths(machine.disk, machine.partition, machine.esp, update_mirror=update_mirror)


def stage(disk, release, directory):
    kernel = directory / "kernel"
    kernel.write_bytes(release.kernel)
    version = slots.Version(*map(int, release.version.split(".")))
    require_bootable(disk, kernel, version)
    wanted = slots.SlotRelease(version, release.partition, f"strake_{version}")
    while step := slots.next_step(disk.read_disk_state(), wanted):
        disk.apply(step, kernel, lambda device: device.write(release.slot))


@pytest.fixture
def pair(tmp_path):
    """Two disks, and the agent's view of the first."""
    release = small_release(tmp_path, "400.0.0", arguments=SUPPORTED)
    first, second = (SmallMachine(tmp_path / name, release) for name in ("first", "second"))

    def update_mirror():
        copying.follow(paths(first), paths(second), release.partition)

    return first, second, BootDisk(paths(first, update_mirror), release.command_line)


def test_a_staged_update_boots_from_the_other_disk(pair, tmp_path):
    _, second, disk = pair
    stage(disk, small_release(tmp_path, "401.0.0", arguments=SUPPORTED), tmp_path)
    assert str(second.reboot().version) == "401.0.0"


def test_a_release_from_before_the_mirror_is_refused(pair, tmp_path):
    with pytest.raises(UnsupportedError, match="does not support a mirror"):
        stage(pair[2], small_release(tmp_path, "399.0.0"), tmp_path)


def test_a_damaged_slot_is_not_passed_on_or_blamed_on_the_copy(pair, tmp_path):
    first, second, _ = pair
    stage(first.machine, small_release(tmp_path, "401.0.0"), tmp_path)
    with first.partition(3).open("r+b") as slot:
        slot.write(b"rot")
    with pytest.raises(copying.SourceError):
        copying.follow(paths(first), paths(second), first.machine.running.partition)
    assert str(second.reboot().version) == "400.0.0"


def test_files_follow_but_each_loader_keeps_its_own_attempts(pair):
    first, second, _ = pair
    (first.esp / "loader").mkdir()
    (first.esp / "loader/bios.env").write_text("attempts= strake_401.0.0+3.efi\n")
    (first.esp / "wiped.json").write_text("{}")
    (second.esp / "user-data").write_text("a secret")
    with first.disk.open("r+b") as disk:
        disk.write(b"GRUB")
    with (second.esp / "user-data").open("rb") as erased:
        copying.follow(paths(first), paths(second), None)
        assert erased.read() == bytes(8)
    assert copying.read(paths(second)).files == copying.read(paths(first)).files
    assert "attempts" not in (second.esp / "loader/bios.env").read_text()
    assert second.disk.read_bytes().startswith(b"GRUB")
