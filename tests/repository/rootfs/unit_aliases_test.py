"""systemd expands `%n` and its relatives to the name by which it first loaded a unit."""

import re
import tomllib
from pathlib import Path

ROOTFS = Path("os/rootfs")
UNITS = ROOTFS / "overlay/usr/lib/systemd/system"


def test_a_unit_with_an_alias_does_not_expand_its_own_name():
    links = tomllib.loads((ROOTFS / "tree.toml").read_text())["alternative"]
    targets = {link["target"] for link in links}
    units = [unit for unit in UNITS.iterdir() if unit.name in targets]
    assert UNITS / "etcd.service" in units
    for unit in units:
        assert not re.findall(r"(?m)^\w+=.*%[nNpPjJ]", unit.read_text()), unit.name
