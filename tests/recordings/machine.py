"""A virtual machine takes a bad release and then a good one, and is rolled back by hand."""

from __future__ import annotations

from enum import StrEnum
from functools import partial
from pathlib import Path

from services.lib.proc import Completed
from services.lib.release.version import Version
from services.update.machine.status import STATE
from tests.harness.scenario import machines
from tests.harness.scenario.context import Context
from tests.recordings.transcripts import record_scene
from tools.vm import VirtualMachine

_FIRST, _BAD, _GOOD = (Version(build, 0, 0) for build in (400, 401, 402))


class MachineScene(StrEnum):
    """The scenes, in order. The blocks of `BAD_UPDATE` and `UPDATE` must update and reboot."""

    BAD_UPDATE = "bad-update"
    ROLLED_BACK = "rolled-back"
    UPDATE = "update"
    MACHINE = "updated"
    ROLLBACK = "rollback"


def record(context: Context, root: Path) -> None:
    """Record the scenes as `core`. The three releases are this tree's image with other versions."""
    built = context.release()
    context.publish([built.derive(context.work, _FIRST)])
    setup = machines.with_failing_health_check(context.update_setup(cpus=1), _BAD)
    with setup.machine(fresh=True) as machine:
        scene = partial(record_scene, context, root, shell=partial(_type, machine))
        context.log(f"updating from {machines.wait_booted(machine)} to the manual's {_FIRST}")
        machines.update(machine)
        machines.expect_version(machines.reboot(machine), _FIRST)
        machine.ssh(f"sudo rm {STATE} && sudo systemctl try-restart update-engine")

        context.publish([built.derive(context.work, _BAD)])
        scene(MachineScene.BAD_UPDATE)
        machines.expect_version(machines.version(machine), _FIRST)
        scene(MachineScene.ROLLED_BACK)

        context.publish([built.derive(context.work, _GOOD)])
        scene(MachineScene.UPDATE)
        machines.expect_version(machines.version(machine), _GOOD)
        scene(MachineScene.MACHINE)
        scene(MachineScene.ROLLBACK)


def _type(machine: VirtualMachine, script: str) -> Completed:
    """Run a script. A reboot prints nothing, and lasts until the machine is healthy again."""
    if "sudo systemctl reboot" in script:
        machines.reboot(machine)
        return machine.ssh("true")
    return machine.ssh(script, check=False, timeout=machines.UPDATE_TIMEOUT_S)
