"""Attach the user's terminal to a machine's serial console."""

import os
import select
import termios
import tty
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from tools.vm.errors import VmEnded
from tools.vm.machine import VirtualMachine

DETACH_KEY = b"\x1d"
"""Ctrl-] detaches, as in telnet. All other keys go to the guest."""


class Screen:
    """A context manager that writes console output to a file descriptor, by default stdout."""

    def __init__(self, output: int = 1) -> None:
        self._output = output
        self._error: OSError | None = None
        self._error_fd = os.eventfd(0, os.EFD_CLOEXEC)

    def __enter__(self) -> Screen:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._error_fd)

    def fileno(self) -> int:
        """Return a descriptor that becomes readable after a write has failed."""
        return self._error_fd

    def show(self, data: bytes) -> None:
        """Write console output. Pass this as a machine's `tap`; the reader thread calls it.

        A write error is stored for `check` instead of being raised. The reader thread must keep
        draining the console, or the guest would block.
        """
        rest = memoryview(data)
        try:
            while rest and self._error is None:
                rest = rest[os.write(self._output, rest) :]
        except OSError as error:
            self._error = error
            os.eventfd_write(self._error_fd, 1)

    def check(self) -> None:
        """Raise the OSError of a failed write, if there was one."""
        if self._error is not None:
            raise self._error


def attach(machine: VirtualMachine, screen: Screen, keyboard: int = 0) -> bool:
    """Forward keyboard input to the console until Ctrl-] is pressed or the machine stops.

    Returns:
        Whether the machine has stopped.

    Raises:
        OSError: the console output can no longer be written.
    """
    pidfd = os.pidfd_open(machine.pid)
    try:
        with _raw(keyboard):
            return _relay(machine, screen, keyboard, pidfd)
    finally:
        os.close(pidfd)


def split_detach(data: bytes) -> tuple[bytes, bool]:
    """Return the input before the detach key, and whether that key was pressed."""
    typed, found, _ = data.partition(DETACH_KEY)
    return typed, bool(found)


def _relay(machine: VirtualMachine, screen: Screen, source: int, pidfd: int) -> bool:
    watched = [source, pidfd, screen.fileno()]
    while True:
        ready, _, _ = select.select(watched, [], [])
        screen.check()
        if pidfd in ready:
            return True
        data = os.read(source, 4096)
        if not data:
            watched.remove(source)  # end of input; the machine keeps running
            continue
        typed, detach = split_detach(data)
        try:
            machine.console.write(typed)
        except VmEnded:
            return True
        if detach:
            return False


@contextmanager
def _raw(terminal: int) -> Iterator[None]:
    """Put a terminal into raw mode for the block, so that even Ctrl-C reaches the guest."""
    if not os.isatty(terminal):
        yield
        return
    before = termios.tcgetattr(terminal)
    try:
        tty.setraw(terminal)
        yield
    finally:
        # The terminal may have been closed in the meantime.
        with suppress(termios.error):
            termios.tcsetattr(terminal, termios.TCSADRAIN, before)
