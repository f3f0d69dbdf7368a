"""The lab backend that boots virtual machines: slower, but with firmware and the real kernel."""

import os
import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass

from services.lib.proc import Completed, Output, run
from tools.lab.lab import SwitchPort
from tools.vm.machine import VirtualMachine
from tools.vm.prompt import wait_login
from tools.vm.serial import Serial
from tools.vm.spec import Credential, Nic


@dataclass(frozen=True, slots=True)
class VmBackend:
    """A backend that boots a VM for each system.

    `launch` takes the machine's name, and fields of `tools.vm.Options` as keyword arguments.
    """

    launch: Callable[..., AbstractContextManager[VirtualMachine]]

    @contextmanager
    def start(
        self, name: str, port: SwitchPort, credentials: Sequence[Credential]
    ) -> Iterator[RunningMachine]:
        """Boot a VM and yield it when it shows a login prompt and accepts SSH connections."""
        nics = (Nic(port.sock.fileno(), port.mac),)
        with self.launch(name, nics=nics, credentials=tuple(credentials)) as machine:
            wait_login(machine)
            machine.wait_ssh()
            yield RunningMachine(machine)


@dataclass(frozen=True, slots=True)
class RunningMachine:
    """A running VM, controlled over SSH."""

    machine: VirtualMachine

    @property
    def console(self) -> Serial:
        """The VM's serial console."""
        return self.machine.console

    def shell(self) -> int:
        """Run an interactive root shell on the user's terminal and return its exit status."""
        machine = self.machine
        login = machine.login().arguments(("sudo", "-i"), terminal=True)
        argv = machine.programs.argv("ssh", *login)
        env = {**machine.programs.env, "TERM": os.environ.get("TERM", "dumb")}
        return run(argv, env=env, output=Output.TERMINAL, check=False).returncode

    def reboot(self) -> None:
        """Reboot the VM and wait for its login prompt and its SSH server."""
        since = self.console.mark()
        self.machine.ssh("sudo systemctl reboot", check=False)
        wait_login(self.machine, since)
        self.machine.wait_ssh()

    def run(
        self,
        command: str,
        *,
        stdin: bytes = b"",
        check: bool = True,
        timeout: float | None = None,
    ) -> Completed:
        """Run a shell command as root."""
        remote_command = f"sudo sh -c {shlex.quote(command)}"
        return self.machine.ssh(remote_command, stdin=stdin, check=check, timeout=timeout)
