"""Take a well-used machine through an update, a reboot, a rollback and the update again.

The machine has the default reboot strategy, so it reboots by itself, under the lock in its own etcd
member. After each step, all features in `used_machine` are checked, and SELinux must have denied
nothing.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from services.lib.release.version import Version
from tests.harness.releases import next_release
from tests.harness.releases.derived import BootableRelease
from tests.harness.scenario import ScenarioError, expect, machines
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S, Log, UpdateSetup
from tests.harness.scenario.shell import denials, expect_no_denials, retry
from tests.harness.under_test import IMAGE, PublishedSubject, Subject
from tests.harness.used_machine import DATA_DISK_SERIAL, FEATURES, Feature, Generation
from tools.vm import Image, VirtualMachine
from tools.workspace import repo_root

_SYSTEM_DISK_MIB = 4096
"""The image's own STATE partition is too small for two builds of the Docker extension."""
_DATA_DISK_BYTES = 64 << 20
_START_S = 300.0
"""Containers and fleet units start some time after the boot has finished."""


@dataclass(frozen=True, slots=True)
class UsedMachine:
    """A running machine with its owner's features.

    Attributes:
        wait_booted: waits for the boot after a position of the console, and returns the version.
    """

    machine: VirtualMachine
    features: Sequence[Feature]
    log: Log
    wait_booted: Callable[[VirtualMachine, int], Version] = machines.wait_booted

    def set_up(self, running: Generation, copied_extension: Path | None = None) -> None:
        """Set up and check the features. An earlier release needs the Docker extension's file."""
        if copied_extension:
            self.machine.ssh("cat >/var/tmp/docker.raw", stdin=copied_extension.read_bytes())
        for feature in self.features:
            _set_up(self.machine, feature, self.log)
        _check(self.machine, applicable(self.features, running), self.log)

    def step(self, name: str, command: str, expected: Version, running: Generation) -> None:
        """Run a command after which the machine reboots, and check its version and features."""
        self.log(f"{name}: {command}")
        mark = self.machine.console.mark()
        result = self.machine.ssh(f"sudo {command} 2>&1", check=False, timeout=UPDATE_TIMEOUT_S)
        is_done = result.returncode in (0, machines.CONNECTION_LOST)
        expect(is_done, f"{command} failed:\n{result.text.strip()}")
        self.log(result.text)
        machines.expect_version(self.wait_booted(self.machine, mark), expected)
        self.log(f"{expected} is running")
        _check(self.machine, applicable(self.features, running), self.log)


def run(context: Context, earlier: Subject | None = None) -> None:
    """Run the scenario on a fresh machine with the subject, or with an earlier release.

    The next release is built from the work tree. For a published subject it is derived instead,
    because only the brand's keys and commit could build it. It then adds no user and no CA.
    """
    log = context.log
    start = BootableRelease.of(earlier or context.subject, ["docker"])
    first = Generation.EARLIER if earlier else Generation.THIS
    target = replace(start.version, build=start.version.build + 1, branch=0, patch=0)
    if isinstance(context.subject, PublishedSubject) and not earlier:
        target = replace(start.version, build=target.build)
        following = start.derive(context.work, target)
        last = Generation.THIS
    else:
        following = next_release.build(repo_root(), target, context.work, log)
        last = Generation.NEXT
    context.publish([following] if earlier else [start, following])
    image = Image.load((earlier or context.subject).outputs(IMAGE))
    with for_used_machine(context.update_setup(image)).machine(fresh=True) as machine:
        machines.expect_version(machines.wait_booted(machine), start.version)
        used = UsedMachine(machine, possible(FEATURES, first), log)
        used.set_up(first, start.extensions["docker"] if earlier else None)
        used.step("update", f"strakectl update --to {target}", target, last)
        used.step("reboot", "systemctl reboot", target, last)
        used.step("rollback", "strakectl rollback", start.version, first)
        used.step("second update", f"strakectl update --to {target}", target, last)
        log(machine.ssh("strakectl history").text)


def for_used_machine(setup: UpdateSetup) -> UpdateSetup:
    """Return a copy of the setup with the disks and the reboot strategy of a used machine."""
    setup = replace(setup, automatic_reboots=True, disk_size=_SYSTEM_DISK_MIB)
    return setup.with_disk(DATA_DISK_SERIAL, _DATA_DISK_BYTES)


def possible(features: Sequence[Feature], first: Generation) -> list[Feature]:
    """Leave out the features that cannot be set up on the release that a machine starts with."""
    return [feature for feature in features if feature.since <= first or not feature.setup]


def applicable(features: Sequence[Feature], running: Generation) -> list[Feature]:
    """Return the features that must work on a release."""
    return [feature for feature in features if feature.since <= running]


def _set_up(machine: VirtualMachine, feature: Feature, log: Log) -> None:
    if not feature.setup:
        return
    log(f"setting up {feature.name}")
    machine.ssh("cat >/tmp/setup", stdin=feature.setup.encode())
    result = machine.ssh("sudo sh -e /tmp/setup 2>&1", check=False, timeout=UPDATE_TIMEOUT_S)
    failure = f"setting up {feature.name} failed with status {result.returncode}"
    expect(result.returncode == 0, f"{failure}:\n{result.text.strip()}")


def _check(machine: VirtualMachine, features: Sequence[Feature], log: Log) -> None:
    broken = []
    for feature in features:
        try:
            retry(machine, f"set -x\n{feature.check}", _START_S, interval=3)
        except ScenarioError as error:
            log(f"FAILED: {feature.name}: {error.message}")
            broken.append(feature.name)
    if broken:
        log("\n".join(denials(machine)))
        log(machine.ssh("strakectl status", check=False).text)
    expect(not broken, f"no longer working: {', '.join(broken)}")
    expect_no_denials(machine)
    log(f"all {len(features)} features work")
