from __future__ import annotations

import json

import pytest

from services.config import ignition
from services.config.desired import Context, Raid

METAL = "quiet strake.flavor=metal"
ARRAY = {"name": "data", "level": "mirror", "devices": ["/dev/vdb", "/dev/vdc"]}


def read(cmdline: str, **storage: object):
    text = json.dumps({"ignition": {"version": "3.4.0"}, "storage": storage})
    return ignition.read(text, Context(cmdline=cmdline), lambda *_: b"")


def test_only_the_metal_flavor_has_raid_xfs_and_btrfs() -> None:
    filesystems = [
        {"device": "/dev/md/data", "format": "xfs"},
        {"device": "/dev/vdd", "format": "btrfs"},
    ]
    accepted = read(METAL, raid=[ARRAY], filesystems=filesystems)
    assert accepted.findings == ()
    assert accepted.desired.arrays == (Raid("data", "raid1", ("/dev/vdb", "/dev/vdc")),)
    refused = read("quiet", raid=[ARRAY], filesystems=filesystems)
    assert refused.desired is None
    assert ["the metal flavor" in finding.text for finding in refused.findings] == [True] * 3


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"level": "raid7"}, "must be one of"),
        ({"level": "stripe", "spares": 1}, "cannot have spares"),
        ({"spares": 2}, "not a spare"),
        ({"devices": []}, "not a spare"),
        ({"devices": ["--force"]}, "not an absolute path"),
        ({"devices": ["/dev/disk/by-partlabel/STATE"]}, "the system disk"),
        ({"name": "../sda"}, "an array's name"),
    ],
)
def test_invalid_arrays_are_refused(change: dict[str, object], message: str) -> None:
    result = read(METAL, raid=[ARRAY | change])
    assert result.desired is None
    assert any(message in finding.text for finding in result.findings), result.findings
