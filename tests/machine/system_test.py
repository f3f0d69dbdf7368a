"""Tests that need neither the firmware nor the image's kernel.

They run in containers if the user is permitted. Set `STRAKE_LAB=machines` to always use VMs.
"""

import json
import re
from collections.abc import Iterator

import pytest

from tools.lab import Backend, Lab, System
from tools.vm import Credential

CHECK = "/etc/strake/health.d/50-web"
STATE = "systemctl is-system-running --wait; systemctl --failed --plain --no-legend"

RESTART_NETWORKD = """\
set -e
configure() {
    printf '%s\\n' '[Match]' Name=own0 '[Network]' Address=192.0.2.1/24 LinkLocalAddressing=no \\
        '[Route]' Destination=198.51.100.$1 '[RoutingPolicyRule]' From=192.0.2.1 Table=10$1 \\
        >/run/systemd/network/10-own.network
    systemctl restart systemd-networkd
    timeout 120 sh -c "until ip route | grep -q 198.51.100.$1 && ip rule | grep -q 'lookup 10$1'
        do sleep 0.2; done"
}
mkdir -p /run/systemd/network
ip link add own0 type veth peer name veth-own && ip link set veth-own up
configure 1
ip route add 203.0.113.0/24 dev own0
ip rule add fwmark 0x200/0xf00 lookup 2004 pref 9
configure 2
"""
"""Script that adds a foreign route and rule, changes networkd's own, and restarts networkd."""

ABORT_LOGIN = """\
set -e
useradd --create-home slow
manager=user@$(id -u slow).service
printf '%s\\n' '[Service]' 'ExecStartPre=sh -c "until test -e /run/aborted; do sleep 0.1; done"' |
    install -D -m 644 /dev/stdin /run/systemd/system/$manager.d/wait.conf
systemd-run --unit=slow-login --collect runuser --login slow --command true
timeout 120 sh -c "until systemctl show -P SubState $manager | grep start-pre; do sleep 0.1; done"
systemctl stop slow-login
touch /run/aborted
timeout 120 sh -c "until journalctl -u 'session-*.scope' | grep 'No PIDs left'; do sleep 0.2; done"
"""
"""Script that ends a login while it waits for the user's service manager."""


@pytest.fixture(scope="module")
def lab(way: Backend) -> Iterator[Lab]:
    with Lab(way) as lab:
        yield lab


@pytest.fixture(scope="module")
def system(lab: Lab) -> System:
    return lab.start("one")


def test_boots_without_failed_units(system: System) -> None:
    assert system.run(STATE, check=False).text.split() == ["running"]


def test_os_release_and_console_show_the_version(system: System) -> None:
    lines = system.run("cat /etc/os-release").text.splitlines()
    found = {key: value.strip('"') for key, _, value in (line.partition("=") for line in lines)}
    assert found["ID"] == "strake"
    assert f"Strake {found['IMAGE_VERSION']}" in system.console.text


def test_systems_reach_each_other(lab: Lab, system: System) -> None:
    line = f"f+ /etc/peer 0644 root root - {system.address}\n"
    other = lab.start("two", [Credential("tmpfiles.extra", line.encode())])
    greeting = "bash -c 'exec 3<>/dev/tcp/%s/22; head -c 4 <&3'"
    assert other.run(greeting % "$(cat /etc/peer)").text == "SSH-"
    assert system.run(greeting % other.address).text == "SSH-"


def test_kubernetes_finds_its_host_paths(system: System) -> None:
    system.run("test -d /lib/modules && mkdir -p /usr/libexec/kubernetes/kubelet-plugins/volume")


def test_networkd_replaces_its_own_routes_and_keeps_the_others(system: System) -> None:
    system.run(RESTART_NETWORKD)
    routes, rules = system.run("ip route show dev own0").text, system.run("ip rule").text
    destinations = {line.split()[0] for line in routes.splitlines()}
    assert destinations == {"192.0.2.0/24", "198.51.100.2", "203.0.113.0/24"}
    assert set(re.findall(r"lookup (\d+)", rules)) == {"102", "2004"}


def test_an_aborted_login_does_not_degrade_the_system(system: System) -> None:
    system.run(ABORT_LOGIN)
    assert system.run(STATE, check=False).text.split() == ["running"]


def test_failed_health_check_degrades_the_system_until_disabled(system: System) -> None:
    install = f"install -D -m 755 /dev/stdin {CHECK}"
    system.run(install, stdin=b"#!/bin/false\n")
    assert system.run("systemctl restart strake-health", check=False).returncode != 0
    assert system.run(STATE, check=False).text.split()[:2] == ["degraded", "strake-health.service"]
    system.run(f"ln -sf /dev/null {CHECK} && systemctl restart strake-health")
    assert system.run(STATE, check=False).text.split() == ["running"]


def test_update_status_is_public_and_rollback_requires_root(system: System) -> None:
    as_core = "su core -s /bin/sh -c"
    output = system.run(f"{as_core} 'update_engine_client -status'").text.splitlines()
    assert output[2:4] == ["CURRENT_OP=UPDATE_STATUS_IDLE", "NEW_VERSION=0.0.0"]
    assert system.run(f"{as_core} 'strakectl status'").text.startswith("version:")
    refused = system.run(f"{as_core} 'strakectl rollback'", check=False)
    assert (refused.returncode, refused.stderr[:33]) == (1, b"error: this command requires root")
    assert json.loads(system.run("strakectl status --json").text)["operation"] == output[2][11:]


def test_update_service_is_sandboxed_and_exits_when_idle(system: System) -> None:
    system.run("systemd-analyze verify update-engine.service update-engine.timer update.slice")
    system.run("systemd-analyze security --threshold=20 update-engine update-engine-check")
    system.run("systemctl start update-engine-check && systemctl is-active update-engine")
    system.run("until [ $(systemctl is-active update-engine) = inactive ]; do sleep 1; done")
