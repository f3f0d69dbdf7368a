"""Update a machine from a stick that is 60 days old, and then from Debian's docker-registry.

These are steps of `./strake try history`. The stick is a FAT file system on a virtio disk.
"""

import datetime
import json
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from release.publishing.export import oci
from release.repository import Repository, refresh
from services.lib import proc, trust
from services.lib.release.version import Version
from tests.harness.programs import programs
from tests.harness.registry import docker_registry
from tests.harness.releases.derived import BootableRelease
from tests.harness.scenario import expect
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_CONF, UPDATE_TIMEOUT_S, Log, UpdateSetup
from tools.vm import VirtualMachine
from tools.vm.spec import HostServer

STICK_AGE = datetime.timedelta(days=60)

_STICK = "stick.img"
_SERIAL = "stick"
_STICK_BYTES = 1 << 30
_DEVICE = f"/dev/disk/by-id/virtio-{_SERIAL}"
_MOUNT = "/media/stick"


def with_stick(setup: UpdateSetup) -> UpdateSetup:
    """Return a setup whose machine has an empty disk, which later becomes the stick."""
    work = setup.directory
    with (work / _STICK).open("wb") as file:
        file.truncate(_STICK_BYTES)
    path = str(work / _STICK).replace(",", ",,")
    drive = f"if=none,id=stick,format=raw,readonly=on,file.locking=off,file.filename={path}"
    device = f"virtio-blk-pci,drive=stick,serial={_SERIAL}"
    return replace(setup, qemu_args=(*setup.qemu_args, "-drive", drive, "-device", device))


def run(
    context: Context,
    machine: VirtualMachine,
    releases: Sequence[BootableRelease],
    reboot_into: Callable[[Version], None],
) -> None:
    """Publish three releases, and update the machine from the first to the second and third.

    Raises:
        ScenarioError: an update did not behave as the manual says.
    """
    running, on_stick, in_registry = releases
    work = context.work
    log = context.log
    then = _now() - STICK_AGE
    repository = context.publish((running, on_stick), then)
    with oci.DirectoryDestination.opened(work / "export") as directory:
        _export(repository, directory, on_stick.version, then)
    write_stick(work / _STICK, work / "export")
    _from_stick(machine, on_stick.version, log)
    reboot_into(on_stick.version)

    with docker_registry(work / "registry") as port, context.server.relaying(port):
        refresh(repository, _now())
        context.publish((in_registry,))
        destination = oci.RegistryDestination(f"oci://127.0.0.1:{port}/os")
        _export(repository, destination, in_registry.version, _now())
        _from_registry(machine, in_registry.version, log)
    _refuse_older_stick(machine, log)
    reboot_into(in_registry.version)


def _from_stick(machine: VirtualMachine, version: Version, log: Log) -> None:
    _mount(machine)
    _expect_refusal(machine, f"--from {_MOUNT}", "expired")
    output = _update(machine, f"--from {_MOUNT} --accept-expired")
    _expect_status(machine, version, "--accept-expired")
    machine.ssh(f"sudo umount {_MOUNT}")
    log(f"from a stick that is {STICK_AGE.days} days old: {output}")


def _from_registry(machine: VirtualMachine, version: Version, log: Log) -> None:
    machine.ssh(f"sudo cp {UPDATE_CONF} /run/update.conf")
    line = f"SERVER=oci://{HostServer.ADDRESS}:80/os\n"
    machine.ssh(f"sudo tee -a {UPDATE_CONF}", stdin=line.encode())
    output = _update(machine, "")
    _expect_status(machine, version, None)
    machine.ssh(f"sudo cp /run/update.conf {UPDATE_CONF}")
    log(f"from docker-registry: {output}")


def _refuse_older_stick(machine: VirtualMachine, log: Log) -> None:
    _mount(machine)
    _expect_refusal(machine, f"--from {_MOUNT} --accept-expired", "older metadata")
    machine.ssh(f"sudo umount {_MOUNT}")
    log("the stick is refused now that the machine has seen newer metadata")


def _mount(machine: VirtualMachine) -> None:
    """Mount the stick for the user core alone, as a desktop would."""
    machine.ssh(
        f"sudo blockdev --flushbufs {_DEVICE} && sudo mkdir -p {_MOUNT}"
        f" && sudo mount -t vfat -o ro,uid=$(id -u),umask=077 {_DEVICE} {_MOUNT}"
    )


def _update(machine: VirtualMachine, options: str) -> str:
    done = machine.ssh(f"sudo strakectl update {options}", timeout=UPDATE_TIMEOUT_S)
    return done.text.strip().splitlines()[-1]


def _expect_refusal(machine: VirtualMachine, options: str, cause: str) -> None:
    command = f"sudo strakectl update {options} 2>&1"
    done = machine.ssh(command, check=False, timeout=UPDATE_TIMEOUT_S)
    expect(
        done.returncode == 1 and cause in done.text,
        f"expected `{command}` to fail with {cause!r}: {done.text}",
    )


def _expect_status(machine: VirtualMachine, staged: Version, allowed_by: str | None) -> None:
    status = json.loads(machine.ssh("strakectl status --json").text)
    expect(
        (status["new_version"], status["metadata"]["allowed_by"]) == (str(staged), allowed_by),
        f"unexpected status after the update to {staged}: {status}",
    )


def _export(
    repository: Repository, destination: oci.Destination, since: Version, now: datetime.datetime
) -> None:
    root = repository.keys.complete_roots()[-1].to_bytes()
    source = trust.Source.at(str(repository.store.directory))
    with (
        tempfile.TemporaryDirectory() as cache,
        trust.session(Path(cache), root, source, now) as session,
    ):
        oci.export(session, destination, oci.Selection(since=since))


def write_stick(image: Path, contents: Path) -> None:
    """Make a FAT file system with a directory's files."""
    tools = programs("mkimage")
    proc.run([tools / "mkfs.vfat", "-F32", image])
    proc.run([tools / "mcopy", "-s", "-i", image, *sorted(contents.iterdir()), "::/"])


def _now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)
