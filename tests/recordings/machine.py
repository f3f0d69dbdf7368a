"""A virtual machine takes a bad release and then a good one, and is rolled back by hand.

It boots six times, and has the metal flavor, for which no kernel is compiled.
"""

from dataclasses import replace
from enum import StrEnum
from functools import partial
from pathlib import Path

from services.lib.proc import Completed
from services.lib.release.version import Version
from tests.harness.disks import RawDisk, sparse_copy
from tests.harness.releases.derived import BootableRelease
from tests.harness.scenario import machines
from tests.harness.scenario.context import Context
from tests.harness.under_test import METAL
from tests.recordings.transcripts import record_scene
from tools.vm import Image, VirtualMachine
from tools.vm.image import raw_disk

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
    built = context.release(target=METAL)
    first = built.derive(context.work, _FIRST)
    context.publish([first])
    setup = context.update_setup(_image_of(context, first), cpus=1)
    with machines.with_failing_health_check(setup, _BAD).machine(fresh=True) as machine:
        scene = partial(record_scene, context, root, shell=partial(_type, machine))
        machines.expect_version(machines.wait_booted(machine), _FIRST)

        context.publish([built.derive(context.work, _BAD)])
        scene(MachineScene.BAD_UPDATE)
        machines.expect_version(machines.version(machine), _FIRST)
        scene(MachineScene.ROLLED_BACK)

        context.publish([built.derive(context.work, _GOOD)])
        scene(MachineScene.UPDATE)
        machines.expect_version(machines.version(machine), _GOOD)
        scene(MachineScene.MACHINE)
        scene(MachineScene.ROLLBACK)


def _image_of(context: Context, release: BootableRelease) -> Image:
    """Return the built disk with `release` in place of its own, which saves an update."""
    image = context.image(METAL)
    disk = RawDisk(context.work / "installed.raw", context.programs)
    sparse_copy(raw_disk(image, context.work / "disks", context.programs), disk.path)
    (built_entry,) = disk.entries()
    entry = f"{release.brand_id}_{release.version}.efi"
    disk.rename(built_entry, entry)
    disk.install("ROOT-A", release, entry)
    return replace(image, disk=disk.path)


def _type(machine: VirtualMachine, script: str) -> Completed:
    """Run a script. A reboot prints nothing, and lasts until the machine is healthy again."""
    if "sudo systemctl reboot" in script:
        machines.reboot(machine)
        return machine.ssh("true")
    return machine.ssh(script, check=False, timeout=machines.UPDATE_TIMEOUT_S)
