"""Prepare QEMU and wait for a virtual machine, with a progress display."""

from __future__ import annotations

from cli.progress.builds import spinner
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from tools.vm.errors import VmTimeout
from tools.vm.programs import Programs
from tools.vm.ssh import wait_for_banner
from tools.vm.state import VmState
from tools.vm.tree import materialised

_SSH_TIMEOUT_S = 180.0
"""An emulated machine on a busy host can take this long to boot."""


def vm_programs(guest: Architecture = architectures.DEFAULT) -> Programs:
    """Return QEMU and the other VM programs from the locked tools tree."""
    with spinner("preparing QEMU and its tools"):
        return Programs(materialised(guest))


def wait_for_ssh(machine: VmState) -> None:
    """Wait until a machine that is booting accepts SSH connections. Raises VmTimeout."""
    if wait_for_banner(machine.ssh_port, 0):
        return
    with spinner(f"waiting for the ssh server of machine {machine.name}"):
        if not wait_for_banner(machine.ssh_port, _SSH_TIMEOUT_S):
            raise VmTimeout(
                f"the ssh server of machine {machine.name} "
                f"did not respond within {_SSH_TIMEOUT_S:g} s",
                f"see the console log in {machine.log}",
            )
