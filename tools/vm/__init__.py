"""Run a Strake image in QEMU, for `./strake boot` and for the boot tests.

    image = Image.load(directory)
    with launched(image, Options(memory=512), locate()) as machine:
        wait_login(machine)
        machine.wait_ssh()
        print(machine.ssh("uptime").text)

`locate` finds QEMU and its firmware in the locked tools tree. `launched` creates an overlay disk,
an SSH key, systemd credentials and UEFI variables, and yields a `VirtualMachine`. It has a serial
`console`, a QMP `monitor` and an `ssh` method. It is stopped when the block exits.
`check.boot_check` boots an image once and reports on its health. `state.running` finds a machine
that another process started.

Preparing:  tree, programs (QEMU and other tools), image (disks), accel (KVM or emulation),
            firmware, uefivars, first_boot (OVMF and its variables), arm64 (AAVMF)
Running:    spec (QEMU arguments), launch, machine, state (names and locks), relay (guestfwd),
            tpm (swtpm)
Accessing:  serial, lines, prompt, console (serial console), qmp (monitor), ssh
Checking:   check (boot health check), probe (measurements inside the guest),
            evidence (copies of consoles)
"""

from tools.vm.errors import VmError
from tools.vm.image import Image
from tools.vm.launch import Options, launched
from tools.vm.machine import VirtualMachine
from tools.vm.programs import Programs, locate
from tools.vm.spec import Credential

__all__ = [
    "Credential",
    "Image",
    "VirtualMachine",
    "Options",
    "Programs",
    "VmError",
    "launched",
    "locate",
]
