"""Run a Strake image in QEMU, for `./strake boot` and for the boot tests.

    from tools.vm import Image, Options, launched, locate
    from tools.vm.prompt import wait_login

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

The parts, from top to bottom:

    check                    the boot health check
    launch                   prepares a machine's directory, disk, SSH key and firmware, and starts
                             it
    console, prompt          attach a terminal to the serial console; wait for the login prompt
    kept                     the disks that a machine keeps between runs, and the move of their
                             data to another image
    tpm                      an emulated TPM, with swtpm
    state                    the names and locks of running machines
    machine                  runs and controls one QEMU process
    arm64, firmware, first_boot, uefivars
                             the UEFI firmware (AAVMF for arm64, OVMF for x86-64) and its variables
    image, accel             the disks; the choice of KVM or emulation
    ssh, qmp                 SSH access, and QEMU's monitor
    probe                    measurements inside the guest
    programs, tree           QEMU and other tools, from the locked tools tree
    spec, relay              QEMU's arguments; relays a guest's connections to a server on the host
    serial, lines, evidence  read the serial console; split it into lines; save it for `qualify`
    errors                   the exceptions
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
    "Options",
    "Programs",
    "VirtualMachine",
    "VmError",
    "launched",
    "locate",
]
