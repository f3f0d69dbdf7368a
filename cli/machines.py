"""Helpers for commands that reach a machine: a local virtual machine, or a remote host by SSH."""

import re
import sys

import click

from cli.progress.builds import spinner
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from tools.vm.errors import VmStarting, VmTimeout
from tools.vm.launch import vm_dir
from tools.vm.programs import Programs
from tools.vm.ssh import wait_for_banner
from tools.vm.state import VmState, running, wait_running
from tools.vm.tree import materialised

_SSH_TIMEOUT_S = 180.0
"""An emulated machine on a busy host can take this long to boot."""
_KEEPALIVE = ("-oConnectTimeout=30", "-oServerAliveInterval=10", "-oServerAliveCountMax=6")
_WITH_PORT = re.compile(r"([^@/]+@)?([^:@\[]+|\[[^\]]+\]):\d+")
"""As in core@192.0.2.10:2222 or [2001:db8::1]:2222. ssh takes a port only in a URI."""


def vm_programs(guest: Architecture = architectures.DEFAULT, *, quiet: bool = False) -> Programs:
    """Return QEMU and the other VM programs from the locked tools tree."""
    # Without a terminal, the spinner's text would not be erased, and would clutter every command.
    if quiet or not sys.stderr.isatty():
        return Programs(materialised(guest))
    with spinner("preparing QEMU and its tools"):
        return Programs(materialised(guest))


def ssh_destination(host: str) -> tuple[str, ...]:
    """Return the arguments of ssh for the value of `--host`. Raises click.BadParameter."""
    if not host or host.startswith("-") or not host.isprintable() or " " in host:
        raise click.BadParameter(f"{host!r} is not an SSH destination", param_hint="--host")
    return (*_KEEPALIVE, f"ssh://{host}" if _WITH_PORT.fullmatch(host) else host)


def find_machine(name: str) -> VmState:
    """Return the named machine of `./strake boot`. Raises NoSuchVm.

    If `./strake boot` is still building the machine's image, wait until the machine runs.
    """
    try:
        return running(vm_dir(), name)
    except VmStarting:
        with spinner(f"waiting for ./strake boot to start machine {name}"):
            return wait_running(vm_dir(), name)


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
