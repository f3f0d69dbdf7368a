"""A physical machine that trusts the test keys, with which anybody can sign."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from services.lib.machine import virtualization
from services.lib.machine.problems import Problem
from services.lib.secureboot import esp, firmware

_ROOT = "usr/lib/strake/trust/root.json"
_HINT = "install a release that its vendor has signed with keys of their own"


def is_needed(root: Path) -> bool:
    return (root / _ROOT).exists() and virtualization.is_physical()


def collect(root: Path) -> Iterator[Problem]:
    """Name the test keys that can sign this machine's updates, or what its firmware boots."""
    # The root of trust marks each test key with the field "x-strake-test-key".
    if b'-test-key"' in (root / _ROOT).read_bytes():
        message = "anybody can sign updates for this machine, because its release trusts test keys"
        yield Problem("test-keys", message, _HINT, subject="updates")
    files = esp.running_boot_files(root)
    if files and files.test_key and firmware.Firmware(root).where(files.certificate):
        message = "anybody can sign for Secure Boot, because a test key is enrolled"
        yield Problem("test-keys", message, _HINT, subject="secure-boot")
