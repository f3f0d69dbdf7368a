import json

import pytest

from services.config import butane, ignition
from services.config.desired import Context, Level

METAL = Context(cmdline="strake.flavor=metal")
DISKS = ("/dev/sda", "/dev/sdb")
HEADER = "variant: fcos\nversion: 1.5.0\n"
MIRROR = "boot_device: {mirror: {devices: [/dev/sda, /dev/sdb]}}\n"


def only_mirror(result):
    assert not [finding for finding in result.findings if finding.level is not Level.INFO]
    desired = result.desired
    assert (desired.disks, desired.arrays, desired.filesystems, desired.volumes) == ((),) * 4
    return desired.mirror, desired.state_volume is not None


def test_boot_device_mirrors_and_encrypts():
    assert only_mirror(butane.read(HEADER + MIRROR, METAL)) == (DISKS, False)
    both = MIRROR.replace("{mirror", "{luks: {tpm2: true}, mirror")
    assert only_mirror(butane.read(HEADER + both, METAL)) == (DISKS, True)


def test_the_ignition_that_butane_writes_for_fedora_coreos_means_the_same():
    def partitions(number):
        sizes = {"bios": 1, "esp": 127, "boot": 384}
        fixed = [{"label": f"{name}-{number}", "sizeMiB": size} for name, size in sizes.items()]
        return [*fixed, {"label": f"root-{number}"}]

    def array(name):
        devices = [f"/dev/disk/by-partlabel/{name}-{number}" for number in (1, 2)]
        return {"name": f"md-{name}", "level": "raid1", "devices": devices}

    formats = {
        "/dev/disk/by-partlabel/esp-1": "vfat",
        "/dev/disk/by-partlabel/esp-2": "vfat",
        "/dev/md/md-boot": "ext4",
        "/dev/md/md-root": "xfs",
    }
    storage = {
        "disks": [
            {"device": device, "wipeTable": True, "partitions": partitions(number)}
            for number, device in enumerate(DISKS, 1)
        ],
        "raid": [array("boot"), array("root")],
        "filesystems": [
            {"device": device, "format": kind, "wipeFilesystem": True}
            for device, kind in formats.items()
        ],
    }
    text = json.dumps({"ignition": {"version": "3.4.0"}, "storage": storage})
    assert only_mirror(ignition.read(text, METAL, ignition.no_fetch)) == (DISKS, False)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (MIRROR.replace(", /dev/sdb", ""), "at least two"),
        (MIRROR.replace("sdb", "sda"), "twice"),
        (MIRROR + "storage: {filesystems: [{device: /dev/sdb, format: ext4}]}", "of the mirror"),
        (MIRROR + "storage: {disks: [{device: /dev/sda, partitions: [{label: v}]}]}", "fills"),
        (
            MIRROR
            + "storage: {disks: [{device: /dev/sda, partitions: [{label: root-1, size_mib: 9}]}]}",
            "fills",
        ),
    ],
)
def test_what_a_mirror_cannot_do_is_refused(text, problem):
    result = butane.read(HEADER + text, METAL)
    assert result.desired is None
    assert any(problem in finding.text for finding in result.findings)
