"""Three etcd members with fleet reboot one at a time, and a failed release stops the rollout."""

import json

from services.lib.errors import StrakeError
from tests.clusters.cluster import fleet_config, start, wait_for_fleet
from tests.harness.scenario import wait_until
from tools.lab import Backend, Lab, System

POLL_S = 2
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
UNIT = b"[Service]\nExecStart=/usr/bin/sleep infinity\n"
# The hook records the lock's holders, the healthy members, and whether fleet's unit is still here.
HOOK = b"""\
#!/bin/sh
echo $(locksmithctl status | grep -c '^[0-9a-f]\\{32\\}') \\
    $(etcdctl endpoint health --cluster 2>&1 | grep -c 'is healthy') \\
    $(systemctl is-active web) >>/var/at-reboot
"""
# With this state, the machine comes back on its old release, as it does after a rollback.
STAGE = """\
mkdir -p /var/lib/strake/update; . /usr/lib/os-release
cat >/var/lib/strake/update/state.json <<END
{"staged_during": "$(cat /proc/sys/kernel/random/boot_id)", "history": [{"version": "99999.0.0",
 "previous": "$VERSION_ID", "time": "2026-01-01T00:00:00Z", "result": "staged"}]}
END
systemctl start update-reboot
"""


def output(system: System, command: str) -> str:
    """Return a command's output, or nothing while the system is rebooting."""
    try:
        return system.run(command, check=False, timeout=120).text.strip()
    except StrakeError:
        return ""


def wait_for_status(system: System, text: str) -> None:
    """Wait until the status has a text. Only its files are polled, which costs far less CPU."""
    notices = "cat /run/strake/reboot-*.json"
    wait_until(lambda: text in output(system, notices), f"{system.name}: {text}", interval=POLL_S)
    assert text in output(system, "strakectl status")


def test_members_reboot_one_at_a_time(way: Backend) -> None:
    with Lab(way) as lab:
        systems = one, two, three = start(lab, 3, fleet_config(3), print).systems
        wait_for_fleet(systems)
        one.run("cat >/run/web.service; fleetctl start /run/web.service", stdin=UNIT)
        one.run("locksmithctl lock dead-machine")
        boots = {system.name: output(system, BOOT_ID) for system in systems}
        for system in systems:
            hook = "/etc/strake/drain.d/50-record"
            system.run(f"install -D /dev/stdin {hook}; locksmithctl send-need-reboot", stdin=HOOK)
        wait_for_status(two, "the reboot lock is held by dead-machine")

        three.run("systemctl stop update-reboot etcd")
        one.run("locksmithctl unlock dead-machine")
        for system in (one, two):
            wait_for_status(system, "would lose its quorum without this machine: member three")
        assert boots == {system.name: output(system, BOOT_ID) for system in systems}

        three.run("systemctl start etcd; locksmithctl send-need-reboot")
        for system in systems:
            wait_until(
                lambda system=system: output(system, BOOT_ID) not in ("", boots[system.name]),
                f"{system.name} reboots",
                interval=POLL_S,
            )
        for system in systems:
            claims = "ls /var/lib/strake/locksmith && echo none"
            wait_until(
                lambda s=system, c=claims: output(s, c) == "none",
                f"{system.name} releases the lock",
                interval=POLL_S,
            )
        assert "Available: 1" in output(one, "locksmithctl status")
        for system in systems:
            assert output(system, "cat /var/at-reboot") == "1 3 inactive"
        machines = one.run("curl -s --unix-socket /run/fleet.sock http://x/fleet/v1/machines").text
        assert [m.get("cordoned") for m in json.loads(machines)["machines"]] == [None] * 3

        one.run(STAGE)
        wait_for_status(one, "holds the reboot lock: release 99999.0.0 failed")
        boot = output(two, BOOT_ID)
        two.run(STAGE)
        wait_for_status(two, "release 99999.0.0 failed on one")
        assert output(two, BOOT_ID) == boot
        (holder,) = json.loads(three.run("locksmithctl status --json").text)["holders"]
        assert (holder["hostname"], holder["version"]) == ("one", "99999.0.0")
