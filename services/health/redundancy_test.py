"""Arrays and bonds. tests/machine/metal_test.py has them on a real kernel."""

import pytest

from services.health import arrays, bonds

UNMONITORED = {"bond0/bonding/miimon": 0, "bond0/bonding/arp_interval": 0}


def write(root, files):
    for path, text in files.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(f"{text}\n")


def summary(problems):
    return "".join(f"{problem.severity}: {problem.message}" for problem in problems)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, ""),
        ({"sync_action": "check"}, ""),
        ({"array_state": "inactive", "metadata_version": "external:imsm"}, ""),
        ({"array_state": "inactive"}, "critical: the RAID array /dev/md/data is not running"),
        ({"degraded": 1, "dev-vdc/state": "faulty"}, "it has 1 of 2 disks, and /dev/vdc failed"),
        ({"degraded": 1, "sync_action": "recover", "sync_completed": "1 / 4"}, "25% done"),
        ({"degraded": 1, "sync_action": "recover", "sync_completed": "delayed"}, "warning"),
        ({"degraded": 1}, "critical: the RAID array /dev/md/data is degraded"),
        ({"degraded": 1, "array_state": "read-auto"}, "warning: the RAID array /dev/md/data is"),
        ({"dev-vdd/state": "faulty,write_error"}, "is complete, but /dev/vdd failed"),
    ],
)
def test_an_md_array(tmp_path, changes, expected):
    healthy = {"array_state": "clean", "degraded": 0, "raid_disks": 2, "dev-vdb/state": "in_sync"}
    write(tmp_path / "sys/block/md127/md", healthy | changes)
    (tmp_path / "dev/md").mkdir(parents=True)
    (tmp_path / "dev/md/data").symlink_to("../md127")
    found = summary(arrays.collect_unprivileged(tmp_path))
    assert expected in found if expected else found == ""


def test_the_missing_disk_of_the_system_mirror_is_named_before_other_arrays(tmp_path):
    member = {
        "raid_disks": 2,
        "dev-sdb5/state": "in_sync",
        "dev-sdb5/slot": 1,
        "dev-sdb5/block": "",
    }
    write(tmp_path / "sys/block/md127/md", member)
    names = '{"disks": {"0": "ACME 123"}}'
    write(tmp_path, {"run/strake/mirror/array/md127": "", "var/lib/strake/mirror.json": names})
    write(tmp_path / "sys/block/md126/md", {"array_state": "inactive", "dev-sda3/state": "spare"})
    lost, left_over = arrays.collect_unprivileged(tmp_path)
    assert lost.message.endswith("has lost disk 1 of 2, which was ACME 123")
    assert left_over.hint.startswith("if you need none of the data on /dev/sda3")


@pytest.mark.parametrize("missing", [0, 1])
def test_btrfs(tmp_path, missing):
    write(tmp_path / "sys/fs/btrfs/1234", {"label": "data", "devinfo/2/missing": missing})
    assert ("data has lost" in summary(arrays.collect_unprivileged(tmp_path))) == bool(missing)


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ("No devices found", ""),
        ("a: 0 8 linear ", ""),
        ("a: 0 8 raid raid1 2 AA 8/8 idle 0 0 -", ""),
        ("a: 0 8 raid raid1 2 aa 1/8 resync 0 0 -", ""),
        ("a: 0 8 raid raid1 2 Aa 1/8 recover 0 0 -", "is being rebuilt"),
        ("a: 0 8 raid raid1 2 AD 8/8 idle 0 0 -", "has lost a disk"),
        ("a: 0 8 mirror 2 253:1 253:2 5/5 1 DA 1 core", "has lost a disk"),
        ("a: 0 8 multipath 2 0 0 0 1 1 A 0 2 0 8:0 A 0 8:16 A 0", ""),
        ("a: 0 8 multipath 2 0 0 0 1 1 A 0 2 0 8:0 A 0 8:16 F 1", "lost 1 of its 2 paths"),
    ],
)
def test_a_mapped_device(status, expected):
    found = summary(arrays.judge_mappings(status))
    assert expected in found if expected else found == ""


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, ""),
        ({"b/carrier": 0}, "warning: the bond bond0 has 1 of 2 links: b is down"),
        ({"a/bonding_slave/mii_status": "down", "b/carrier": 0}, "critical"),
        ({"bond0/bonding/slaves": "a"}, "1 of 2 links: an interface is missing"),
        ({"bond0/bonding/ad_aggregator": 1, "a/bonding_slave/ad_aggregator_id": 1}, "b is down"),
        ({**UNMONITORED, "b/carrier": 0, "b/bonding_slave/state": "backup"}, "warning"),
        ({**UNMONITORED, "b/carrier": 0, "b/bonding_slave/state": "active"}, "critical"),
        ({"b/carrier": 0, "bond0/flags": "0x1402"}, ""),
    ],
)
def test_a_bond(tmp_path, changes, expected):
    healthy = {"bonding_masters": "bond0", "bond0/flags": "0x1403", "bond0/bonding/slaves": "a b"}
    for name in "ab":
        healthy |= {f"{name}/carrier": 1, f"{name}/bonding_slave/mii_status": "up"}
    write(tmp_path / "sys/class/net", healthy | changes)
    networks = [{"Match": {"Name": name}, "Network": {"Bond": "bond0"}} for name in ("a b", "en*")]
    found = summary(bonds.degraded(tmp_path, networks))
    assert expected in found if expected else found == ""
