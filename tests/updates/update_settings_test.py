"""The ways to turn updates and reboots off, and update_engine's bus, under a real systemd."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tools.lab import Backend, Lab, System

AS_CORE = "setpriv --reuid=core --regid=core --init-groups"
DROP_INS = "/etc/systemd/system/zincati.service.d"
CONDITION = "printf '[Unit]\\nConditionPathExists=!/etc/hosts\\n'"


@pytest.fixture(scope="module")
def system(way: Backend) -> Iterator[System]:
    with Lab(way) as lab:
        yield lab.start("settings")


def status(system: System) -> Any:
    return json.loads(system.run(f"{AS_CORE} strakectl status --json").text)


@pytest.mark.parametrize(
    ("off", "on", "noted"),
    [
        ("stop locksmithd", "start locksmithd", "locksmithd.service is stopped"),
        ("stop zincati", "start zincati", "zincati.service is stopped"),
        ("disable zincati", "enable zincati", "zincati.service is disabled"),
        ("disable update-engine", "enable update-engine", "update-engine.service is disabled"),
        ("mask --runtime update-engine", "unmask --runtime update-engine", "is masked"),
    ],
)
def test_systemctl_switches_reboots(system: System, off: str, on: str, noted: str) -> None:
    system.run(f"systemctl {off}")
    found = status(system)
    system.run(f"systemctl {on}")
    (note,) = found["notes"]
    assert (found["automatic_reboots"], noted in note) == (False, True)


def test_a_condition_is_evaluated_without_a_reload(system: System) -> None:
    system.run(f"mkdir {DROP_INS} && {CONDITION} >{DROP_INS}/no.conf")
    assert not status(system)["automatic_updates"]
    system.run(f"sed -i 's/!//' {DROP_INS}/no.conf")
    found = status(system)
    assert (found["automatic_updates"], found["automatic_reboots"]) == (True, True)


def test_stopping_the_agent_stops_its_checks_until_it_is_started(system: System) -> None:
    system.run("systemctl stop update-engine")
    assert "no periodic checks" in status(system)["notes"][0]
    system.run("systemctl start update-engine")
    active = "systemctl -q is-active update-engine.timer"
    system.run(f"timeout 120 sh -c 'until {active}; do sleep 1; done'")


def test_core_may_update_without_sudo(system: System) -> None:
    system.run("echo SERVER=disabled >/etc/coreos/update.conf")
    system.run(f"{AS_CORE} update_engine_client -check-for-update")
    waited = system.run(f"{AS_CORE} update_engine_client -update", check=False)
    assert waited.returncode == 1
    assert "CURRENT_OP=UPDATE_STATUS_CHECKING_FOR_UPDATE" in waited.text
    assert "requires root" in system.run(f"! {AS_CORE} strakectl unpin 2>&1").text


def test_a_reboot_right_after_staging_leaves_a_record_of_the_workloads(system: System) -> None:
    unit, record = "strake-workloads-record", "/var/lib/strake/update/workloads/record.json"
    begun = f"until [ $(systemctl show -P ActiveState {unit}) != inactive ]; do :; done"
    system.run(f"rm -f {record}; systemctl start --no-block {unit}; timeout 60 sh -c '{begun}'")
    assert json.loads(system.run(f"systemctl stop {unit}; cat {record}").text)["version"]
