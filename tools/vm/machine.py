"""Run and control one QEMU process.

    with claim(base, "strake") as directory, VirtualMachine(spec, programs, directory) as machine:
        machine.console.wait_for("login:", 120)
        machine.ssh("uptime")
        machine.shutdown()

QEMU runs as a direct child and is stopped when the block exits. The kernel also kills it when the
thread that started it exits (PR_SET_PDEATHSIG), so start machines from the main thread.
"""

import os
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from services.lib.proc import FIXED_ENV, Completed, run
from tools.vm import evidence, ssh
from tools.vm.errors import ToolFailed, VmEnded, VmError, VmTimeout
from tools.vm.programs import Programs
from tools.vm.qmp import Qmp
from tools.vm.serial import Serial
from tools.vm.spec import SSH_PORT, QemuFds, VmSpec, qemu_argv

_COMMAND_TIMEOUT_S = 60.0
_SHUTDOWN_S = 30.0
_QUIT_S = 5.0

# Runs in the child before QEMU. It sets PR_SET_PDEATHSIG to SIGKILL, then checks that the parent
# had not already exited.
_TRAMPOLINE = """
import ctypes, os, sys
ctypes.CDLL(None).prctl(1, 9)
os.getppid() == int(sys.argv[1]) or sys.exit(1)
os.execv(sys.argv[2], sys.argv[2:])
"""
_FORWARD = re.compile(r"TCP\[HOST_FORWARD\]\s+\d+\s+\S+\s+(\d+)\s+\S+\s+(\d+)")
"""Finds the two ports in a line like `TCP[HOST_FORWARD] 12 127.0.0.1 40022 10.0.2.15 22`."""


def dying_with_parent(argv: Sequence[str]) -> list[str]:
    """Wrap a command line, so that the kernel kills the process when the calling thread exits."""
    return [sys.executable, "-ISc", _TRAMPOLINE, str(os.getpid()), *argv]


class VirtualMachine:
    """A running virtual machine. Times are measured from the start of the QEMU process.

    Args:
        directory: the directory for the console log and QEMU's log.
        key: the private SSH key that the guest is configured to accept.
        tap: called with raw console output, from another thread.
        argv: builds the command line. Tests use it to run a fake QEMU.
    """

    def __init__(
        self,
        spec: VmSpec,
        programs: Programs,
        directory: Path,
        *,
        key: Path | None = None,
        tap: Callable[[bytes], None] | None = None,
        argv: Callable[[QemuFds], tuple[str, ...]] | None = None,
    ) -> None:
        self.spec = spec
        self.programs = programs
        self.directory = directory
        self.log = directory / "console.log"
        self.key = key
        self.qemu_version = ""
        self._tap = tap
        self._argv = argv or self._qemu
        self._stack = ExitStack()
        self._forwards: dict[int, int] = {}
        self._ssh_master: ssh.ControlMaster | None = None

    def __enter__(self) -> VirtualMachine:
        with ExitStack() as stack:
            self._start(stack)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def pid(self) -> int:
        """The PID of QEMU."""
        return self._process.pid

    @property
    def alive(self) -> bool:
        """Whether QEMU is still running."""
        return self._process.poll() is None

    def exit_reason(self) -> str:
        """Describe why QEMU exited: the guest powered off, or QEMU failed or was killed."""
        if not self._wait(_QUIT_S):
            return "QEMU closed the console but is still running"
        status = self._process.returncode
        if status == 0:
            return "the guest powered off"
        how = f"on {signal.Signals(-status).name}" if status < 0 else f"with status {status}"
        last_line = self._last_log_line()
        return f"QEMU exited {how}" + (f" after printing “{last_line}”" if last_line else "")

    def now(self) -> float:
        """Return the seconds since power-on."""
        return time.monotonic() - self._power_on

    def port(self, guest: int = SSH_PORT) -> int:
        """Return the host loopback port that is forwarded to a guest port.

        Raises:
            VmError: the guest port is not forwarded.
        """
        if guest not in self._forwards:
            raise VmError(f"port {guest} of machine {self.spec.name} is not forwarded")
        return self._forwards[guest]

    def login(self, user: str = ssh.USER) -> ssh.Login:
        """Return the SSH connection settings for a user.

        Raises:
            VmError: the machine has no SSH key or no forwarded SSH port.
        """
        if self.key is None:
            raise VmError(f"machine {self.spec.name} was started without an ssh key")
        return ssh.Login(self.port(), self.key, user)

    def wait_ssh(self, timeout: float | None = None) -> float:
        """Wait for the guest's SSH server and return the seconds since power-on.

        Call this after each reboot. It also discards the SSH connection that commands share.

        Raises:
            VmTimeout: the server did not respond in time.
        """
        self._close_ssh()
        if timeout is None:
            timeout = self.spec.accel.scale_timeout(_COMMAND_TIMEOUT_S)
        if not ssh.wait_for_banner(self.port(), timeout):
            raise VmTimeout(
                f"the ssh server of machine {self.spec.name} did not answer in {timeout:g} s",
                self.console.tail,
            )
        return self.now()

    def ssh(
        self,
        command: str,
        *,
        timeout: float | None = None,
        check: bool = True,
        stdin: bytes = b"",
        user: str = ssh.USER,
    ) -> Completed:
        """Run a shell command in the guest.

        Raises:
            ProgramFailed: `check` is set and the command failed.
            ProgramTimeout: it ran longer than `timeout` seconds; by default a minute, or more
                under emulation.
        """
        if timeout is None:
            timeout = self.spec.accel.scale_timeout(_COMMAND_TIMEOUT_S)
        login = self.login(user)
        if user == ssh.USER and self._ssh_master is None:
            self._ssh_master = ssh.ControlMaster(login, self.programs)
        shared = self._ssh_master.options() if self._ssh_master and user == ssh.USER else ()
        argv = self.programs.argv("ssh", *shared, *login.arguments((command,)))
        return run(argv, env=self.programs.env, stdin=stdin, timeout=timeout, check=check)

    def shutdown(self, grace: float | None = None) -> bool:
        """Press the ACPI power button and wait. Kill the machine if it does not power off.

        Returns:
            Whether the guest powered off within `grace` seconds.
        """
        if grace is None:
            grace = self.spec.accel.scale_timeout(_SHUTDOWN_S)
        with suppress(VmError):
            self.monitor.powerdown()
        clean = self._wait(grace)
        self.kill()
        return clean

    def kill(self) -> None:
        """Stop the machine immediately, like a power cut. This is idempotent."""
        self._stack.close()
        self._close_ssh()

    def wait(self, timeout: float) -> None:
        """Wait until the guest has powered off.

        Raises:
            VmTimeout: it is still running after `timeout` seconds.
        """
        if not self._wait(timeout):
            raise VmTimeout(f"machine {self.spec.name} is still running after {timeout:g} s")

    def _close_ssh(self) -> None:
        """Close the shared SSH connection, which is stale if the machine has rebooted."""
        if self._ssh_master is not None:
            self._ssh_master.close()
            self._ssh_master = None

    def _start(self, stack: ExitStack) -> None:
        console_socket, qemu_console = socket.socketpair()
        monitor_socket, qemu_monitor = socket.socketpair()
        probe_socket, qemu_probe = socket.socketpair()
        theirs = (qemu_console, qemu_monitor, qemu_probe)
        for end in theirs:
            stack.callback(end.close)
        fds = QemuFds(*(end.fileno() for end in theirs))
        self._qemu_log = self.directory / "qemu.log"
        self._power_on = time.monotonic()
        with self._qemu_log.open("wb") as messages:
            self._process = subprocess.Popen(
                dying_with_parent(self._argv(fds)),
                env={**FIXED_ENV, **self.programs.env},
                stdin=subprocess.DEVNULL,
                stdout=messages,
                stderr=subprocess.STDOUT,
                pass_fds=[*(end.fileno() for end in theirs), *(nic.fd for nic in self.spec.nics)],
                process_group=0,
            )
        for end in theirs:
            end.close()
        self.log.unlink(missing_ok=True)
        copy = evidence.new_console(self.spec.name)
        self.console = Serial(console_socket, self._power_on, self.log, self._tap, copy)
        stack.callback(self.console.close)
        self.probe = Serial(probe_socket, self._power_on)
        stack.callback(self.probe.close)
        self.monitor = Qmp(monitor_socket)
        stack.callback(self.monitor.close)
        stack.callback(self._kill)
        self._handshake()

    def _handshake(self) -> None:
        try:
            self.qemu_version = self.monitor.handshake()
            if self.spec.network and self.spec.forwards:
                self._forwards = parse_forwards(self.monitor.hmp("info usernet"))
        except VmEnded as error:
            self._wait(_QUIT_S)
            reason = self._last_log_line() or "no output"
            raise ToolFailed(f"QEMU did not start: {reason}", f"see {self._qemu_log}") from error

    def _last_log_line(self) -> str:
        lines = self._qemu_log.read_text(encoding="utf-8", errors="replace").splitlines()
        return next((line for line in reversed(lines) if line.strip()), "")

    def _qemu(self, fds: QemuFds) -> tuple[str, ...]:
        args = qemu_argv(self.spec, fds, self.programs.data_dirs)
        return self.programs.argv(f"qemu-system-{self.spec.architecture.kernel}", *args)

    def _wait(self, timeout: float) -> bool:
        try:
            self._process.wait(timeout)
        except subprocess.TimeoutExpired:
            return False
        return True

    def _kill(self) -> None:
        """Send SIGTERM so that QEMU can flush its disks, then SIGKILL if it does not exit."""
        for signum in (signal.SIGTERM, signal.SIGKILL):
            if not self.alive:
                break
            self._process.send_signal(signum)
            self._wait(_QUIT_S)


def parse_forwards(text: str) -> dict[int, int]:
    """Parse the output of `info usernet` into a mapping from guest port to host port."""
    return {int(guest): int(host) for host, guest in _FORWARD.findall(text)}
