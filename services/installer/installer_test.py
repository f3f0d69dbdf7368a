import io
import random
import struct
from dataclasses import replace
from uuid import UUID

import pytest

from services.installer import settings
from services.installer.decision import Action, DiskFacts, decide
from services.installer.settings import Settings, SettingsError
from services.installer.testkit import iso
from services.lib.secureboot import boot_entry
from services.lib.secureboot.firmware import GLOBAL, Firmware

PARTITIONS = ("ESP", "ROOT-A", "ROOT-B", "OEM", "STATE")
WANTED = Settings(disks=("/dev/sda", "/dev/vda"), erase=True, config=b"#cloud-config\n")


def test_settings_come_back_from_an_iso():
    assert settings.read(io.BytesIO(iso())) is None
    assert settings.read(io.BytesIO(iso(WANTED.encode()))) == WANTED


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        pytest.param(b"short", "not an ISO", id="not an ISO"),
        pytest.param(
            iso(name=b"OTHER.TAR;1"), "cannot install unattended", id="an earlier release"
        ),
        pytest.param(iso(b"junk"), "unreadable", id="damaged"),
        pytest.param(
            iso(WANTED.encode().replace(b"#cloud", b"#clout")), "digest", id="changed config"
        ),
    ],
)
def test_unusable_settings_are_an_error(data, problem):
    with pytest.raises(SettingsError, match=problem):
        settings.read(io.BytesIO(data))


@pytest.mark.parametrize("seed", range(40))
def test_data_is_lost_only_on_request_and_a_blank_disk_ends_installed(seed):
    """A machine boots its disk and two installers in a random order, with power cuts."""
    chance = random.Random(seed)
    erases = {"one": False, "two": chance.random() < 0.5}
    foreign = DiskFacts(is_blank=False, partitions=("ESP", "windows"))
    disk = first = chance.choice([DiskFacts(is_blank=True), foreign])
    for step in range(12):
        is_last = step == 11
        receipt = "one" if is_last else chance.choice(["one", "two", "disk"])
        if receipt == "disk":
            disk = replace(disk, has_state=True) if disk.receipt else disk
        elif decide([disk], receipt, erase=erases[receipt]) is Action.INSTALL:
            assert disk.receipt != receipt
            assert erases[receipt] or not (disk == foreign or disk.has_state)
            is_finished = is_last or chance.random() < 0.5
            disk = DiskFacts(
                is_blank=False, partitions=PARTITIONS, receipt=receipt if is_finished else ""
            )
    assert disk.receipt or first == foreign


def test_a_machine_that_was_installed_by_hand_is_not_overwritten():
    used = DiskFacts(is_blank=False, partitions=PARTITIONS, has_state=True)
    assert decide([used], "one", erase=False) is Action.REFUSE


def test_the_entry_goes_first_once(tmp_path):
    (tmp_path / "sys/firmware/efi/efivars").mkdir(parents=True)
    firmware = Firmware(tmp_path)
    firmware.write("Boot0000", GLOBAL, b"the installer")
    firmware.write("BootOrder", GLOBAL, struct.pack("<H", 0))
    esp = boot_entry.Esp(uuid=UUID(int=1), start=2048, size=4096)
    option = boot_entry.load_option("Acme", esp, "EFI/BOOT/BOOTX64.EFI")
    assert boot_entry.put_first(firmware, option)
    assert firmware.read("BootOrder", GLOBAL) == struct.pack("<2H", 1, 0)
    assert not boot_entry.put_first(firmware, option)
    firmware.write("BootOrder", GLOBAL, struct.pack("<2H", 0, 1))
    assert boot_entry.put_first(firmware, option)
    assert (firmware.read("BootNext", GLOBAL), firmware.read("Boot0002", GLOBAL)) == (b"\1\0", b"")


def test_the_disks_of_a_mirror_are_written_all_or_none():
    blank, foreign = DiskFacts(is_blank=True), DiskFacts(is_blank=False, partitions=("windows",))
    unfinished = DiskFacts(is_blank=False, partitions=(*PARTITIONS[:4], "MIRROR"))
    survivor = replace(unfinished, has_state=True, receipt="one")
    assert decide([blank, foreign], "one", erase=False) is Action.REFUSE
    assert decide([unfinished, blank], "one", erase=False) is Action.INSTALL
    assert decide([blank, survivor], "one", erase=True) is Action.START_INSTALLED
