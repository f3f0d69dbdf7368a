"""Operates MokManager, the shim's key manager, on a machine's serial console."""

import time

from tests.harness.scenario import wait_until
from tools.vm import VirtualMachine
from tools.vm.prompt import IDLE_TIMEOUT_S

_DOWN = "\x1b[B"
_ENTER = "\r"
_SECOND = (_DOWN, _ENTER)
_BEGIN = (("Press any key to perform", (" ",)), ("Enroll hash from disk", _SECOND))
_CONFIRM = (("View key", _SECOND), ("Enroll the key", _SECOND))
_REBOOT = (("Reboot", (_ENTER,)), ("BdsDxe: loading", ()))
_KEY_PAUSE_S = 0.5
"""The firmware drops what is typed while it draws a screen."""


def enroll_from_iso(machine: VirtualMachine) -> None:
    """Enroll the certificate on the ISO, after the shim has refused the boot loader."""
    _answer(
        machine,
        0,
        ("Security Violation", (_ENTER,)),
        *_BEGIN,
        ("Select Key", (_ENTER,)),
        ("secure-boot.cer", (_DOWN, _DOWN, _ENTER)),  # after EFI/ and loader/
        *_CONFIRM,
        *_REBOOT,
    )


def confirm_request(machine: VirtualMachine, password: str) -> None:
    """Reboot, and confirm what `strakectl secure-boot enroll` has requested."""
    start = len(machine.console.text)
    machine.ssh("sudo systemctl reboot", check=False)
    _answer(machine, start, *_BEGIN, *_CONFIRM, ("Password", (password, _ENTER)), *_REBOOT)


def _answer(machine: VirtualMachine, start: int, *screens: tuple[str, tuple[str, ...]]) -> None:
    """Type the keys of each screen once it shows its text. The screens have no line breaks."""
    console = machine.console
    timeout = machine.spec.accel.scale_timeout(IDLE_TIMEOUT_S)

    def position(text: str, since: int) -> int:
        event = f"the console shows “{text}”"
        wait_until(lambda: text in console.text[since:], event, timeout, interval=0.5)
        return console.text.index(text, since) + len(text)

    for text, keys in screens:
        start = position(text, start)
        for key in keys:
            time.sleep(_KEY_PAUSE_S)
            console.write(key.encode())
