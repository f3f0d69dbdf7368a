"""End-to-end scheduling scenarios from fleet 1.0, run with `fleetctl` over TCP."""

import asyncio
import subprocess
import sys
import time
from contextlib import suppress

import pytest

from services.fleet.api.inprocess import serving
from services.fleet.api.testkit import ClusterApi
from services.fleet.client import waiting
from services.fleet.ctl.program import main as fleetctl
from services.fleet.ctl.testkit import check_transcript, programs
from services.fleet.model import FleetMachine

ONE = FleetMachine("113f16a7" + "1" * 24, "172.17.8.103", {"hostname": "one"})
TWO = FleetMachine("d16f9669" + "2" * 24, "10.0.33.214", {"hostname": "two"})


@pytest.fixture
def cluster(tmp_path, monkeypatch, capfd):
    """Serve a two-machine cluster on TCP, and change to an empty directory for unit files."""
    monkeypatch.setattr(waiting, "MIN_HEALTHY_S", 0.05)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    api = ClusterApi(ONE, TWO)
    with suppress(asyncio.CancelledError), serving(api, "http://127.0.0.1:0") as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        yield api


def write(**units):
    """Write a unit file for each keyword, with the value as its `[X-Fleet]` section."""
    for name, section in units.items():
        with open(f"{name.replace('__', '@').replace('_', '.')}.service", "w") as file:
            file.write(f"[Service]\nExecStart=/bin/sleep inf\n\n[X-Fleet]\n{section}\n")


def active(capfd):
    """Return the active units as sorted `UNIT MACHINE` strings."""
    capfd.readouterr()
    argv = ["list-units", "--no-legend", "--full", "--fields", "unit,active,machine"]
    assert fleetctl(argv) == 0
    rows = [line.split() for line in capfd.readouterr().out.splitlines()]
    machine_ids = {ONE.id: "one", TWO.id: "two"}
    return sorted(
        f"{unit.removesuffix('.service')} {machine_ids[where.partition('/')[0]]}"
        for unit, state, where in rows
        if state == "active"
    )


def wait_for_active(capfd, *expected):
    """Wait until exactly the given `UNIT MACHINE` pairs are active."""
    end = time.monotonic() + 60
    while (found := active(capfd)) != sorted(expected) and time.monotonic() < end:
        time.sleep(0.02)
    assert found == sorted(expected)


SCENARIOS = {
    "pairs": (
        {"ping_0": "", "pong_0": "MachineOf=ping.0.service", "ping_1": "",
         "pong_1": "MachineOf=ping.1.service"},
        "start --no-block ping.0 pong.0 ping.1 pong.1",
        ("ping.0 one", "pong.0 one", "ping.1 two", "pong.1 two"),
    ),
    "three that conflict": (
        {f"c_{n}": "Conflicts=c.*.service" for n in range(3)},
        "start --no-block c.0 c.1 c.2",
        ("c.0 one", "c.1 two"),
    ),
    "several conflicts on one line": (
        {f"m_{n}": "Conflicts=m.1.service m.0.service" for n in range(2)},
        "start m.0 m.1",
        ("m.0 one", "m.1 two"),
    ),
    "conflicting global units": (
        {f"g_{n}": "Global=true\nConflicts=g.*.service" for n in range(2)},
        "start --no-block g.0 g.1",
        ("g.0 one", "g.0 two"),
    ),
    "two that replace each other": (
        {"a": "Replaces=b.service", "b": "Replaces=a.service"},
        "start --no-block a b",
        ("a one",),
    ),
    "pinned by machine ID": (
        {"pin__": "MachineID=%i"},
        f"start pin@{TWO.id} pin@{ONE.id[:8]}",
        (f"pin@{TWO.id} two", f"pin@{ONE.id[:8]} one"),
    ),
    "metadata by the instance": (
        {"on__": "MachineMetadata=hostname=%i"},
        "start --no-block on@two on@one on@mars",
        ("on@one one", "on@two two"),
    ),
}  # fmt: skip


@pytest.mark.parametrize(("units", "command", "expected"), SCENARIOS.values(), ids=SCENARIOS)
def test_placement(cluster, capfd, units, command, expected):
    write(**units)
    assert fleetctl(command.split()) == 0
    wait_for_active(capfd, *expected)
    assert fleetctl(["list-unit-files", "--no-legend"]) == 0
    names = [word for word in command.split()[1:] if not word.startswith("-")]
    assert len(capfd.readouterr().out.splitlines()) == len(names)


def test_replaced_unit_moves_to_another_machine(cluster, capfd):
    write(old="", other="", third="MachineOf=other.service", new="Replaces=old.service")
    for name in ("old", "other", "third"):
        assert fleetctl(["start", name]) == 0
    wait_for_active(capfd, "old one", "other two", "third two")
    assert fleetctl(["start", "--no-block", "new"]) == 0
    wait_for_active(capfd, "new one", "old two", "other two", "third two")


def test_pending_unit_is_placed_when_the_conflict_ends(cluster, capfd):
    write(loner__="Conflicts=hello.service", hello="")
    assert fleetctl(["start", "loner@1", "loner@2"]) == 0
    wait_for_active(capfd, "loner@1 one", "loner@2 two")
    assert fleetctl(["start", "--no-block", "hello"]) == 0
    wait_for_active(capfd, "loner@1 one", "loner@2 two")
    assert fleetctl(["destroy", "loner@1"]) == 0
    wait_for_active(capfd, "hello one", "loner@2 two")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("command", "back"), [("submit", "destroy"), ("load", "unload"), ("start", "stop")]
)
def test_instances_are_created_removed_and_replaced(cluster, capfd, tmp_path, command, back):
    write(hello__="")
    names = [f"hello@{machine_id}.service" for machine_id in range(1, 4)]
    for _ in range(2):
        assert fleetctl([command, *(f"{tmp_path}/{name}" for name in names)]) == 0
        assert "Error" not in capfd.readouterr().err
        assert all(fleetctl([back, name]) == 0 for name in names)
        wait_for_active(capfd)
    assert fleetctl([command, *names]) == 0
    (tmp_path / "new").mkdir()
    for name in names:
        (tmp_path / "new" / name).write_text("[Service]\nExecStart=/bin/sleep 2\n")
        assert fleetctl([command, "--replace", f"new/{name}"]) == 0
        capfd.readouterr()
        assert fleetctl(["cat", name]) == 0
        assert capfd.readouterr().out == "[Service]\nExecStart=/bin/sleep 2\n"


def test_a_directory_of_units(cluster, capfd, tmp_path):
    (tmp_path / "tick.timer").write_text("[Timer]\nOnCalendar=daily\n")
    write(tick="", web__="")
    (tmp_path / "web@1.service").symlink_to("web@.service")
    check_transcript(
        """
        $ fleetctl submit ./tick.service ./tick.timer ./web@.service ./web@1.service
        Unit tick.service inactive
        Unit tick.timer inactive
        Unit web@.service inactive
        Unit web@1.service inactive
        $ fleetctl start tick.timer
        Unit tick.timer launched on 113f16a7.../172.17.8.103
        $ fleetctl list-unit-files --no-legend --fields=unit,dstate,state
        tick.service	inactive	inactive
        tick.timer	launched	launched
        web@.service	inactive	inactive
        web@1.service	inactive	inactive
        """,
        capfd.readouterr,
    )


def test_a_journal_is_followed_through_the_api(cluster, capfd, tmp_path, monkeypatch):
    programs(tmp_path, ssh="#!/bin/sh\nexit 255\n")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("PYTHONPATH", ":".join(filter(None, sys.path)))
    write(hello="")
    assert fleetctl(["start", "hello"]) == 0
    cluster.journal += ["one", "two"]
    argv = [sys.executable, "-m", "services.fleet.ctl", "journal", "-f", "--lines=1", "hello"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as following:
        assert following.stdout.readline() == "two\n"
        cluster.journal += ["three", "four"]
        assert following.stdout.readline() == "three\n"
        assert following.stdout.readline() == "four\n"
        following.terminate()
