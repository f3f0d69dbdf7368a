"""Validation of the repository's own partition layout, kernel arguments and tree rules."""

from __future__ import annotations

from pathlib import Path
from uuid import UUID

import pytest

from services.lib.disk.gpt import NO_AUTO, READ_ONLY
from tools.elf.policy import parse_policy
from tools.image.boot import cmdline
from tools.image.disk import layout
from tools.image.disk_step import partition_table
from tools.image.rootfs import config
from tools.image.rootfs.presets import decide, parse_presets

OS = Path("os")
SLOT = {
    "data_blocks": 31738,
    "hash_start": 31739,
    "root_hash": "ab" * 32,
    "salt": "cd" * 32,
    "partition_uuid": "abababab-abab-abab-abab-abababababab",
}


def test_layout_has_headroom_and_a_growable_state_partition() -> None:
    plan = layout.load(OS / "image/layout.toml")
    assert [part.label for part in plan.partitions] == ["ESP", "ROOT-A", "ROOT-B", "OEM", "STATE"]
    root, spare = plan.partitions[1:3]
    assert root.bytes == spare.bytes >= 4 * plan.slot_budget
    state = plan.partitions[-1]
    assert [part.type for part in plan.partitions].count(state.type) == 1
    table = partition_table(plan, SLOT["partition_uuid"])  # type: ignore[arg-type]  # a str
    assert table.partitions[1].uuid == UUID("abababab-abab-abab-abab-abababababab")
    assert all(part.first % 2048 == 0 for part in table.partitions)
    assert len({part.uuid for part in table.partitions}) == 5


def test_partition_discovery_selects_the_filled_slot() -> None:
    """UAPI.2 selects, among root partitions without no-auto, the one whose label sorts last."""
    plan = layout.load(OS / "image/layout.toml")
    table = partition_table(plan, SLOT["partition_uuid"])  # type: ignore[arg-type]  # a str
    filled = next(part for part in table.partitions if str(part.uuid).startswith("abababab"))
    found = [p for p in table.partitions if p.type == filled.type and not p.attributes & NO_AUTO]
    assert max(found, key=lambda part: part.label) is filled
    slots = [part for part in table.partitions if part.type == filled.type]
    assert len(slots) == 2 and all(part.attributes & READ_ONLY for part in slots)


def test_the_command_line_fits() -> None:
    arguments = cmdline.parse((OS / "image/cmdline.toml").read_text(), "cmdline.toml")
    line = cmdline.fill(arguments, SLOT, "99999.2.999", "h" * 64)
    assert "init=/usr/lib/strake/preinit" in line.split()
    assert "panic_on_corruption" in line


@pytest.mark.parametrize("debian", ["trixie", "forky"])
def test_rules_and_policy_can_be_read(debian: str) -> None:
    config.parse((OS / "rootfs/tree.toml").read_text(), "tree.toml", debian)
    parse_policy((OS / "rootfs/setuid.toml").read_text(), "setuid.toml", debian)
    rules = config.parse_package_rules((OS / "packages/packages.toml").read_text(), "p")
    assert "usr/share/doc/*" in rules.drop


def test_presets_disable_unlisted_units() -> None:
    folder = OS / "rootfs/overlay/usr/lib/systemd/system-preset"
    rules = parse_presets({path.name: path.read_text() for path in folder.glob("*.preset")})
    assert decide(rules, "surprise.service") == (False, ())
