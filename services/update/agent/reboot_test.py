"""The reboot of a machine without a lock. `locksmith/release_test.py` covers the lock."""

from __future__ import annotations

import json
import os
import pty
from datetime import timedelta
from zoneinfo import ZoneInfo

import pytest

from services.lib.machine.reboot_windows import parse_window
from services.update.agent import hooks, reboot, reboot_notice, reboot_schedule
from services.update.agent.reboot_timing import Timing, position
from services.update.agent.testkit import ONE, TWO
from services.update.locksmith import notices
from services.update.locksmith.connection import Connection
from services.update.locksmith.discovery import EtcdSetup
from services.update.locksmith.errors import RebootPostponedError
from services.update.locksmith.release import RETRY
from services.update.locksmith.testkit import NOW, fake_machine
from services.update.machine.status import Operation, Result, State, Status
from services.update.settings import Settings, Strategy

TIMER = (
    "systemd-run --quiet --unit=update-reboot.service --timer-property=AccuracySec=1s"
    " --timer-property=PartOf=update-reboot.service"
)
MINUTE = timedelta(minutes=1)


def window(start, length):
    return parse_window(start, length, ZoneInfo("UTC"))


NIGHT = window("23:00", "1h")
OPENING = NOW + timedelta(hours=15)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """A standalone machine with an update that was staged just now, at 08:00."""
    machine = fake_machine(tmp_path, monkeypatch)
    machine.now = NOW + timedelta(seconds=1)
    machine.state = State().after_staging(TWO, ONE, "boot-1", machine.now)
    return machine


def status_lines(machine):
    return dict(reboot_schedule.report(machine.settings, machine.state, machine.now).lines())


@pytest.mark.parametrize(
    ("settings", "last"),
    [
        (Settings(), f"{TIMER} --on-active=10s"),
        (Settings(window=NIGHT), f"{TIMER} --on-calendar=2026-12-21 23:00:00 UTC"),
        (Settings(strategy=Strategy.OFF), "systemctl stop update-reboot.timer"),
    ],
    ids=["soon", "in the window", "never"],
)
def test_reboot_is_scheduled_with_a_systemd_timer(machine, settings, last):
    machine.settings, machine.etcd = settings, EtcdSetup(Connection())
    reboot_schedule.schedule()
    assert machine.commands[-1] == last


def test_uncoordinated_machine_waits_for_its_own_time_in_the_window(machine):
    machine.settings = Settings(window=NIGHT)
    at = reboot_schedule.report(machine.settings, machine.state, machine.now).at
    assert OPENING <= at <= OPENING + 45 * MINUTE
    machine.now = at - timedelta(seconds=11)
    assert (reboot.main(), machine.commands[-1]) == (0, f"{TIMER} --on-active=11s")
    machine.now = at - timedelta(seconds=1)
    assert (reboot.main(), machine.rebooted) == (RETRY, False)
    machine.now = at
    assert (reboot.main(), machine.rebooted) == (0, True)


def test_machines_are_spread_over_the_window():
    starts = [Timing(0 * MINUTE, NOW, position(str(n))).start(NIGHT, NOW) for n in range(300)]
    assert {(start - OPENING) // MINUTE // 5 for start in starts} == set(range(9))


@pytest.mark.parametrize(("length", "hook_minutes"), [("10m", 0), ("15m", 1), ("30m", 15)])
def test_last_machine_still_has_time_to_warn_its_users(length, hook_minutes):
    timing, short = Timing(hook_minutes * MINUTE, NOW, 0.999), window("23:00", length)
    start = timing.start(short, NOW)
    assert OPENING + MINUTE < start < timing.latest_start(short.period(NOW)) - reboot_notice.NOTICE


def test_update_that_arrives_in_an_open_window_does_not_wait():
    now = OPENING + MINUTE
    assert Timing(0 * MINUTE, now, 0.9).start(NIGHT, now) == now


def test_hooks_must_fit_into_the_rest_of_the_window():
    timing, now = Timing(10 * MINUTE), OPENING + 50 * MINUTE
    assert timing.start(NIGHT, now) == now
    assert timing.start(NIGHT, now + MINUTE) == OPENING + timedelta(days=1)


def test_generous_timeouts_do_not_rule_out_a_window():
    assert Timing(600 * MINUTE).start(NIGHT, NOW) == OPENING


def test_window_that_is_always_open_has_no_end():
    now = NOW - MINUTE
    assert Timing(10 * MINUTE).start(window("08:00", "24h"), now) == now


def test_hook_that_outlasts_the_window_stops_the_reboot(machine, monkeypatch):
    def slow(_):
        machine.now += timedelta(seconds=80)

    machine.settings = Settings(window=window("08:00", "1m"))
    monkeypatch.setattr(hooks, "drain", slow)
    assert (reboot.main(), reboot.main(), machine.rebooted) == (RETRY, 0, False)
    assert "--on-calendar=2026-12-22 08:00:" in machine.commands[-1]
    assert "the reboot window closed" in notices.load(notices.POSTPONED).message


def test_notice_must_fit_into_the_window(machine):
    machine.settings, machine.terminals = Settings(window=window("08:00", "4m")), ["pts/0"]
    assert (reboot.main(), machine.commands) == (RETRY, [])
    assert "users are logged in on pts/0" in status_lines(machine)["reboot"]


def test_logged_in_users_are_warned_before_the_reboot(machine):
    machine.terminals, slept = ["pts/0"], []
    reboot.perform_reboot(machine.settings, str(TWO), slept.append)
    assert sum(slept) == 300
    assert machine.commands == [reboot_notice.text(str(TWO)), "systemctl reboot"]


@pytest.mark.parametrize(
    ("field", "value", "reason"),
    [
        ("settings", Settings(strategy=Strategy.OFF, off_reason="masked"), "off: masked"),
        ("settings", Settings(strategy=Strategy.ETCD_LOCK), "the reboot lock changed"),
        ("settings", Settings(window=NIGHT), "window closed"),
        ("state", State(), "cancelled or replaced"),
        ("state", State().after_staging(ONE, TWO, "boot-1", NOW), "cancelled or replaced"),
        ("status", Status(Operation.DOWNLOADING), "another release is being installed"),
    ],
)
@pytest.mark.parametrize("during", ["notice", "hooks"])
def test_conditions_are_checked_again(machine, monkeypatch, during, field, value, reason):
    def change(_):
        setattr(machine, field, value)

    machine.terminals = ["pts/0"] if during == "notice" else []
    monkeypatch.setattr(hooks, "drain", change)
    with pytest.raises(RebootPostponedError, match=reason):
        reboot.perform_reboot(machine.settings, str(TWO), change)
    assert not machine.rebooted


def test_reboots_that_were_turned_off_during_the_wait_do_not_happen(machine):
    machine.settings = Settings(strategy=Strategy.OFF)
    assert (reboot.main(), machine.commands) == (0, [])
    assert status_lines(machine) == {"reboot": "manual: sudo systemctl reboot"}


def test_no_reboot_without_a_staged_update(machine):
    machine.state = machine.state.with_result(Result.DROPPED)
    assert (reboot.main(), machine.commands, status_lines(machine)) == (0, [], {})


def test_inhibitor_is_named_and_the_reboot_is_retried(machine):
    machine.inhibitors = ["backup (PID 42, UID 0): copying"]
    assert (reboot.main(), machine.rebooted) == (RETRY, False)
    assert status_lines(machine)["reboot"].endswith("inhibited by backup (PID 42, UID 0): copying")
    machine.inhibitors = []
    assert (reboot.main(), machine.rebooted) == (0, True)
    assert status_lines(machine) == {"reboot": "now"}


def test_hook_may_end_an_inhibitor(machine, monkeypatch):
    machine.inhibitors = ["worker"]
    machine.add_hook("")
    monkeypatch.setattr(hooks, "drain", lambda _: machine.inhibitors.clear())
    assert (reboot.main(), machine.rebooted) == (0, True)


def test_failed_hook_is_retried_much_later(machine):
    machine.add_hook("exit 1")
    assert (reboot.main(), machine.commands[-1]) == (0, f"{TIMER} --on-active=2700s")
    assert "50-hook blocked the reboot" in status_lines(machine)["reboot"]


def test_status_names_files_without_the_x_bit(machine):
    for directory in (hooks.DRAIN, hooks.HEALTH):
        directory.mkdir()
        (directory / "50-web").touch()
    hook, check = reboot_schedule.report(machine.settings, State(), NOW).notes
    assert hook.startswith(f"drain hook {hooks.DRAIN}/50-web is skipped: it is not executable")
    assert check.startswith(f"health check {hooks.HEALTH}/50-web is skipped")


def test_a_user_who_logs_in_during_the_notice_is_told_what_is_left(machine):
    def sleep(seconds):
        slept.append(seconds)
        if sum(slept) == 120:
            machine.terminals = ["pts/0", "pts/1"]

    machine.terminals, slept = ["pts/0"], []
    reboot.perform_reboot(machine.settings, str(TWO), sleep)
    first, second, last = machine.commands
    assert "in 5 minutes" in first and "in 3 minutes" in second
    assert (sum(slept), last) == (300, "systemctl reboot")


def test_slow_checks_do_not_lengthen_the_notice(machine):
    def sleep(seconds):
        machine.now += timedelta(seconds=seconds + 1)

    machine.terminals, begun = ["pts/0"], machine.now
    reboot.perform_reboot(machine.settings, str(TWO), sleep)
    assert machine.now - begun == 5 * MINUTE


def test_status_shows_the_end_of_the_notice(machine):
    machine.terminals, shown = ["pts/0"], set()
    reboot.perform_reboot(
        machine.settings, str(TWO), lambda _: shown.add(status_lines(machine)["reboot"])
    )
    end = (machine.now + 5 * MINUTE).astimezone()
    assert shown == {f"postponed: logged-in users have until {end:%H:%M %Z} to finish their work"}
    assert status_lines(machine) == {"reboot": "now"}


def test_a_first_user_who_logs_in_during_the_hooks_gets_the_notice(machine, monkeypatch):
    slept = []
    monkeypatch.setattr(hooks, "drain", lambda _: machine.terminals.append("pts/0"))
    reboot.perform_reboot(machine.settings, str(TWO), slept.append)
    assert (sum(slept), machine.commands[0]) == (300, reboot_notice.text(str(TWO)))


def test_terminals_come_from_the_processes_of_open_sessions(tmp_path):
    """The formats of systemd 257 with OpenSSH. tests/updates/reboots_test.py uses both."""

    def processes(cgroup, devices):
        (directory := tmp_path / "sys/fs/cgroup" / cgroup).mkdir(parents=True)
        (directory / "cgroup.procs").write_text("".join(f"{pid}\n" for pid in (*devices, 999)))
        for pid, device in devices.items():
            (tmp_path / f"proc/{pid}").mkdir(parents=True)
            (tmp_path / f"proc/{pid}/stat").write_text(f"{pid} (a) b) S 1 {pid} {pid} {device} -1")

    def session(name, leader, devices, tty=None):
        processes(f"user.slice/user-1000.slice/session-{name}.scope", devices)
        return {"session": name, "uid": 1000, "leader": leader, "class": "user", "tty": tty}

    sessions = [
        session("ssh", 10, {10: 0, 11: 34816}),
        session("busy", 20, {20: 0, 21: os.makedev(136, 300)}),
        session("scp", 30, {30: 0, 31: 0}),
        session("detached", 40, {41: os.makedev(136, 4)}),
        session("console", 50, {50: os.makedev(4, 64)}, "ttyS0"),
        {"session": "c3", "uid": 1000, "leader": 121, "class": "manager", "tty": None},
    ]
    processes("system.slice/ssh.service", {60: 0, 61: os.makedev(136, 6)})
    found = reboot_notice.terminals(json.dumps(sessions), tmp_path)
    assert found == ["pts/0", "pts/300", "pts/6", "ttyS0"]


def test_a_notice_reaches_a_terminal(tmp_path):
    ours, theirs = pty.openpty()
    (tmp_path / "tty1").symlink_to(os.ttyname(theirs))
    reboot_notice.broadcast(reboot_notice.text("325.0.0"), ["gone", "tty1"], tmp_path)
    output = os.read(ours, 4096).decode()
    assert "will reboot in 5 minutes to update to version 325.0.0." in output
    assert "sudo systemctl stop update-reboot" in output
    os.close(ours)
    os.close(theirs)
