import pytest

from services.config.apply.disks import format_steps
from services.config.desired import Filesystem
from services.config.machine import Volume

UUID = "8a7a6e26-5e8f-4cca-a654-46215d4696ac"
PARTITIONED = Volume(table="gpt", partitions=({"node": "/dev/vdb1"},))


@pytest.mark.parametrize(
    ("kind", "options", "volume", "programs", "refusal"),
    [
        ("ext4", {"uuid": UUID.upper()}, Volume("ext4", uuid=UUID), [], ""),
        ("vfat", {"uuid": "2e24ec82"}, Volume("vfat", uuid="2E24-EC82"), [], ""),
        ("ext4", {"uuid": UUID}, Volume("ext4", uuid="1"), [], "correct the config to keep"),
        (
            "ext4",
            {"wipe": True},
            Volume("vfat"),
            ["/usr/lib/strake/release-disk", "wipefs", "mkfs.ext4"],
            "",
        ),
        ("ext4", {}, PARTITIONED, [], "contains partitions"),
        ("none", {}, Volume(), [], ""),
        ("none", {}, Volume("ext4"), [], "contains ext4"),
        ("none", {"wipe": True}, Volume("ext4"), ["/usr/lib/strake/release-disk", "wipefs"], ""),
    ],
)
def test_reuse_of_filesystems(kind, options, volume, programs, refusal):
    refusals = []
    steps = list(format_steps(Filesystem("/dev/vdb", kind, **options), volume, refusals))
    assert [step.argv[0] for step in steps] == programs
    assert [refusal in text for text in refusals] == ([True] if refusal else [])
