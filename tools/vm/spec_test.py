import dataclasses
import sys
from pathlib import Path
from typing import Any

import pytest

from tools.vm import relay
from tools.vm.spec import (
    Accel,
    Credential,
    DirectBoot,
    Disk,
    HostServer,
    Nic,
    PortForward,
    QemuFds,
    Uefi,
    VmSpec,
    qemu_argv,
)

DIRECT = DirectBoot(Path("/k/bzImage"), 'console=ttyS0 dm-mod.create="a,,,ro,0 8 verity"')
UEFI = Uefi(Path("/f/CODE.fd"), Path("/run/a,b/vars.fd"))
BASE = VmSpec("t", DIRECT)
FDS = QemuFds(console=7, monitor=8)


def pairs(spec: VmSpec, fds: QemuFds = FDS) -> list[tuple[str, str]]:
    """Return the QEMU options paired with their values. A flag gets an empty value."""
    found: list[tuple[str, str]] = []
    for word in qemu_argv(spec, fds, (Path("/tree/share"),)):
        if word.startswith("-") and (not found or found[-1][0] != "-append" or found[-1][1]):
            found.append((word, ""))
        else:
            found[-1] = (found[-1][0], word)
    return found


@pytest.mark.parametrize(
    ("changes", "option", "value"),
    [
        pytest.param({}, "-name", "t", id="name"),
        pytest.param({}, "-L", "/tree/share", id="data-dirs"),
        pytest.param({}, "-m", "512", id="memory"),
        pytest.param({"memory": 96}, "-m", "96", id="little-memory"),
        pytest.param({"cpus": 1}, "-smp", "1", id="cpus"),
        pytest.param({}, "-accel", "tcg,thread=multi", id="emulation"),
        pytest.param({"accel": Accel.KVM}, "-accel", "kvm", id="kvm"),
        pytest.param({"accel": Accel.KVM}, "-cpu", "host", id="kvm-cpu"),
        pytest.param(
            {"accel": Accel.KVM, "hides_arch_capabilities": True},
            "-cpu",
            "host,arch-capabilities=off",
            id="nested-kvm-cpu",
        ),
        pytest.param({}, "-kernel", "/k/bzImage", id="kernel"),
        pytest.param({}, "-append", DIRECT.cmdline, id="cmdline-is-not-escaped"),
        pytest.param(
            {"boot": dataclasses.replace(DIRECT, initrd=Path("/i"))},
            "-initrd",
            "/i",
            id="initrd",
        ),
        pytest.param(
            {"boot": UEFI},
            "-drive",
            "if=pflash,format=raw,unit=0,readonly=on,file=/f/CODE.fd",
            id="firmware",
        ),
        pytest.param(
            {"boot": UEFI},
            "-drive",
            "if=pflash,format=raw,unit=1,file=/run/a,,b/vars.fd",
            id="firmware-variables-comma",
        ),
        pytest.param(
            {"boot": UEFI}, "-machine", "q35,smm=off,sata=off,smbus=off,i8042=off", id="no-smm"
        ),
        pytest.param(
            {"boot": dataclasses.replace(UEFI, secure=True)},
            "-machine",
            "q35,smm=on,sata=off,smbus=off",
            id="smm-and-warm-reset",
        ),
        pytest.param(
            {"boot": dataclasses.replace(UEFI, secure=True)},
            "-global",
            "driver=cfi.pflash01,property=secure,value=on",
            id="secure-flash",
        ),
        pytest.param(
            {"disks": (Disk(Path("/d.qcow2")),)},
            "-drive",
            "if=none,id=disk0,cache=unsafe,discard=unmap,file=/d.qcow2,format=qcow2",
            id="disk",
        ),
        pytest.param(
            {
                "disks": (
                    Disk(Path("/a")),
                    Disk(Path("/b"), "raw", snapshot=True),
                )
            },
            "-drive",
            "if=none,id=disk1,cache=unsafe,discard=unmap,file=/b,format=raw,snapshot=on",
            id="second-disk",
        ),
        pytest.param(
            {"boot": UEFI, "disks": (Disk(Path("/a")),)},
            "-device",
            "virtio-blk-pci,drive=disk0,serial=strake-disk0,bootindex=1",
            id="boot-order",
        ),
        pytest.param(
            {},
            "-netdev",
            "user,id=net0,restrict=on,hostfwd=tcp:127.0.0.1:0-:22",
            id="ssh-forward",
        ),
        pytest.param(
            {"forwards": (), "outbound": True},
            "-netdev",
            "user,id=net0,restrict=off",
            id="outside",
        ),
        pytest.param(
            {"forwards": (PortForward(), PortForward(2379, 5000))},
            "-netdev",
            "user,id=net0,restrict=on,hostfwd=tcp:127.0.0.1:0-:22,hostfwd=tcp:127.0.0.1:5000-:2379",
            id="forwards",
        ),
        pytest.param(
            {"forwards": (), "server": HostServer(8080)},
            "-netdev",
            "user,id=net0,restrict=on,guestfwd=tcp:10.0.2.100:80-cmd:"
            f"{sys.executable} -I -S {relay.__file__} 8080",
            id="one-server",
        ),
        pytest.param({"network": False}, "-nic", "none", id="no-network"),
        pytest.param(
            {"nics": (Nic(9, "52:54:00:00:00:01"),)}, "-netdev", "socket,id=net1,fd=9", id="nic"
        ),
        pytest.param({"display": True}, "-device", "VGA,romfile=", id="display"),
        pytest.param({}, "-global", "ICH9-LPC.noreboot=false", id="watchdog"),
        pytest.param(
            {"tpm_socket": Path("/t")},
            "-chardev",
            "socket,id=tpm,path=/t",
            id="tpm-socket",
        ),
        pytest.param({"extra": ("-snapshot",)}, "-snapshot", "", id="extra"),
        pytest.param({}, "-chardev", "socket,id=console,fd=7", id="console"),
        pytest.param({}, "-chardev", "socket,id=monitor,fd=8", id="monitor"),
    ],
)
def test_arguments(changes: dict[str, Any], option: str, value: str) -> None:
    assert (option, value) in pairs(dataclasses.replace(BASE, **changes))


@pytest.mark.parametrize(
    ("changes", "option"),
    [
        pytest.param({"boot": UEFI}, "-kernel", id="uefi-loads-no-kernel"),
        pytest.param({"network": False}, "-netdev", id="no-network"),
        pytest.param({}, "-initrd", id="no-initrd"),
        pytest.param({}, "-tpmdev", id="no-tpm"),
    ],
)
def test_omitted_options(changes: dict[str, Any], option: str) -> None:
    assert option not in dict(pairs(dataclasses.replace(BASE, **changes)))


def test_the_console_is_the_first_serial_port() -> None:
    serial = [v for o, v in pairs(BASE, QemuFds(7, 8, probe=9)) if o == "-serial"]
    assert serial == ["chardev:console", "chardev:probe"]


@pytest.mark.parametrize(
    ("credential", "args"),
    [
        pytest.param(
            Credential("a.b", b"x y"),
            ("-smbios", "type=11,value=io.systemd.credential:a.b=x y"),
            id="plain",
        ),
        pytest.param(
            Credential("k", b"x,y=z"),
            ("-smbios", "type=11,value=io.systemd.credential:k=x,,y=z"),
            id="comma",
        ),
        pytest.param(
            Credential("k", b"a\nb"),
            ("-smbios", "type=11,value=io.systemd.credential.binary:k=YQpi"),
            id="line-end-is-binary",
        ),
        pytest.param(
            Credential("k", b"\xff"),
            ("-smbios", "type=11,value=io.systemd.credential.binary:k=/w=="),
            id="binary",
        ),
    ],
)
def test_credentials(credential: Credential, args: tuple[str, str]) -> None:
    assert credential.arguments() == args


@pytest.mark.parametrize("changes", [{"memory": 0}, {"cpus": 0}], ids=["memory", "cpus"])
def test_invalid_sizes_are_rejected(changes: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match="must be at least"):
        dataclasses.replace(BASE, **changes)
