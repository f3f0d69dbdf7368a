from __future__ import annotations

import pytest

from tools.image.rootfs.ordering import cycles
from tools.image.tree.nodes import Node, add_node, file, symlink

UNITS = "usr/lib/systemd/system"
BASE = {
    "sysinit.target": "",
    "basic.target": "[Unit]\nRequires=sysinit.target\nWants=timers.target\nAfter=sysinit.target",
    "timers.target": "[Unit]\nDefaultDependencies=no",
    "multi-user.target": "[Unit]\nRequires=basic.target\nAfter=basic.target",
    "web.service": "[Unit]\nAfter=db.service",
    "db.service": "[Unit]\nAfter=network.target",
}


def tree(units: dict[str, str], *more: Node) -> dict[str, Node]:
    found: dict[str, Node] = {}
    for name, text in {**BASE, **units}.items():
        add_node(found, file(f"{UNITS}/{name}", text.encode(), "p"))
    for node in more:
        add_node(found, node)
    return found


@pytest.mark.parametrize(
    "units",
    [
        pytest.param({}, id="plain"),
        pytest.param({"a.timer": "[Timer]\nUnit=web.service"}, id="timer"),
        pytest.param({"initrd.target": "[Unit]\nAfter=initrd.target"}, id="excluded unit"),
        pytest.param(
            {"web.service": "[Unit]\n# After=web.service\nAfter=gone.service"},
            id="comment, missing unit",
        ),
        pytest.param(
            {
                "time-sync.target": "",
                "daily.timer": "[Timer]\nOnCalendar=daily",
                "chrony-wait.service": "[Unit]\nBefore=time-sync.target",
            },
            id="a calendar timer that waits for an ordinary service",
        ),
    ],
)
def test_accepts_units_without_cycles(units: dict[str, str]) -> None:
    assert cycles(tree(units)) == []


@pytest.mark.parametrize(
    ("units", "names"),
    [
        pytest.param({"db.service": "[Unit]\nAfter=\\\n web.service"}, "web db", id="each other"),
        pytest.param(
            {
                "early.timer": "",
                "early.service": "[Unit]\nDefaultDependencies=no\nBefore=sysinit.target",
            },
            "early.timer early.service sysinit.target",
            id="through implicit timer dependencies",
        ),
        pytest.param(
            {"web.service.d/10-us.conf": "[Unit]\nBefore=db.service"}, "web db", id="by a drop-in"
        ),
    ],
)
def test_detects_cycles(units: dict[str, str], names: str) -> None:
    (line,) = cycles(tree(units))
    assert all(name in line for name in names.split())


def test_wants_symlinks_add_ordering() -> None:
    units = {
        "late.service": "[Unit]\nAfter=multi-user.target",
        "web.service": "[Unit]\nAfter=late.service",
    }
    assert cycles(tree(units)) == []
    link = symlink(f"{UNITS}/multi-user.target.wants/web.service", "../web.service", "presets")
    assert "multi-user.target after web.service after late" in cycles(tree(units, link))[0] * 2
