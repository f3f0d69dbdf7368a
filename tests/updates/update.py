"""Update a virtual machine from a repository, optionally inject a fault, and check the result."""

import textwrap
from enum import StrEnum

from services.lib.release.version import Version
from tests.harness.scenario import expect
from tests.harness.scenario.machines import (
    UPDATE_TIMEOUT_S,
    Log,
    UpdateSetup,
    expect_version,
    reboot,
    wait_booted,
    with_failing_health_check,
)
from tests.updates.progress import RunningUpdate, Stage
from tools.vm import VirtualMachine


class Fault(StrEnum):
    """A fault to inject into an update: a failing health check, a power cut or a network outage."""

    HEALTH = "health"
    POWER = "power"
    NETWORK = "network"


def run_update(setup: UpdateSetup, target: Version, log: Log, fault: Fault | None = None) -> None:
    """Update a fresh machine to `target`, injecting `fault` if one is given.

    Raises:
        ScenarioError: the machine did not end up on the expected release.
    """
    if fault is Fault.HEALTH:
        setup = with_failing_health_check(setup, target)
    with setup.machine(fresh=True) as machine:
        before = wait_booted(machine)
        log(f"{before} is running and healthy after {machine.now():.0f} s")
        if fault is Fault.NETWORK:
            _update_during_outage(setup, machine, target, log)
        if fault is not Fault.POWER:
            update_and_reboot(machine, target, before if fault is Fault.HEALTH else target, log)
            return
        stage = RunningUpdate(machine, target).wait_for_stage(Stage.VERIFY)
    log(f"power cut while {stage.description}")
    with setup.machine() as machine:
        log(f"{wait_booted(machine)} is running after the power cut")
        update_and_reboot(machine, target, target, log)


def update_and_reboot(
    machine: VirtualMachine, target: Version, expected: Version, log: Log
) -> None:
    """Update to `target` and reboot, logging each stage as it begins.

    Raises:
        ScenarioError: the update failed, or the machine is not running `expected` afterwards.
    """
    running = RunningUpdate(machine, target)
    for stage in Stage:
        if running.wait_for_stage(stage) is not stage:
            continue
        if stage is Stage.REBOOT:
            log(running.output)
        log(stage.description)
    booted = reboot(machine)
    expect_version(booted, expected)
    if booted != target:
        log(f"{target} failed its health checks, so the machine rolled back to {booted}")
    else:
        log(f"{booted} is running and passed its health checks")


def _update_during_outage(
    setup: UpdateSetup, machine: VirtualMachine, target: Version, log: Log
) -> None:
    """Check that an update fails during a network outage, log the status, and end the outage."""
    log("disconnecting the update server")
    setup.server.unplugged = True
    result = machine.ssh(
        f"sudo strakectl update --to {target}", check=False, timeout=UPDATE_TIMEOUT_S
    )
    expect(result.returncode != 0, "the update succeeded although the server was unreachable")
    log("the update failed; output of strakectl status:")
    log(textwrap.indent(machine.ssh("strakectl status", check=False).text, "    "))
    setup.server.unplugged = False
    log("the update server is reconnected")
