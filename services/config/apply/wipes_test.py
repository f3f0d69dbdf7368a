from dataclasses import replace

import pytest

from services.config import ctl, reset
from services.config.apply import wipes
from services.config.desired import Context, DesiredState, Disk, Filesystem, Luks, Partition
from services.config.errors import ConfigError
from services.config.machine import LocalMachine, Volume
from services.config.predict import testkit
from services.config.sources import MACHINE, Metadata, System, brand_default, local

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


def butane(*, label="data"):
    disk = {
        "device": "/dev/vdc",
        "partitions": [{"number": 1, "label": label, "wipe_partition_entry": True}],
    }
    filesystem = {"device": "/dev/vdb", "format": "ext4", "label": label, "wipe_filesystem": True}
    return testkit.butane(disks=[disk], filesystems=[filesystem]).encode()


LOSSES = [
    "the config erases partition 1 of /dev/vdc, which contains data labelled 'logs'",
    "the config erases /dev/vdb, which contains ext4 'data'",
]


def checked(config, root):
    findings = ctl.check(config, Machine(root), Context(), root=root).findings
    return [finding.text for finding in findings if " erase" in finding.text]


def before_reset(config, root, *, complete=True):
    metadata = Metadata(user_data=config, complete=complete)
    return list(reset.losses(metadata, System(str(root)), Machine(root), root))


def test_a_check_and_a_reset_list_what_a_config_erases(root):
    assert checked(butane(), root) == before_reset(butane(), root) == LOSSES


def test_a_check_and_a_reset_know_the_wipes_that_were_used(root):
    desired = ctl.check(butane(), Machine(root), Context()).desired
    wipes.add(wipes.wiping(desired), Machine(root), root)
    assert before_reset(butane(), root) == []
    (kept,) = checked(butane(), root)
    assert kept.startswith("/dev/vdb is kept")
    assert checked(butane(label="new"), root) == before_reset(butane(label="new"), root) == LOSSES


def test_a_reset_lists_the_losses_of_the_brands_config_that_returns(root):
    default = root / brand_default.CONFIG.lstrip("/")
    default.parent.mkdir(parents=True)
    default.write_bytes(butane())
    assert before_reset(None, root) == LOSSES


def test_a_reset_reads_the_config_that_the_next_boot_finds(root):
    for path in ("var/lib/coreos-install/user_data", "run/strake/boot/user-data", "boot/user-data"):
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(path)
    system = reset.SystemAfterReset(str(root))
    assert local(MACHINE, system).user_data == b"boot/user-data"


def test_a_reset_does_not_call_an_unread_config_harmless(root):
    with pytest.raises(ConfigError):
        before_reset(None, root, complete=False)


def test_a_check_without_a_machine_lists_what_may_be_erased():
    messages = testkit.messages(butane().decode())
    assert "erases whatever /dev/vdb contains" in messages
    assert "erases whatever partition 1 of /dev/vdc contains" in messages
    no_core = testkit.butane(users=[{"name": "core", "should_exist": False}])
    assert "deletes the user core, and erases /home/core" in testkit.messages(no_core)
