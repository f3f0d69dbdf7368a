"""Launch a `VirtualMachine` from an `Image`: prepare its directory, disk, SSH key and firmware."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, replace
from pathlib import Path

from services.lib.release import architectures
from tools.vm import arm64, kept, ssh, tpm
from tools.vm.accel import AccelChoice, choose
from tools.vm.errors import VmError
from tools.vm.firmware import uefi
from tools.vm.image import MIB, Image, overlay, raw_disk
from tools.vm.machine import VirtualMachine
from tools.vm.programs import Programs
from tools.vm.spec import (
    SSH_PORT,
    VIRTIO_NIC,
    Bios,
    Bus,
    Credential,
    DirectBoot,
    Disk,
    HostServer,
    Nic,
    PortForward,
    Uefi,
    VmSpec,
)
from tools.vm.state import DEFAULT_NAME, IMAGES, VmState, claim, publish
from tools.workspace import cache_dir


@dataclass(frozen=True, slots=True)
class Options:
    """The user-selectable settings of a machine. `memory` and `disk_size` are in MiB."""

    name: str = DEFAULT_NAME
    memory: int = 1024
    cpus: int = 2
    accel: str = "auto"
    direct: bool = False
    """Load the kernel without firmware and boot loader."""
    bios: bool = False
    """Boot with SeaBIOS instead of UEFI firmware."""
    disk_size: int | None = None
    """The size of the virtual disk, if it should be larger than the image."""
    keep: bool = False
    """Reuse the disk from the machine's last run, or its data if the image has changed."""
    secure_boot: Path | None = None
    """Enable Secure Boot and trust only this certificate."""
    tpm: bool = False
    """Attach a TPM 2.0. With `keep`, it is the TPM of the machine's last run."""
    credentials: tuple[Credential, ...] = ()
    forwards: tuple[PortForward, ...] = (PortForward(),)
    server: HostServer | None = None
    """A host server that the guest can reach even without `outbound`."""
    display: bool = False
    """Attach a graphics card. QEMU opens no window for it."""
    network: bool = True
    outbound: bool = False
    """Allow outbound connections, for example to pull container images."""
    netdev: str = ""
    """A QEMU `-netdev` value that replaces the default network; see `VmSpec`."""
    bus: Bus = Bus.VIRTIO
    """How the system disk is attached."""
    nic: str = VIRTIO_NIC
    """The QEMU device of the first network interface."""
    nics: tuple[Nic, ...] = ()
    """Further network interfaces."""
    extra: tuple[str, ...] = ()
    """Further arguments for QEMU."""


def vm_dir() -> Path:
    """Return the directory that holds the machines' state directories."""
    return cache_dir() / "vm"


@contextmanager
def launched(
    image: Image,
    options: Options,
    programs: Programs,
    *,
    base: Path | None = None,
    tap: Callable[[bytes], None] | None = None,
    notify: Callable[[str], None] = lambda _: None,
) -> Iterator[VirtualMachine]:
    """Boot an image and yield the running machine. User `core` accepts the machine's SSH key.

    Args:
        base: the parent of the machines' state directories. The default is in the user's cache.
        tap: called with raw console output, from another thread.
        notify: called with notices for the user, such as why KVM is not used.

    Raises:
        VmError: the machine cannot be started, or a machine with that name is already running.
    """
    base_dir = base or vm_dir()
    if image.architecture == architectures.ARM64:
        check_arm64(options)
        programs = programs.for_guest(image.architecture)
        options = replace(options, accel="tcg")
    choice = choose(options.accel, programs, secure_boot=options.secure_boot is not None)
    if choice.note:
        notify(choice.note)
    with claim(base_dir, options.name) as directory:
        disk = _disk(image, options, programs, base_dir, directory, notify)
        key = ssh.make_key(directory, programs)
        spec = _spec(image, options, programs, directory, choice, disk, key)
        chip = tpm.emulated(programs, directory, keep=options.keep) if options.tpm else None
        with (
            chip or nullcontext() as socket,
            VirtualMachine(
                replace(spec, tpm_socket=socket), programs, directory, key=key, tap=tap
            ) as machine,
        ):
            port = machine.port() if _has_ssh(options) else 0
            state = VmState(
                options.name, machine.pid, port, str(key), choice.accel, str(machine.log)
            )
            publish(directory, state)
            yield machine


def check_arm64(options: Options) -> None:
    """Raise VmError for a setting that an arm64 machine cannot have."""
    for is_set, problem, hint in (
        (options.accel == "kvm", "KVM cannot run an arm64 machine on x86-64", "use --accel tcg"),
        (options.bios, "an arm64 machine has no BIOS", "use --firmware uefi"),
        (options.direct, "an arm64 machine gets its SSH key from its firmware", "omit --direct"),
        (
            options.tpm,
            "Debian's arm64 kernel has no driver for QEMU's TPM",
            "try the encryption of STATE on x86-64, or on a machine whose TPM has a CRB interface",
        ),
    ):
        if is_set:
            raise VmError(problem, hint)


def _disk(
    image: Image,
    options: Options,
    programs: Programs,
    base_dir: Path,
    directory: Path,
    notify: Callable[[str], None],
) -> Disk:
    """Return the machine's disk, an overlay on the image's raw disk.

    With `keep`, the machine's saved disk for this image is reused. If there is none, but the
    machine has run another image of the same brand and architecture, the data of that run is moved
    to a disk for this image. Otherwise the disk is new. Without `keep`, all saved disks of the
    machine are deleted.

    `kept.hold` keeps the raw disk in the cache for as long as the overlay exists.
    """
    raw = raw_disk(image, base_dir / IMAGES, programs)
    target = kept.path(directory, raw)
    system = f"{image.brand}-{image.architecture}" if image.brand else ""
    last = kept.latest(directory, system) if options.keep else None
    if last is not None and not target.exists():
        notify("the image has changed: moving the data of the previous run to it")
        kept.carry_over(last, raw, target, programs)
        kept.hold(target, raw, system)
        kept.discard(last)
    if options.keep and target.exists():
        if options.disk_size is not None:
            notify("ignoring the disk size: an existing disk is not resized")
        kept.hold(target, raw, system)
        return Disk(target)
    _keep_or_discard_saved_disks(directory, options, notify)
    size = None if options.disk_size is None else options.disk_size * MIB
    disk = overlay(raw, target, programs, size)
    kept.hold(target, raw, system)
    return disk


def _keep_or_discard_saved_disks(
    directory: Path, options: Options, notify: Callable[[str], None]
) -> None:
    others = list(directory.glob("disk-*.qcow2"))
    if options.keep:
        suffix = "; the other image's disk is preserved for --keep" if others else ""
        notify(f"creating a new disk: there is no saved disk for this system{suffix}")
    else:
        for old in others:
            kept.discard(old)


def _spec(
    image: Image,
    options: Options,
    programs: Programs,
    directory: Path,
    choice: AccelChoice,
    disk: Disk,
    key: Path,
) -> VmSpec:
    boot: Uefi | Bios | DirectBoot
    if options.direct:
        boot = image.direct()
    elif options.bios:
        boot = Bios()
    elif image.architecture == architectures.ARM64:
        boot = arm64.uefi(programs, directory, options.secure_boot)
    else:
        boot = uefi(programs, directory, options.secure_boot)
    keys = Credential(f"ssh.authorized_keys.{ssh.USER}", ssh.public_key(key).encode())
    return VmSpec(
        name=options.name,
        boot=boot,
        disks=(replace(disk, bus=options.bus),),
        memory=options.memory,
        cpus=options.cpus,
        accel=choice.accel,
        hides_arch_capabilities=choice.hides_arch_capabilities,
        credentials=(keys, *options.credentials),
        forwards=options.forwards,
        server=options.server,
        network=options.network,
        outbound=options.outbound,
        netdev=options.netdev,
        nic=options.nic,
        nics=options.nics,
        display=options.display,
        extra=options.extra,
        architecture=image.architecture,
    )


def _has_ssh(options: Options) -> bool:
    return options.network and any(forward.guest == SSH_PORT for forward in options.forwards)
