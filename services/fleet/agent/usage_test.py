from __future__ import annotations

import os
import socket
from pathlib import Path

import pytest

from services.fleet.agent.usage import Meter, coarse
from services.fleet.model import Need

STEPS = {
    "too little to count": (4, 0, 0),
    "a first step": (12, 0, 10),
    "wavering around a step": (16, 10, 10),
    "a small share of much": (1150, 1000, 1000),
    "a large share of it": (1304, 1000, 1300),
    "idle again": (1, 10, 0),
}


@pytest.mark.parametrize(("value", "reported", "expected"), STEPS.values(), ids=STEPS)
def test_amounts_move_in_steps(value: int, reported: int, expected: int) -> None:
    assert coarse(value, reported, 10) == expected


def test_a_unit_is_measured_by_its_control_group(tmp_path: Path) -> None:
    name = "web@1.service"
    group = tmp_path / "system.slice/system-web.slice" / name
    (group / "payload").mkdir(parents=True)
    (group / "payload/cgroup.procs").write_text(f"{os.getpid()}\n")
    (group / "memory.stat").write_text(f"anon {250 << 20}\nfile {1 << 30}\ninactive_anon 7\n")
    (group / "cpu.stat").write_text("usage_usec 90000000\n")
    meter = Meter(str(tmp_path))
    first = meter.sample({name: Need(), "ended.service": Need()}, 100.0)
    assert first == {name: Need(0.0, 256 << 20, 0, first[name].ports)}

    (group / "cpu.stat").write_text("usage_usec 95000000\n")
    with socket.create_server(("127.0.0.1", 0)) as server:
        ports = first[name].ports | {server.getsockname()[1]}
        assert meter.sample(first, 110.0) == {name: Need(0.5, 256 << 20, 0, ports)}


def test_without_a_memory_controller_processes_are_added_up(tmp_path: Path) -> None:
    (tmp_path / "db.service").mkdir()
    (tmp_path / "db.service/cgroup.procs").write_text(f"{os.getpid()}\n")
    ballast = b"x" * (64 << 20)
    (used,) = Meter(str(tmp_path)).sample({"db.service": Need()}, 1.0).values()
    assert used.memory >= len(ballast)
