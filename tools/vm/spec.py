"""The specification of a virtual machine, and its translation to QEMU arguments.

`qemu_argv` is a pure function, so every option can be covered by a table-driven test.

An empty `romfile=` leaves out a device's option ROM.
"""

import base64
import enum
import shlex
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from tools.vm import relay

SSH_PORT = 22
_EMULATION_FACTOR = 5.0
"""The factor by which timeouts are extended under emulation."""


class Accel(enum.StrEnum):
    """A QEMU accelerator: hardware virtualisation (KVM) or emulation (TCG)."""

    KVM = "kvm"
    TCG = "tcg"

    def arguments(self, *, hides_arch_capabilities: bool = False) -> tuple[str, ...]:
        """Return the QEMU arguments for this accelerator and a suitable CPU model.

        Under emulation, a simple CPU model boots fastest.

        Args:
            hides_arch_capabilities: under KVM, hide the CPU's ARCH_CAPABILITIES register (an MSR),
                which some nested hypervisors refuse to set. Without it, a guest on an Intel CPU
                turns on slow mitigations.
        """
        if self is Accel.KVM:
            cpu = "host,arch-capabilities=off" if hides_arch_capabilities else "host"
            return ("-accel", "kvm", "-cpu", cpu)
        return (
            "-accel",
            "tcg,thread=multi",
            "-cpu",
            "qemu64,+rdrand,+ssse3,+sse4.1,+sse4.2,+sha-ni",
        )

    def scale_timeout(self, seconds: float) -> float:
        """Scale a timeout that suits KVM to this accelerator."""
        return seconds if self is Accel.KVM else _EMULATION_FACTOR * seconds


@dataclass(frozen=True, slots=True)
class Credential:
    """A systemd credential handed to the guest's PID 1 (systemd.system-credentials(7))."""

    name: str
    value: bytes

    def arguments(self) -> tuple[str, str]:
        """Return the QEMU arguments. They use SMBIOS; non-printable values are Base64-encoded."""
        plain = self.value.isascii() and self.value.decode("ascii", "replace").isprintable()
        if plain:
            text = f"io.systemd.credential:{self.name}={self.value.decode()}"
        else:
            data = base64.b64encode(self.value).decode()
            text = f"io.systemd.credential.binary:{self.name}={data}"
        return ("-smbios", f"type=11,value={_escape(text)}")


class Bus(enum.StrEnum):
    """The way in which a disk is attached. The value is QEMU's device."""

    VIRTIO = "virtio-blk-pci"
    NVME = "nvme"
    USB = "usb-storage"


VIRTIO_NIC = "virtio-net-pci"


@dataclass(frozen=True, slots=True)
class Disk:
    """A disk. With `snapshot`, writes go to a temporary file and are discarded on exit."""

    path: Path
    format: str = "qcow2"
    snapshot: bool = False
    bus: Bus = Bus.VIRTIO


@dataclass(frozen=True, slots=True)
class Uefi:
    """A UEFI boot. `variables` is the machine's own writable variable store."""

    code: Path
    variables: Path
    secure: bool = False
    """Whether Secure Boot is enabled. It requires System Management Mode (SMM)."""


@dataclass(frozen=True, slots=True)
class Bios:
    """A boot from the first disk by SeaBIOS."""


@dataclass(frozen=True, slots=True)
class DirectBoot:
    """A direct kernel boot, without firmware. It is the fastest and needs the least memory."""

    kernel: Path
    cmdline: str
    initrd: Path | None = None


@dataclass(frozen=True, slots=True)
class PortForward:
    """A TCP forward from the host's loopback to the guest. Host port 0 selects a free port."""

    guest: int = SSH_PORT
    host: int = 0


@dataclass(frozen=True, slots=True)
class HostServer:
    """A server on the host's loopback interface, which the guest reaches at `ADDRESS`:80."""

    port: int

    ADDRESS: ClassVar[str] = "10.0.2.100"

    @property
    def url(self) -> str:
        """The server's URL as seen from the guest."""
        return f"http://{self.ADDRESS}"


@dataclass(frozen=True, slots=True)
class Nic:
    """An additional network interface, connected to a network that another process provides.

    Each datagram on the socket `fd` is one Ethernet frame.
    """

    fd: int
    mac: str


@dataclass(frozen=True, slots=True)
class VmSpec:
    """The complete configuration of a machine. `memory` is in MiB."""

    name: str
    boot: Uefi | Bios | DirectBoot
    disks: tuple[Disk, ...] = ()
    memory: int = 512
    cpus: int = 2
    accel: Accel = Accel.TCG
    hides_arch_capabilities: bool = False
    """A workaround for nested KVM; see `Accel.arguments`."""
    credentials: tuple[Credential, ...] = ()
    forwards: tuple[PortForward, ...] = (PortForward(),)
    server: HostServer | None = None
    network: bool = True
    outbound: bool = False
    """Allow outbound connections. Otherwise only `forwards` and `server` are connected."""
    netdev: str = ""
    """A QEMU `-netdev` value that replaces the default network. `forwards` are appended to it."""
    nic: str = VIRTIO_NIC
    """The QEMU device of the first network interface."""
    nics: tuple[Nic, ...] = ()
    display: bool = False
    """Attach a graphics card. QEMU opens no window for it."""
    tpm_socket: Path | None = None
    extra: tuple[str, ...] = ()
    """Further arguments for QEMU."""
    architecture: Architecture = architectures.DEFAULT

    def __post_init__(self) -> None:
        for name, value, minimum in (("memory", self.memory, 16), ("cpus", self.cpus, 1)):
            if value < minimum:
                raise ValueError(f"{name} is {value}, but must be at least {minimum}")


@dataclass(frozen=True, slots=True)
class QemuFds:
    """The socket descriptors that QEMU inherits for its serial ports and its monitor.

    Inherited sockets have no path, which avoids the length limit on socket paths and a startup
    race.
    """

    console: int
    monitor: int
    probe: int | None = None
    """Second serial port, for output that must not mix with the console's."""


def qemu_argv(spec: VmSpec, fds: QemuFds, data_dirs: tuple[Path, ...] = ()) -> tuple[str, ...]:
    """Return QEMU's arguments, without the program name."""
    args: list[str] = []
    for part in (
        _board(spec, data_dirs),
        _chardevs(fds),
        _boot(spec.boot),
        *(_disk(index, disk, spec.boot) for index, disk in enumerate(spec.disks)),
        _network(spec),
        *(_nic(index, nic) for index, nic in enumerate(spec.nics, 1)),
        *(credential.arguments() for credential in spec.credentials),
        _tpm(spec.tpm_socket),
        spec.extra,
    ):
        args += part
    return tuple(args)


def _board(spec: VmSpec, data_dirs: tuple[Path, ...]) -> Iterator[str]:
    yield from ("-name", spec.name)
    for directory in data_dirs:
        yield from ("-L", str(directory))
    yield from ("-smp", str(spec.cpus), "-m", str(spec.memory))
    yield from ("-nodefaults", "-no-user-config", "-display", "none")
    yield from _virt(spec) if spec.architecture == architectures.ARM64 else _pc(spec)
    yield from ("-action", "watchdog=reset", "-device", "virtio-rng-pci")


def _pc(spec: VmSpec) -> Iterator[str]:
    """Yield the arguments for an x86-64 machine."""
    secure = isinstance(spec.boot, Uefi) and spec.boot.secure
    # Unused controllers cost boot time, threads and memory under emulation. The keyboard controller
    # (i8042) stays if there is a display, and with Secure Boot: the shim's key manager reboots with
    # a warm reset, for which OVMF needs that controller.
    unused = "sata=off,smbus=off" if spec.display or secure else "sata=off,smbus=off,i8042=off"
    yield from ("-machine", f"q35,smm={'on' if secure else 'off'},{unused}")
    yield from spec.accel.arguments(hides_arch_capabilities=spec.hides_arch_capabilities)
    if spec.display:
        yield from ("-device", "VGA,romfile=")
    # Let the chipset's watchdog reset the machine. It is idle until the guest starts it.
    yield from ("-global", "ICH9-LPC.noreboot=false")


def _virt(spec: VmSpec) -> Iterator[str]:
    """Yield the arguments for an arm64 machine, which is always emulated."""
    yield from ("-machine", "virt,gic-version=3", "-accel", "tcg,thread=multi")
    # The CPU model is `max`, because on older models Linux isolates its page tables, and every
    # system call then flushes QEMU's TLB. The features that are turned off are slow to emulate.
    # The device i6300esb is a watchdog.
    yield from ("-cpu", "max,pauth=off,sve=off,sme=off,lpa2=off", "-device", "i6300esb")
    # Without this, the firmware waits for a key.
    yield from ("-boot", "menu=on,splash-time=0")
    if spec.display:
        yield from ("-device", "ramfb", "-device", "qemu-xhci", "-device", "usb-kbd")


def _chardevs(fds: QemuFds) -> Iterator[str]:
    yield from ("-chardev", f"socket,id=monitor,fd={fds.monitor}")
    yield from ("-mon", "chardev=monitor,mode=control")
    yield from (
        "-chardev",
        f"socket,id=console,fd={fds.console}",
        "-serial",
        "chardev:console",
    )
    if fds.probe is not None:
        yield from (
            "-chardev",
            f"socket,id=probe,fd={fds.probe}",
            "-serial",
            "chardev:probe",
        )


def _boot(boot: Uefi | Bios | DirectBoot) -> Iterator[str]:
    if isinstance(boot, Bios):
        return
    if isinstance(boot, DirectBoot):
        yield from ("-kernel", str(boot.kernel), "-append", boot.cmdline)
        if boot.initrd is not None:
            yield from ("-initrd", str(boot.initrd))
        return
    flash = "if=pflash,format=raw"
    yield from ("-drive", f"{flash},unit=0,readonly=on,file={_escape(str(boot.code))}")
    yield from ("-drive", f"{flash},unit=1,file={_escape(str(boot.variables))}")
    if boot.secure:
        yield from ("-global", "driver=cfi.pflash01,property=secure,value=on")


def _disk(index: int, disk: Disk, boot: Uefi | Bios | DirectBoot) -> Iterator[str]:
    options = ",snapshot=on" if disk.snapshot else ""
    file = f"file={_escape(str(disk.path))},format={disk.format}"
    # cache=unsafe is fine: power cuts are simulated by killing QEMU, which does not lose the host's
    # page cache.
    yield from (
        "-drive",
        f"if=none,id=disk{index},cache=unsafe,discard=unmap,{file}{options}",
    )
    device_options = f",bootindex={index + 1}" if isinstance(boot, Uefi | Bios) else ""
    if disk.bus is Bus.USB:
        yield from ("-device", f"qemu-xhci,id=usb{index}")
        device_options += f",bus=usb{index}.0,removable=on"
    yield from (
        "-device",
        f"{disk.bus},drive=disk{index},serial=strake-disk{index}{device_options}",
    )


def _network(spec: VmSpec) -> Iterator[str]:
    if not spec.network:
        yield from ("-nic", "none")
        return
    forwards = "".join(
        f",hostfwd=tcp:127.0.0.1:{forward.host}-:{forward.guest}" for forward in spec.forwards
    )
    if spec.netdev:
        yield from ("-netdev", spec.netdev + forwards)
        yield from ("-device", f"{spec.nic},netdev=net0,romfile=")
        return
    if spec.server is not None:
        args = (sys.executable, "-I", "-S", relay.__file__, str(spec.server.port))
        forwards += f",guestfwd=tcp:{HostServer.ADDRESS}:80-cmd:{_escape(shlex.join(args))}"
    restrict = "off" if spec.outbound else "on"
    yield from ("-netdev", f"user,id=net0,restrict={restrict}{forwards}")
    yield from ("-device", f"{spec.nic},netdev=net0,romfile=")


def _nic(index: int, nic: Nic) -> Iterator[str]:
    yield from ("-netdev", f"socket,id=net{index},fd={nic.fd}")
    yield from ("-device", f"virtio-net-pci,netdev=net{index},mac={nic.mac},romfile=")


def _tpm(path: Path | None) -> Iterator[str]:
    if path is None:
        return
    yield from ("-chardev", f"socket,id=tpm,path={_escape(str(path))}")
    yield from (
        "-tpmdev",
        "emulator,id=tpm0,chardev=tpm",
        "-device",
        "tpm-crb,tpmdev=tpm0",
    )


def _escape(text: str) -> str:
    """Escape a QEMU option value by doubling its commas."""
    return text.replace(",", ",,")
