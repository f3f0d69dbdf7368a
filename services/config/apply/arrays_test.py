from __future__ import annotations

from dataclasses import replace

import pytest

from services.config.apply import arrays
from services.config.desired import Raid
from services.config.machine import Volume

ARRAY = Raid("data", "raid1", ("/dev/vdb", "/dev/vdc"))
MEMBER = Volume("linux_raid_member", "any:data", "1", array=("raid1", 2))


def decide(*found: Volume | None, array: Raid = ARRAY, overwrite: bool = False):
    refusals: list[str] = []
    steps = arrays.commands(array, found, refusals, overwrite=overwrite)
    return [" ".join(step.argv) for step in steps], refusals


def test_blank_devices_get_the_array_that_ignition_would_create() -> None:
    array = Raid("data", "raid1", ("/dev/a", "/dev/b", "/dev/c"), 1, ("--bitmap=none",))
    commands, refusals = decide(Volume(), Volume(), Volume(), array=array)
    assert not refusals
    assert commands[-1] == (
        "mdadm --create /dev/md/data --force --run --homehost any --level raid1 --raid-devices 2"
        " --spare-devices 1 --bitmap=none /dev/a /dev/b /dev/c"
    )


@pytest.mark.parametrize("overwrite", [False, True])
def test_the_array_of_an_earlier_run_is_kept(overwrite: bool) -> None:
    assert decide(MEMBER, MEMBER, overwrite=overwrite) == ([], [])


@pytest.mark.parametrize(
    "other",
    [
        Volume(),
        Volume("ext4", "photos"),
        replace(MEMBER, uuid="2"),
        replace(MEMBER, label="any:other"),
        replace(MEMBER, array=("raid0", 2)),
    ],
)
def test_other_data_is_replaced_only_with_consent(other: Volume) -> None:
    commands, (refusal,) = decide(MEMBER, other)
    assert not commands
    assert "set `wipe_table`" in refusal
    assert decide(MEMBER, other, overwrite=True)[0][:2] == [
        "/usr/lib/strake/release-disk /dev/vdb /dev/vdc",
        "wipefs --all --quiet /dev/vdb /dev/vdc",
    ]


@pytest.mark.parametrize(
    ("other", "reason"), [(None, "does not exist"), (Volume(system=True), "on the system disk")]
)
def test_a_missing_or_system_disk_is_refused(other: Volume | None, reason: str) -> None:
    commands, (refusal,) = decide(Volume(), other, overwrite=True)
    assert not commands
    assert refusal.startswith("/dev/vdc")
    assert reason in refusal
