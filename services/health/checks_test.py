"""The checks of what breaks without a failed unit. tests/machine has them on a real system."""

import datetime
import json
import os
from types import SimpleNamespace

import pytest

from services.health import (
    clock,
    containers,
    docker,
    firewall,
    network,
    report,
    shares,
    sshd,
    storage,
    system,
)
from services.health.service_manager import ServiceManager
from services.health.testkit import FakeSystemd

BUILT = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)


def write(root, path, text=""):
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text)
    os.utime(root / path, (BUILT.timestamp(), BUILT.timestamp()))


@pytest.mark.parametrize(
    ("history", "now", "is_looping"),
    [
        ("died:1 restart " * 3, 10, True),
        ("died:1 restart " * 3 + "died:1", 10, True),
        ("died:1 restart " * 2, 10, False),
        ("died:1 restart " * 3, 70, False),
        ("died:1 restart " * 3 + "remove", 10, False),
        ("died:0 restart " * 5, 10, False),
        ("died:0 restart " * 6, 10, True),
        ("died:1 " * 5, 10, False),
    ],
)
def test_a_container_in_a_crash_loop(history, now, is_looping):
    events = [
        {"PODMAN_EVENT": name, "PODMAN_EXIT_CODE": code, "__REALTIME_TIMESTAMP": "0"}
        for name, _, code in (word.partition(":") for word in history.split())
    ]
    assert any(containers.looping(events, now)) == is_looping


@pytest.mark.parametrize(
    ("days", "release", "is_synchronized", "is_wrong"),
    [
        (0, "", False, False),
        (700, "", False, False),
        (-3, "", True, True),
        (7300, "", False, True),
        (7300, "", True, False),
        (700, 'SUPPORT_END="2031-01-01"', False, True),
    ],
)
def test_the_clock(tmp_path, days, release, is_synchronized, is_wrong):
    write(tmp_path, "usr/lib/os-release", release)
    if is_synchronized:
        write(tmp_path, "run/systemd/timesync/synchronized")
    assert any(clock.implausible(tmp_path, BUILT + datetime.timedelta(days))) == is_wrong


@pytest.mark.parametrize(
    ("hours", "servers", "is_problem"),
    [
        ({"synchronized": 25, "started": 99}, "ntp.example.org", True),
        ({"synchronized": 23, "started": 99}, "ntp.example.org", False),
        ({"synchronized": 25, "started": 99}, "", False),
        ({"started": 25}, "ntp.example.org", True),
        ({"started": 23}, "ntp.example.org", False),
        ({"synchronized": 25}, "ntp.example.org", False),
    ],
)
def test_a_clock_without_synchronization(tmp_path, monkeypatch, hours, servers, is_problem):
    files = {"synchronized": clock._SYNCHRONIZED, "started": clock._STARTED}
    for name, age in hours.items():
        write(tmp_path, files[name])
        os.utime(tmp_path / files[name], (0, BUILT.timestamp() - age * 3600))
    monkeypatch.setattr(clock.proc, "run", lambda *_, **__: SimpleNamespace(text=f"\n{servers}\n"))
    assert [servers in found.message for found in clock.unsynchronized(tmp_path, BUILT)] == (
        [True] if is_problem else []
    )


@pytest.mark.parametrize(
    ("status", "subjects"), [("starting", []), ("healthy", []), ("unhealthy", ["web"])]
)
def test_podman_decides_whether_a_container_is_unhealthy(monkeypatch, status, subjects):
    units = FakeSystemd({f"{'f2db' * 16}-67622b4d7a5be56d.service": "ActiveState=failed"})
    event = json.dumps({"PODMAN_HEALTH_STATUS": status, "PODMAN_NAME": "web"})
    monkeypatch.setattr(containers.proc, "run", lambda *_, **__: SimpleNamespace(text=event))
    manager = ServiceManager(units.ask)
    assert list(system.failing(manager)) == []
    assert [found.subject for found in containers.unhealthy(manager)] == subjects


@pytest.mark.parametrize(
    ("program", "timeout_s", "paths"),
    [
        ("exec sleep 600", 0, ["/var/nas"]),
        ("echo Stale file handle >&2", 60, ["/var/nas"]),
        ("echo Permission denied >&2", 60, []),
    ],
)
def test_a_share_that_hangs_does_not_hang_the_list(
    tmp_path, monkeypatch, program, timeout_s, paths
):
    write(tmp_path, "proc/self/mountinfo", "1 0 0:9 / /var/nas rw - nfs4 nas:/x rw\n")
    write(tmp_path, "stat", f"#!/bin/sh\n{program}\n")
    (tmp_path / "stat").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    monkeypatch.setattr(shares, "TIMEOUT_S", timeout_s)
    assert [problem.subject for problem in shares.unreachable(tmp_path)] == paths


def test_run_is_full_once_systemd_refuses_to_reload(tmp_path, monkeypatch):
    lines = (f"1 0 0:9 / {path} rw - tmpfs tmpfs rw\n" for path in ("/run", "/tmp"))
    write(tmp_path, "proc/self/mountinfo", "".join(lines))
    usage = os.statvfs_result((0, 1 << 20, 100, 15, 15, 0, 0, 0, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: usage)
    assert [(found.kind, found.subject) for found in storage.space(tmp_path)] == [
        ("disk-full", "/run")
    ]


def test_only_a_device_that_is_meant_for_this_machine_is_missed(tmp_path):
    for name, more in {"wg0": "", "there": "", "other": "[Match]\nHost=b\n", "masked": ""}.items():
        write(tmp_path, f"run/systemd/network/{name}.netdev", f"[NetDev]\nName={name}\n{more}")
    write(tmp_path, "etc/systemd/network/masked.netdev")
    write(tmp_path, "sys/class/net/there")
    assert [problem.subject for problem in network.collect(tmp_path)] == ["wg0"]


def test_sshd_is_asked_only_about_changed_settings(tmp_path):
    for path in ("usr/lib/os-release", "etc/ssh/sshd_config", "etc/ssh/sshd_config.d/gear.conf"):
        write(tmp_path, path)
    assert not sshd.is_needed(tmp_path)
    (tmp_path / "etc/ssh/sshd_config.d/own.conf").touch()
    assert sshd.is_needed(tmp_path)


def test_the_entries_of_a_notice_are_one_problem(tmp_path):
    write(tmp_path, "run/motd.d/55-config", "Configuration: a failed\nConfiguration: b failed\n")
    (problem,) = report.collect(list, tmp_path)
    assert problem.message == "Configuration: a failed; Configuration: b failed"


@pytest.mark.parametrize(
    ("status", "actions", "kinds"),
    [
        ("Restarting (1) 9 seconds ago", "", ["container-restarting"]),
        ("Up 5 hours", "", []),
        ("Up 5 seconds", "die start " * 3, ["container-restarting"]),
        ("Up 5 seconds", "die stop start restart " * 3, []),
        ("Up 5 hours (unhealthy)", "", ["container-unhealthy"]),
    ],
)
def test_the_containers_of_docker_engine(status, actions, kinds):
    actor = {"ID": "a" * 64, "Attributes": {"exitCode": "1", "name": "web"}}
    common = {"Type": "container", "Actor": actor, "timeNano": 0}
    events = [common | {"Action": action} for action in actions.split()]
    found = docker.judge([{"Names": ["/web"], "Status": status}], events, 10)
    assert [problem.kind for problem in found] == kinds


@pytest.mark.parametrize(
    ("rules", "tables", "is_gone"),
    [
        ("-A INPUT -j DROP", "", True),
        ("-A INPUT -j DROP", "\t\ttype filter hook input priority 0;", True),
        ("-A INPUT -j DROP", "\t\tdrop", False),
        (":INPUT ACCEPT", "", False),
    ],
)
def test_saved_iptables_rules_that_are_gone(tmp_path, monkeypatch, rules, tables, is_gone):
    write(tmp_path, "etc/systemd/system/basic.target.wants/iptables-restore.service")
    write(tmp_path, "var/lib/iptables/rules-save", f"*filter\n{rules}\nCOMMIT\n")
    monkeypatch.setattr(
        firewall.proc, "run", lambda *_, **__: SimpleNamespace(text=tables, returncode=0)
    )
    assert firewall.is_needed(tmp_path) and any(firewall.collect(tmp_path)) == is_gone


@pytest.mark.parametrize(("emptied", "is_gone"), [("own input", True), ("other input", False)])
def test_each_of_the_owners_chains_counts(tmp_path, monkeypatch, emptied, is_gone):
    chains = "\tchain helper {\n\t\tdrop\n\t}\n\tchain input {\n\t\tdrop\n\t}\n"
    own = f"table inet own {{\n{chains}}}\n"
    write(tmp_path, "etc/nftables.conf", 'include "rules/*"')
    write(tmp_path, "etc/rules/a", own)
    write(tmp_path, "run/strake/firewall-rules", own + own.replace("own", "other"))

    def run(argv, **_):
        rules = "" if emptied in " ".join(argv) else "\t\tdrop"
        return SimpleNamespace(text=f'\t\tcomment "A flush leaves this."\n{rules}')

    monkeypatch.setattr(firewall.proc, "run", run)
    assert any(firewall.collect(tmp_path)) == is_gone
