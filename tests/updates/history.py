"""Update a virtual machine three times, and take it three releases back without a network.

The first two updates come from a stick and from a registry; see `registry_updates`. On the way, the
scenario checks the size of the kept releases, the agent's memory, the refusal of a damaged release,
and `rollback --etc`.
"""

import json
from collections.abc import Sequence
from typing import Any

from services.lib.release.version import Version
from services.update.history.store import ROOT, HistoryStore
from tests.harness.releases.derived import BootableRelease
from tests.harness.scenario import expect, expect_equal
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import (
    UPDATE_TIMEOUT_S,
    Log,
    expect_version,
    reboot,
    wait_booted,
)
from tests.updates import registry_updates
from tools.vm import VirtualMachine

MAX_SHARE_OF_SLOT = 0.1
MAX_AGENT_MIB = 96

_DISK_MIB = 4096
_OWN_FILE = "/etc/trial.conf"
_PEAK_MEMORY = "sudo grep VmHWM /proc/$(systemctl show -P MainPID update-engine)/status"


def run(context: Context) -> None:
    """Run the scenario with the subject and three releases that are derived from it."""
    log = context.log
    server = context.server
    first = context.release()
    releases = [first, *first.successors(context.work, 3)]
    last = releases[-1]
    setup = registry_updates.with_stick(context.update_setup(disk_size=_DISK_MIB))
    with setup.machine(fresh=True) as machine:

        def reboot_into(version: Version) -> None:
            expect_version(reboot(machine), version)
            log(f"{version} is running and healthy")

        log(f"booting {first.version}")
        expect_version(wait_booted(machine), first.version)
        registry_updates.run(context, machine, releases[:-1], reboot_into)
        context.publish([last])
        _install(machine, last.version, log)
        reboot_into(last.version)

        log("disconnecting the update server, and setting the clock a year ahead")
        server.unplugged = True
        machine.ssh("sudo systemctl stop systemd-timesyncd; sudo date -s '+1 year'")
        _check_kept(machine, releases, log)
        _check_diff(machine, first.version, log)
        _refuse_damage(machine, first.version, log)
        machine.ssh(f"echo before | sudo tee {_OWN_FILE}")
        _install(machine, first.version, log)
        reboot_into(first.version)
        _roll_back_with_etc(machine, log)
        reboot_into(last.version)
        expect_equal(machine.ssh(f"cat {_OWN_FILE}").text.strip(), "before", _OWN_FILE)


def _install(machine: VirtualMachine, version: Version, log: Log) -> None:
    """Update, and read the agent's peak memory before it exits."""
    command = f"sudo strakectl update --to {version} && {_PEAK_MEMORY}"
    *lines, peak = machine.ssh(command, timeout=UPDATE_TIMEOUT_S).text.strip().splitlines()
    mib = int(peak.split()[1]) / 1024
    log(f"{lines[0]}; the agent's peak memory was {mib:.0f} MiB")
    expect(mib <= MAX_AGENT_MIB, f"the agent needed more than {MAX_AGENT_MIB} MiB")


def _check_kept(machine: VirtualMachine, releases: Sequence[BootableRelease], log: Log) -> None:
    rows = {row["version"]: row for row in _json(machine, "strakectl log")["releases"]}
    places = [rows[str(release.version)]["place"] for release in releases]
    expect_equal(places, ["kept", "kept", "slot", "running"], "the places in `strakectl log`")
    for release in releases[:2]:
        share = rows[str(release.version)]["bytes"] / release.slot.stat().st_size
        log(f"{release.version} is kept in {share:.1%} of a slot")
        expect(
            share <= MAX_SHARE_OF_SLOT, f"{release.version} takes more than {MAX_SHARE_OF_SLOT:.0%}"
        )
    listed = [each["version"] for each in _json(machine, "atomic host status")["deployments"]]
    expect_equal(listed, [str(release.version) for release in releases[:1:-1]], "the deployments")


def _check_diff(machine: VirtualMachine, version: Version, log: Log) -> None:
    files = _json(machine, f"sudo strakectl diff {version}")["files"]
    expect(
        {"path": "/usr/lib/os-release", "state": "modified"} in files,
        f"`strakectl diff {version}` does not list os-release: {files}",
    )
    log(f"`strakectl diff {version}` read the kept release, and found its os-release file")


def _refuse_damage(machine: VirtualMachine, version: Version, log: Log) -> None:
    delta = HistoryStore().delta(version, ROOT)
    entries = "sudo ls /boot/EFI/Linux"
    before = machine.ssh(entries).text
    machine.ssh(f"printf x | sudo tee -a {delta}")
    command = f"sudo strakectl update --to {version} 2>&1"
    done = machine.ssh(command, check=False, timeout=UPDATE_TIMEOUT_S)
    expect(
        done.returncode == 1 and f"{delta} is damaged" in done.text,
        f"a damaged release was not refused with its cause: {done.text}",
    )
    expect_equal(machine.ssh(entries).text, before, "the boot entries")
    log(done.text.strip().splitlines()[0])
    machine.ssh(f"sudo truncate -s -1 {delta}")


def _roll_back_with_etc(machine: VirtualMachine, log: Log) -> None:
    machine.ssh(f"echo after | sudo tee {_OWN_FILE}")
    log(machine.ssh("sudo strakectl rollback --etc", timeout=UPDATE_TIMEOUT_S).text.strip())


def _json(machine: VirtualMachine, command: str) -> Any:
    return json.loads(machine.ssh(f"{command} --json", timeout=UPDATE_TIMEOUT_S).text)
