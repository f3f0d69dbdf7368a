"""A machine's way through a reboot under the lock, against a real etcd member."""

from __future__ import annotations

import errno
import json
from dataclasses import replace

import pytest

from services.etcd.client.testkit import cluster
from services.fleet.client import drain
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.machine import workloads
from services.lib.release.version import parse_version
from services.update.agent import reboot, reboot_schedule
from services.update.locksmith import notices, reboot_record, release
from services.update.locksmith.connection import Connection
from services.update.locksmith.discovery import EtcdSetup
from services.update.locksmith.errors import RebootPostponedError
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.release import RETRY
from services.update.locksmith.semaphore import PREFIX
from services.update.locksmith.testkit import MACHINE, fake_machine, fleet_lock_server, holder
from services.update.locksmith.units import Unit
from services.update.machine.status import Result
from services.update.settings import Settings, Strategy
from tests.harness.ports import reserve


@pytest.fixture(scope="module")
def connection(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("etcd")) as running:
        yield Connection(running.endpoints)


@pytest.fixture
def lock(connection):
    connection.run(lambda etcd: etcd.kv.delete(PREFIX, prefix=True))
    return EtcdLock(connection)


@pytest.fixture
def machine(tmp_path, monkeypatch, lock):
    """A member of a cluster of one, with 2.0.0 staged."""
    machine = fake_machine(tmp_path, monkeypatch)
    machine.etcd = EtcdSetup(lock.connection, lock.connection, member_active=True)
    stage(machine, "2.0.0")
    return machine


@pytest.fixture
def closed(monkeypatch):
    monkeypatch.setattr("services.update.locksmith.connection.TIMEOUT_S", 1.0)
    return Connection((f"127.0.0.1:{reserve(1)[0]}",))


@pytest.fixture
def fleet(machine, monkeypatch):
    """The machine's state in a fake fleet cluster."""
    state = {"cordoned": False, "drained": False}
    machine.fleetd = Unit(loaded=True, active=True)
    monkeypatch.setattr(drain, "SOCKET", machine.root)
    monkeypatch.setattr(drain.LocalMachine, "is_cordoned", lambda _: state["cordoned"])
    monkeypatch.setattr(drain.LocalMachine, "uncordon", lambda _: state.update(cordoned=False))
    monkeypatch.setattr(
        drain.LocalMachine, "drain", lambda *_: state.update(cordoned=True, drained=True) or []
    )
    return state


def stage(machine, version):
    versions = parse_version(version), parse_version(machine.running)
    machine.state = machine.state.after_staging(*versions, f"boot-{machine.boot}", machine.now)


def holders(lock):
    return lock.read().semaphore(lock.group).holders


def reason(path):
    return notices.load(path).message


def test_lock_is_held_until_the_health_checks_have_passed(machine, lock):
    assert (reboot.main(), machine.rebooted, holders(lock)) == (0, True, (MACHINE,))
    assert (release.main(), holders(lock)) == (RETRY, (MACHINE,))  # The shutdown is under way.
    machine.start("2.0.0")
    for machine.health, text in (("activating", "have not passed yet"), ("failed", "failed")):
        assert release.main() == RETRY
        assert lock.read().holders("")[0].state == f"the health checks {text}"
    machine.health = "active"
    assert (release.main(), holders(lock), reboot_record.load()) == (0, (), None)
    assert notices.load(notices.HOLDING) is None


def test_lock_is_held_until_the_member_is_back(machine, lock, closed, monkeypatch):
    reboot.main()
    machine.start("2.0.0")
    monkeypatch.setattr("services.update.locksmith.member.survey_by_address", lambda _: None)
    healthy, machine.etcd = machine.etcd, EtcdSetup(lock.connection, closed)
    assert release.main() == RETRY
    assert "its etcd member is not running" in reason(notices.HOLDING)
    machine.etcd = healthy
    assert (release.main(), holders(lock)) == (0, ())


@pytest.mark.parametrize("strategy", [Strategy.ETCD_LOCK, Strategy.BEST_EFFORT])
def test_no_reboot_while_etcd_is_unreachable(machine, closed, strategy):
    machine.settings, machine.etcd = Settings(strategy=strategy), EtcdSetup(closed)
    assert (reboot.main(), machine.rebooted, reboot_record.load()) == (RETRY, False, None)
    assert "is unreachable" in reason(notices.POSTPONED)


def test_reboot_strategy_takes_no_lock(machine, lock):
    machine.settings = Settings(strategy=Strategy.REBOOT)
    lock.lock(holder("other"))
    assert (reboot.main(), machine.rebooted, reboot_record.load()) == (0, True, None)


def test_status_names_the_holder(machine, lock):
    lock.lock(holder("other"))
    assert (reboot.main(), machine.rebooted) == (RETRY, False)
    document = reboot_schedule.report(machine.settings, machine.state, machine.now).as_json()
    assert document["restart_held"].startswith("the reboot lock is held by other (id-other, for ")
    assert document["reboot_lock"]["waiting_for"][0]["hostname"] == "other"


def test_lock_taken_by_hand_is_neither_used_nor_released(machine, lock):
    lock.lock(replace(holder("me"), machine=MACHINE))
    assert (reboot.main(), machine.rebooted) == (RETRY, False)
    machine.start("2.0.0")
    assert (release.main(), holders(lock)) == (0, (MACHINE,))


def test_rollback_keeps_the_lock_until_a_newer_release_is_healthy(machine, lock):
    reboot.main()
    machine.start()
    assert release.main() == RETRY
    assert "release 2.0.0 failed and was rolled back" in reason(notices.HOLDING)
    machine.state = machine.state.with_result(Result.FAILED)

    assert reboot_schedule.request()
    assert (reboot.main(), machine.rebooted) == (0, True)
    machine.start()
    assert (release.main(), holders(lock)) == (RETRY, (MACHINE,))

    stage(machine, "3.0.0")
    machine.add_hook("exit 1")
    assert (reboot.main(), release.main(), holders(lock)) == (0, RETRY, (MACHINE,))
    machine.add_hook("exit 0")
    assert (reboot.main(), machine.rebooted) == (0, True)
    machine.start("3.0.0")
    assert (release.main(), holders(lock)) == (0, ())
    assert [failure.version for failure in lock.read().failures()] == ["2.0.0"]


def test_a_rollback_for_which_the_release_is_not_to_blame_frees_the_lock(
    machine, lock, monkeypatch, tmp_path
):
    reboot.main()
    machine.start()
    files = workloads.WorkloadFiles(tmp_path / "workloads")
    monkeypatch.setattr(workloads, "WorkloadFiles", lambda: files)
    monkeypatch.setattr(workloads, "is_checking", lambda: True)
    assert (release.main(), holders(lock), lock.read().failures()) == (RETRY, (MACHINE,), ())
    failure = workloads.Failure("2.0.0", {}, blame=workloads.Blame.ELSEWHERE)
    files.save_findings(workloads.Findings(failure))
    monkeypatch.setattr(workloads, "is_checking", lambda: False)
    assert (release.main(), holders(lock), lock.read().failures()) == (0, (), ())


def test_the_workloads_are_recorded_before_the_drain_hooks_stop_them(machine, monkeypatch):
    mark = machine.root / "drained"
    machine.add_hook(f"touch {mark}")
    seen = []
    monkeypatch.setattr(workloads, "finish_recording", lambda: seen.append(mark.exists()))
    assert (reboot.main(), mark.exists(), seen) == (0, True, [False])


@pytest.mark.parametrize(("hook", "calls"), [("true", []), ("false", ["start"])])
def test_recording_goes_on_if_a_drain_hook_refuses_the_reboot(machine, monkeypatch, hook, calls):
    machine.add_hook(hook)
    seen = []
    monkeypatch.setattr(workloads, "start_recording", lambda: seen.append("start"))
    reboot.main()
    assert seen == calls


def test_unlock_ends_the_wait_after_a_rollback(machine, lock):
    reboot.main()
    machine.start()
    release.main()
    lock.unlock(MACHINE)
    assert (release.main(), reboot_record.load(), lock.read().failures()) == (0, None, ())


def test_release_that_was_never_started_is_not_blocked(machine, lock):
    reboot.main()
    machine.start()
    machine.state = machine.state.with_result(Result.DROPPED)
    assert (release.main(), holders(lock), lock.read().failures()) == (0, (), ())


def test_manual_rollback_from_an_unhealthy_release_blocks_it(machine, lock):
    reboot.main()
    machine.start("2.0.0")
    stage(machine, "1.0.0")
    reboot.main()
    machine.start("1.0.0")
    assert (release.main(), holders(lock)) == (0, ())
    assert [failure.version for failure in lock.read().failures()] == ["2.0.0"]
    assert not list((machine.root / "units").rglob("*.service"))


def test_failing_hook_releases_the_lock_and_uncordons(machine, lock, fleet):
    machine.add_hook("exit 1")
    assert (reboot.main(), machine.rebooted, holders(lock), reboot_record.load()) == (
        0,
        False,
        (),
        None,
    )
    assert fleet == {"cordoned": False, "drained": True}


def test_lock_that_is_lost_during_the_notice_stops_the_reboot(machine, lock):
    def sleep(_):
        if holders(lock):
            lock.unlock(MACHINE)

    machine.terminals = ["pts/0"]
    with pytest.raises(RebootPostponedError, match="released by somebody else"):
        reboot.perform_reboot(machine.settings, "2.0.0", sleep)
    assert not machine.rebooted


@pytest.mark.parametrize(("error", "held"), [(KeyboardInterrupt, (MACHINE,)), (StrakeError, ())])
def test_lock_is_released_if_the_reboot_fails_but_not_if_it_interrupts_us(
    machine, lock, monkeypatch, error, held
):
    def fail(argv, **options):
        if list(argv) == ["systemctl", "reboot"]:
            raise error("systemctl reboot")
        return machine.run(argv, **options)

    monkeypatch.setattr("services.lib.proc.run", fail)
    with pytest.raises(error):
        reboot.perform_reboot(machine.settings, "2.0.0")
    assert holders(lock) == held


def test_lock_of_a_killed_process_is_released(machine, lock, fleet):
    reboot.main()
    release.REBOOTING.unlink()
    assert (release.main(), holders(lock), fleet["cordoned"]) == (0, (), False)


@pytest.mark.parametrize("by_operator", [False, True])
def test_only_the_reboots_own_cordon_is_lifted(machine, fleet, by_operator):
    fleet["cordoned"] = by_operator
    reboot.main()
    assert fleet == {"cordoned": True, "drained": True}
    machine.start("2.0.0")
    machine.health = "activating"
    release.main()
    assert fleet["cordoned"] == by_operator


def test_full_disk_takes_no_lock_and_does_not_prevent_its_release(
    machine, lock, fleet, monkeypatch
):
    def write(path, data, write=files.write, **options):
        if path == reboot_record.PATH and full:
            raise OSError(errno.ENOSPC, "No space left on device")
        write(path, data, **options)

    monkeypatch.setattr(files, "write", write)
    full = True
    assert (reboot.main(), holders(lock)) == (RETRY, ())
    assert "No space left" in reason(notices.POSTPONED)
    full = False
    reboot.main()
    machine.start("2.0.0")
    full = True
    assert (release.main(), holders(lock), fleet["cordoned"]) == (0, (), False)


def test_lock_is_released_where_it_was_taken(machine, lock, closed):
    machine.settings = Settings(values={"LOCKSMITHD_GROUP": "lb"})
    reboot.main()
    assert holders(replace(lock, group="lb")) == (MACHINE,)
    document = json.loads(reboot_record.PATH.read_text())
    document["lock"]["connection"] |= {"endpoints": closed.endpoints, "from_a_newer_release": 1}
    reboot_record.PATH.write_text(json.dumps(document))
    machine.start("2.0.0")
    machine.settings = Settings(strategy=Strategy.OFF)
    assert (release.main(), holders(replace(lock, group="lb"))) == (0, ())


def test_fleet_lock(machine):
    with fleet_lock_server() as server:
        machine.settings = Settings(strategy=Strategy.FLEET_LOCK, fleet_lock_url=server.url)
        server.holders.add(("default", "other"))
        assert (reboot.main(), machine.rebooted, reboot_record.load()) == (RETRY, False, None)
        assert server.requests == ["/base/v1/pre-reboot"]
        server.holders.clear()
        assert (reboot.main(), machine.rebooted, len(server.holders)) == (0, True, 1)
        machine.start("2.0.0")
        server.reply = 503, b""
        assert release.main() == RETRY
        server.reply = None
        assert (release.main(), server.holders) == (0, set())
