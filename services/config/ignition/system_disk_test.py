import pytest

from services.config.desired import BOOT_DISK
from services.config.ignition.testkit import desired, errors, read, warnings

ROOT = {"label": "root", "number": 4, "sizeMiB": 8192, "resize": True}
ON_ROOT = {"name": "root", "device": "/dev/disk/by-partlabel/root", "clevis": {"tpm2": True}}
VAR = {"device": "/dev/vdb", "format": "ext4", "path": "/var"}


def disk(*partitions, luks=(), **more):
    return {
        "storage": {
            "disks": [{"device": BOOT_DISK, "partitions": partitions, **more}],
            "luks": luks,
        }
    }


def var(luks=(), **more):
    return {"storage": {"filesystems": [VAR | more], "luks": luks}}


@pytest.mark.parametrize(
    ("tree", "text"),
    [
        (disk(wipeTable=True), "cannot be wiped"),
        (disk({"label": "data"}), "set the size of STATE first"),
        (disk(ROOT | {"startMiB": 9}), "only the size of root"),
        (disk(ROOT, {"label": "boot", "sizeMiB": 9}), "partition boot cannot be changed"),
        (disk({"number": 2, "shouldExist": False}), "partition 2 cannot be changed"),
        (var(format="vfat"), "its format must be"),
        (var(device="/dev/md/a"), "before RAID, LVM and LUKS"),
        (var(mountOptions=["ro"]), "mount options"),
        (var(luks=[ON_ROOT]), "would stay unencrypted"),
    ],
)
def test_errors(tree, text):
    (found,) = errors(read(tree))
    assert text in found


@pytest.mark.parametrize(
    "tree",
    [
        disk(ROOT, {"label": "data"}),
        disk({"label": "data", "startMiB": 9000}),
        disk({"label": "STATE"}),
        var(),
    ],
)
def test_accepted(tree):
    assert read(tree).findings == ()


def test_a_number_of_another_layout_is_a_warning():
    (found,) = warnings(read(disk(ROOT, {"label": "data", "number": 5})))
    assert "next free numbers" in found


def test_luks_on_the_resized_root_encrypts_state():
    state = desired(disk(ROOT, luks=[ON_ROOT]))
    assert state.state_volume and not state.volumes


def test_the_mount_unit_of_var_is_left_out():
    unit = {"name": "var.mount", "contents": "[Mount]\nWhere=/var\nOptions=nodev", "enabled": True}
    result = read(var() | {"systemd": {"units": [unit]}})
    assert result.desired.units == () and "var.mount is left out" in warnings(result)[0]
