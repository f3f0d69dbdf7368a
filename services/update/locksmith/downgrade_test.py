"""The script that releases the lock under an older release, with the real etcdctl."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from services.etcd.client.testkit import cluster, python_env
from services.update.locksmith import downgrade, reboot_record
from services.update.locksmith.connection import Connection
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.reboot_record import RebootRecord
from services.update.locksmith.semaphore import Semaphore
from services.update.locksmith.testkit import MACHINE, fake_machine, holder

# As the real one: `show` succeeds for any unit, and a masked unit is not active.
SYSTEMCTL = """\
[ "$1" = is-active ] && exec test -e {directory}/healthy
[ -e {directory}/masked ] && echo masked || echo loaded"""


@pytest.fixture
def run_script(tmp_path, monkeypatch):
    fake_machine(tmp_path, monkeypatch)
    programs = {
        "etcdctl": f'exec {sys.executable} -m services.etcd.ctl "$@"',
        "systemctl": SYSTEMCTL.format(directory=tmp_path),
        "fleetctl": f'echo "$@" >>{tmp_path}/fleetctl.log',
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)

    def run():
        unit = (
            downgrade.UNITS / "multi-user.target.wants/locksmith-release-once.service"
        ).read_text()
        arguments = unit.partition("ExecStart=")[2].splitlines()[0].split()[1:]
        environment = {**python_env(), "PATH": f"{tmp_path}:{os.defpath}"}
        return subprocess.run([sys.executable, *arguments], env=environment).returncode

    return run


@pytest.mark.costly
def test_script_releases_only_its_own_slot_once_healthy(tmp_path, run_script):
    with cluster(tmp_path) as running:
        lock = EtcdLock(Connection(running.endpoints), "a b")
        current = RebootRecord(MACHINE, "token", "boot", "2.0.0", "1.0.0", lock, cordoned=True)
        lock.set_maximum(2)
        lock.lock(holder("other"))
        lock.acquire(current.holder(), lambda _: 0)
        reboot_record.save(current)
        downgrade.install(current)
        assert run_script() == 75
        assert lock.read().semaphore("a b").available == 0
        (tmp_path / "healthy").touch()
        assert run_script() == 0
        assert lock.read().semaphore("a b") == Semaphore(1, 2, ("id-other",))
    assert (tmp_path / "fleetctl.log").read_text() == f"uncordon {MACHINE}\n"
    assert not [*reboot_record.PATH.parent.iterdir(), *downgrade.UNITS.rglob("*.service")]


def test_masked_health_checks_are_not_waited_for(tmp_path, run_script):
    current = RebootRecord(MACHINE, "token", "boot", "2.0.0", "1.0.0", None, cordoned=True)
    reboot_record.save(current)
    downgrade.install(current)
    (tmp_path / "masked").touch()
    assert run_script() == 0
