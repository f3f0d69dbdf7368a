from dataclasses import replace

import pytest

from services.config.apply import wipes
from services.config.desired import DesiredState, Disk, Filesystem, Luks, Partition
from services.config.machine import LocalMachine, Volume

DATA = Filesystem("/dev/vdb", "ext4", label="data", wipe=True)
PARTS = Disk("/dev/vdc", True, (Partition(1, "logs", size=10, replace=True),))
SECRET = Luks("secret", "/dev/vdd", wipe=True)
INSIDE = Filesystem("/dev/mapper/secret", "xfs", wipe=True)
CONFIG = DesiredState(True, disks=(PARTS,), volumes=(SECRET,), filesystems=(DATA, INSIDE))


class Machine(LocalMachine):
    def __init__(self, root):
        super().__init__(root)
        table = ({"node": "/dev/vdc1", "name": "logs", "size": 20480},)
        self.devices = {
            "/dev/vdb": Volume("ext4", "data", "1111"),
            "/dev/by-id/b": Volume("ext4", "data", "1111"),
            "/dev/vdc": Volume(table="gpt", partitions=table),
            "/dev/vdd": Volume("crypto_LUKS", uuid="2222"),
            "/dev/vde": Volume("ext4", "data", "3333"),
        }

    def volume(self, device):
        return self.devices[device]


def wiped(config, root):
    remaining = wipes.without_used(config, Machine(root), wipes.load(root))
    return [entry.device for entry in wipes.wiping(remaining)]


@pytest.fixture
def root(tmp_path):
    (tmp_path / "boot/EFI/Linux").mkdir(parents=True)
    (tmp_path / "boot/EFI/Linux/os_1.0.0.efi").touch()
    return tmp_path


def update(root):
    (root / "boot/EFI/Linux/os_2.0.0.efi").touch()


def test_a_new_machine_wipes_even_what_matches(root):
    assert wiped(CONFIG, root) == ["/dev/vdc", "/dev/vdd", "/dev/vdb", "/dev/mapper/secret"]


@pytest.mark.parametrize(
    ("entry", "is_wiped"),
    [
        (DATA, False),
        (replace(DATA, path="/srv", mount_options=("noatime",)), False),
        (replace(DATA, device="/dev/by-id/b"), False),
        (replace(DATA, kind="xfs"), True),
        (replace(DATA, device="/dev/vde"), True),
    ],
    ids=["unchanged", "other mount", "other name", "other format", "other disk"],
)
def test_only_a_new_or_changed_entry_wipes_again(root, entry, is_wiped):
    machine = Machine(root)
    machine.devices[INSIDE.device] = Volume("xfs", uuid="4444")
    wipes.add(wipes.wiping(CONFIG), machine, root)
    update(root)
    again = replace(CONFIG, filesystems=(entry, INSIDE))
    assert wiped(again, root) == ([entry.device] if is_wiped else [])


def test_a_machine_of_an_older_release_keeps_what_matches(root):
    update(root)
    wipes.add((), Machine(root), root)
    (root / "boot/EFI/Linux/os_1.0.0.efi").unlink()
    assert wiped(CONFIG, root) == []
    assert wiped(replace(CONFIG, filesystems=(replace(DATA, label="new"),)), root) == ["/dev/vdb"]
