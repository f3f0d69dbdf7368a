"""fleet reports what systemd really runs, and survives the loss of an etcd member or of its data.

The tests share one cluster of three machines, and each uses its own unit names.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from tests.clusters.cluster import fleet_config, start, wait_for_fleet
from tools.lab import Backend, Lab, System

SLEEP = "[Service]\nExecStart=/bin/sleep infinity\n"
TIMEOUT_S = 120


@dataclass
class Fleet:
    """The cluster. `fleetctl` runs on the first machine, where `pin` also places units."""

    systems: tuple[System, ...]
    pin: str

    def sh(self, command: str) -> str:
        variables = "export FLEETCTL_REQUEST_TIMEOUT=60; mkdir -p /run/units; cd /run/units"
        result = self.systems[0].run(f"{variables}; set -e; {command}", timeout=TIMEOUT_S)
        return result.text.strip()

    def fails(self, command: str) -> str:
        return self.sh(f"status=0; {command} 2>&1 || status=$?; [ $status = 1 ]")

    def until(self, condition: str) -> None:
        self.sh(f"until {condition}; do sleep 0.2; done")

    def write(self, name: str, text: str) -> None:
        self.systems[0].run(f"mkdir -p /run/units; cat >/run/units/{name}", stdin=text.encode())

    def pinned(self, name: str, text: str) -> None:
        self.write(name, text + self.pin)

    def state(self, name: str) -> Any:
        states = json.loads(self.sh("fleetctl list-units --json"))
        return next(state for state in states if state["name"] == name)

    def on_all(self, command: str) -> list[str]:
        return [system.run(command, check=False).text.strip() for system in self.systems]


@pytest.fixture(scope="module")
def fleet(way: Backend) -> Iterator[Fleet]:
    with Lab(way) as lab:
        systems = start(lab, 3, fleet_config(3), print).systems
        wait_for_fleet(systems)
        machine_id = systems[0].run("cat /etc/machine-id").text.strip()
        yield Fleet(systems, f"[X-Fleet]\nMachineID={machine_id}\n")


FAILURES = {
    "needy": (f"[Unit]\nRequires=absent.service\n{SLEEP}", "Unit absent.service not found"),
    "false": ("[Service]\nExecStart=/bin/false\n", "/bin/false exited with status 1"),
    "victim": (f"[Unit]\nRequires=pre.service\nAfter=pre.service\n{SLEEP}", "requires pre.service"),
    "pre": (
        f"{SLEEP}ExecStartPre=/bin/sh -c 'exit 7'\n",
        "ExecStartPre=/bin/sh exited with status 7",
    ),
    "loop": ("[Service]\nExecStart=/bin/sh -c 'sleep 1; exit 3'\nRestart=always\n", "restarted it"),
    "skipped": (f"[Unit]\nConditionPathExists=/absent\n{SLEEP}", "Condition"),
    "unwilling": (f"{SLEEP}ExecCondition=/bin/false\n", "ExecCondition="),
    "asserts": (f"[Unit]\nAssertPathExists=/absent\n{SLEEP}", "Assert"),
    "invalid": ("[Service]\nUser=root\n", "bad unit file setting"),
}


def test_every_interface_gives_the_cause_of_a_failed_start(fleet: Fleet) -> None:
    for name, (text, _) in FAILURES.items():
        fleet.pinned(f"{name}.service", text)
    names = " ".join(FAILURES)
    assert "Unit absent.service not found" in fleet.fails(f"fleetctl start {names}")
    for name, (_, cause) in FAILURES.items():
        fleet.until(f"fleetctl explain {name} | grep -F '{cause}'")
        assert cause in fleet.state(f"{name}.service")["cause"]
    assert "restart loop" in fleet.fails("fleetctl start loop")
    assert "was not started" in fleet.fails("fleetctl start skipped")
    fleet.pinned("absent.service", SLEEP)
    fleet.sh("fleetctl load absent")
    fleet.until("systemctl is-active needy")
    fleet.sh(f"fleetctl destroy {names} absent")


def test_unit_in_a_restart_loop_is_destroyed_during_its_cleanup(fleet: Fleet) -> None:
    service = "[Service]\nExecStart=/bin/false\nExecStopPost=/bin/sleep 2\nRestart=always\n"
    fleet.pinned("untidy.service", f"[Unit]\nStartLimitIntervalSec=0\n{service}")
    fleet.sh("fleetctl start --no-block untidy")
    fleet.until("fleetctl explain untidy | grep 'deactivating on .*restarted it'")
    # The machine is slow to react, so the command first sees the state from before.
    signal = "systemctl kill --kill-whom=main fleet --signal"
    later = "systemd-run --on-active=3 --timer-property=AccuracySec=1"
    fleet.sh(f"{signal} STOP; {later} {signal} CONT")
    assert fleet.systems[1].run("fleetctl destroy untidy").text == "Destroyed untidy.service\n"
    assert fleet.sh("systemctl is-active untidy || true") == "inactive"


def test_units_of_the_machine_are_left_alone(fleet: Fleet) -> None:
    fleet.sh(
        "systemd-run --unit=transient sleep infinity; mkdir /etc/systemd/system/changed.service.d;"
        r"printf '[Service]\nExecStart=\nExecStart=/bin/sleep 99\n'"
        " >/etc/systemd/system/changed.service.d/own.conf"
    )
    show = "systemctl show -P InvocationID -P ActiveState etcd transient"
    before = fleet.sh(show)
    names = ("etcd", "etcd2", "sshd", "getty@tty9", "transient", "changed", "aliased")
    for name in names:
        alias = "[Install]\nAlias=etcd.service\n" if name == "aliased" else ""
        fleet.pinned(f"{name}.service", SLEEP + alias)
    fleet.fails(f"fleetctl start {' '.join(names)}")
    for name in names:
        fleet.until(f"fleetctl explain {name} | grep 'rename the unit'")
    fleet.sh(f"fleetctl stop {' '.join(names)}; fleetctl destroy {' '.join(names)}")
    assert fleet.sh(show) == before


def test_start_and_stop_act_on_the_real_state(fleet: Fleet) -> None:
    fleet.pinned("main.service", f"[Unit]\nRefuseManualStop=yes\n{SLEEP}")
    fleet.pinned("side.service", f"[Unit]\nBindsTo=main.service\nAfter=main.service\n{SLEEP}")
    fleet.sh("fleetctl load main; fleetctl start side; systemctl is-active main")
    fleet.sh("fleetctl stop main; ! systemctl is-active main")
    fleet.until("fleetctl explain side | grep 'it was stopped'")
    fleet.sh("fleetctl start main; systemctl is-active side")
    fleet.sh("systemctl stop side")
    fleet.until("fleetctl explain side | grep 'it was stopped'")
    fleet.sh("fleetctl start side; systemctl is-active side; fleetctl destroy side main")
    assert fleet.sh("systemctl is-active side main || true").split() == ["inactive"] * 2


def test_replacement_that_exits_is_rolled_back(fleet: Fleet) -> None:
    fleet.write("web@.service", SLEEP)
    fleet.sh("fleetctl submit web@.service; fleetctl start web@1")
    before = fleet.on_all("systemctl show -P InvocationID web@1")
    fleet.write("web@.service", "[Service]\nExecStart=/bin/echo usage\n")
    assert "rolled back" in fleet.fails("fleetctl start --replace 'web@*'")
    assert fleet.on_all("systemctl show -P InvocationID web@1") == before
    assert "infinity" in fleet.sh("fleetctl cat web@.service; fleetctl destroy 'web@*'")


def test_global_unit_is_started_again_only_where_it_is_dead(fleet: Fleet) -> None:
    fleet.write("all.service", f"{SLEEP}ExecStartPre=test -e /run/ok\n[X-Fleet]\nGlobal=true\n")
    for system in fleet.systems[1:]:
        system.run("touch /run/ok")
    assert "10.77.0.1: ExecStartPre=" in fleet.fails("fleetctl start all")
    fleet.until("[ $(fleetctl list-units | grep -c '^all.*running') = 2 ]")
    before = fleet.on_all("systemctl show -P InvocationID all")
    fleet.sh("touch /run/ok; fleetctl start all; systemctl is-active all")
    assert fleet.on_all("systemctl show -P InvocationID all")[1:] == before[1:]
    fleet.sh("fleetctl destroy all")


def test_finished_job_is_not_run_again(fleet: Fleet) -> None:
    fleet.write("job.service", "[Service]\nType=oneshot\nExecStart=sh -c 'echo >>/run/ran'\n")
    fleet.sh("fleetctl start job")
    machine = fleet.state("job.service")["machineID"]
    fleet.sh(f"fleetctl drain {machine}; fleetctl uncordon {machine}")
    fleet.until("fleetctl explain job | grep 'finished successfully'")
    assert sum(map(int, fleet.on_all("cat /run/ran | wc -l"))) == 1
    fleet.sh("fleetctl start job; fleetctl destroy job")
    assert sum(map(int, fleet.on_all("cat /run/ran | wc -l"))) == 2


def test_fleetd_fails_over_to_a_member_that_it_discovered(fleet: Fleet) -> None:
    fleet.pinned("after.service", SLEEP)
    fleet.sh("systemctl stop etcd; systemctl restart fleet.socket")
    fleet.until("fleetctl load after")
    health = fleet.sh("curl -s --unix-socket /run/fleet.sock http://fleet/fleet/v1/etcd")
    assert [member["healthy"] for member in json.loads(health)["members"]] == [False, True, True]
    fleet.sh("systemctl start etcd; fleetctl destroy after")


def test_empty_registry_stops_nothing(fleet: Fleet) -> None:
    fleet.write("db.service", f"{SLEEP}[X-Fleet]\nSingleWriter=true\n")
    fleet.pinned("old.service", SLEEP)
    fleet.sh("fleetctl start db old")
    before = fleet.on_all("systemctl show -P InvocationID db")
    fleet.on_all("systemctl stop etcd; rm -rf /var/lib/etcd/*")
    fleet.on_all("systemctl start --no-block etcd")
    fleet.until("[ $(fleetctl recover | grep -c -e ^db -e ^old) = 2 ]")
    assert "fleetctl recover" in fleet.fails("fleetctl destroy old")
    fleet.sh("fleetctl recover --keep db; systemctl is-active old; fleetctl recover --discard")
    fleet.until("! systemctl is-active old")
    assert fleet.sh("fleetctl list-unit-files --no-legend --fields=unit,dstate").split() == [
        "db.service",
        "launched",
    ]
    assert fleet.on_all("systemctl show -P InvocationID db") == before
