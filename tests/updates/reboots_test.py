"""The manual's promises about the reboot of one machine, with the real sshd, logind and systemd.

`locksmith_test.py` covers the reboot lock of a cluster.
"""

import time
from collections.abc import Iterator

import pytest

from services.lib.errors import StrakeError
from tools.lab import Backend, Lab, System

TIMEOUT_S = 300
HOOK = "/etc/strake/drain.d/50-test"
KEYS = """\
ssh-keygen -q -t ed25519 -N '' -f /root/key
install -d -o core -g core -m 700 /home/core/.ssh
install -o core -m 600 /root/key.pub /home/core/.ssh/authorized_keys
"""
RESET = f"""\
systemctl stop 'update-reboot.*' 'client-*'
rm -f {HOOK} /run/strake/reboot-* /etc/coreos/update.conf /var/hook-ran
"""
REQUEST = "locksmithctl send-need-reboot"
POSTPONED = "cat /run/strake/reboot-postponed.json"
NEXT_TIME = "systemctl show --value -p TimersCalendar update-reboot.timer"


@pytest.fixture(scope="module")
def started(way: Backend) -> Iterator[System]:
    with Lab(way) as lab:
        system = lab.start("one")
        system.run(KEYS)
        yield system


@pytest.fixture
def system(started: System) -> System:
    started.run(RESET)
    wait_for(started, "loginctl list-sessions --json=short | grep -c 'class.:.user'", "0")
    return started


def wait_for(system: System, command: str, text: str) -> None:
    deadline, output = time.monotonic() + TIMEOUT_S, ""
    while text not in output:
        assert time.monotonic() < deadline, f"`{command}` printed {output!r}, without {text!r}"
        time.sleep(0.5)
        try:
            output = system.run(command, check=False, timeout=120).text
        except StrakeError:  # The system is rebooting.
            output = ""


def log_in(system: System, name: str, option: str) -> str:
    """Open an SSH session that stays. Return the command that prints what its user has seen."""
    system.run(
        f"rm -f /run/seen-{name};"
        f" systemd-run -G -u client-{name} -p StandardOutput=truncate:/run/seen-{name}"
        f" ssh -i /root/key -o StrictHostKeyChecking=no {option} core@127.0.0.1"
        " 'echo ready; exec sleep infinity'"
    )
    wait_for(system, f"cat /run/seen-{name}", "ready")
    return f"cat /run/seen-{name}"


def add_hook(system: System, text: str) -> None:
    system.run(f"install -D /dev/stdin {HOOK}", stdin=f"#!/bin/sh\n{text}\n".encode())


def set_window(system: System, start: str, length: str) -> None:
    system.run(
        f"printf 'LOCKSMITHD_REBOOT_WINDOW_%s\\n' START=$(date -d '{start}' +%H:%M) LENGTH={length}"
        " | install -D -m 644 /dev/stdin /etc/coreos/update.conf"
    )


def test_users_over_ssh_are_warned_and_can_postpone(system: System) -> None:
    add_hook(system, "touch /var/hook-ran; exit 1")
    first = log_in(system, "first", "-tt")
    system.run(REQUEST)
    wait_for(system, first, "will reboot in 5 minutes")
    wait_for(system, log_in(system, "late", "-tt"), "sudo systemctl stop update-reboot")
    assert system.run(first).text.count("will reboot") == 1
    system.run("systemctl stop update-reboot; test ! -e /var/hook-ran")
    assert "update-reboot.service was stopped" in system.run("strakectl status").text


def test_a_withdrawn_request_ends_the_notice(system: System) -> None:
    seen = log_in(system, "user", "-tt")
    system.run(REQUEST)
    wait_for(system, seen, "will reboot")
    system.run("rm /run/strake/reboot-requested")
    wait_for(system, "journalctl -u update-reboot", "cancelled or replaced")


def test_the_notice_must_fit_into_the_window(system: System) -> None:
    add_hook(system, "# timeout: 1\nexit 1")
    log_in(system, "user", "-tt")
    set_window(system, "now", "5m")
    system.run(REQUEST)
    wait_for(system, POSTPONED, "users are logged in on pts/")


def test_a_reboot_waits_for_its_window_and_can_be_postponed_meanwhile(system: System) -> None:
    set_window(system, "3 hours", "1h")
    system.run(REQUEST)
    wait_for(system, NEXT_TIME, "OnCalendar")
    assert "window" in system.run("strakectl status").text
    before = system.run(NEXT_TIME).text
    set_window(system, "6 hours", "1h")
    system.run("systemctl restart locksmithd")
    wait_for(system, f'now=$({NEXT_TIME}); [ "$now" = "{before.strip()}" ] || echo $now', "OnCal")
    system.run("systemctl stop update-reboot; ! systemctl is-active update-reboot.timer")


def test_a_hook_that_takes_too_long_postpones_the_reboot(system: System) -> None:
    add_hook(system, "# timeout: 1\nexec sleep infinity")
    system.run(REQUEST)
    wait_for(system, POSTPONED, "50-test blocked the reboot")
    wait_for(system, "systemctl is-active update-reboot.timer | grep -x active", "active")


def test_an_inhibitor_delays_the_reboot_but_a_command_over_ssh_does_not(system: System) -> None:
    log_in(system, "command", "-T")
    system.run("systemd-run -G -u client-backup systemd-inhibit --why=copying sleep infinity")
    wait_for(system, "systemd-inhibit --list", "copying")
    system.run(f"touch /run/first-boot; {REQUEST}")
    wait_for(system, POSTPONED, "copying")
    system.run("systemctl stop client-backup")
    wait_for(system, "test -e /run/first-boot || echo rebooted", "rebooted")
