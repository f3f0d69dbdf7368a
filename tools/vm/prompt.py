"""Wait for the login prompt on a machine's console, which shows that it has booted."""

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING

from tools.vm.errors import VmError, VmTimeout
from tools.vm.spec import Accel

if TYPE_CHECKING:
    from tools.vm.machine import VirtualMachine
    from tools.vm.serial import Match

LOGIN = r"(?<!Last )\blogin:(?:\s|$)"
"""The login prompt. Other console messages may follow on the same line."""
PANIC = r"Kernel panic - not syncing"
EMERGENCY = r"You are in (?:emergency|rescue) mode"
UEFI_SHELL = r"^Shell>"
"""The UEFI shell prompt, which OVMF shows when it cannot boot anything."""
FATAL = (PANIC, EMERGENCY, UEFI_SHELL)
TIMER_LOST = r"Possible timer handling issue on cpu="
"""The kernel's message when a CPU's timer has stopped."""
IDLE_TIMEOUT_S = 120.0
_MAX_RETRIES = 2
_MAX_EXTENSIONS = 4
_log = logging.getLogger(__name__)


def wait_while_busy(
    machine: VirtualMachine, patterns: Sequence[str], idle_timeout: float, since: int = 0
) -> Match:
    """Like `Serial.wait_for`, but wait up to five times as long while the guest uses a disk.

    Such a guest is slow, not hung: a quiet boot prints nothing for minutes on a busy host.
    """
    for _ in range(_MAX_EXTENSIONS):
        try:
            return machine.console.wait_for(patterns, idle_timeout, since)
        except VmTimeout:
            if machine.monitor.disk_idle_seconds() >= idle_timeout:
                raise
    return machine.console.wait_for(patterns, idle_timeout, since)


def wait_login(
    machine: VirtualMachine,
    since: int = 0,
    *,
    idle_timeout: float = IDLE_TIMEOUT_S,
    pattern: str = LOGIN,
    fatal: Sequence[str] = FATAL,
) -> None:
    """Wait for the login prompt, or another pattern, after the console position `since`.

    In about 1 of 50 boots, QEMU's TCG emulation loses a CPU's timer. The kernel then hangs early,
    and reports it after 20 seconds or never. That is not the image's fault, so under TCG the
    machine is reset, up to twice, if the kernel reports this or the console and the disks are
    idle for `idle_timeout` seconds. Under KVM a hang is a real failure and is not retried.

    Args:
        fatal: patterns that abort the wait, because no prompt can follow them. Override them if the
            machine is expected to roll back from a bad release.

    Raises:
        VmError: the console showed a fatal pattern.
        VmTimeout: no prompt appeared; see `wait_while_busy`.
        VmEnded: the console closed first.
    """
    console = machine.console
    retries = _MAX_RETRIES if machine.spec.accel is Accel.TCG else 0
    while True:
        since = max(since, console.after_hang)  # Also if an earlier wait has reset the machine.
        lost = (TIMER_LOST,) if retries else ()
        try:
            found = wait_while_busy(machine, [*fatal, *lost, pattern], idle_timeout, since)
        except VmTimeout:
            if not retries:
                raise
        else:
            if found.pattern == pattern:
                return
            if found.pattern != TIMER_LOST:
                shown = f"the console showed “{found.line.text}” at {found.line.at:.1f} s"
                raise VmError(f"{shown} instead of “{pattern}”", console.tail)
        _log.warning("resetting the emulated machine, which seems to hang: %s", console.tail)
        retries -= 1
        console.after_hang = console.mark()
        machine.monitor.reset()
