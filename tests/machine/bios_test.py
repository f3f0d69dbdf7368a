"""GRUB's choice among the UKIs, under SeaBIOS. The UKIs have no kernel, so it only names them."""

import re

import pytest

from tests.harness.disks import LINUX, RawDisk
from tests.plugins.machines import LOGIN_TIMEOUT_S, Boot
from tools.image.boot import bios
from tools.vm import VirtualMachine

FAILED = r"(\S+\.efi) cannot be started"
MAP = bios.environment_block({"kernel": "0+8", "arguments": "quiet", "table": "a b"})
UKI = bytes(bios.MAP_OFFSET) + MAP


def choices(machine: VirtualMachine, count: int) -> list[str]:
    found = []
    for _ in range(count):
        mark = machine.console.mark()
        if found:
            machine.monitor.reset()
        machine.console.wait_for(FAILED, LOGIN_TIMEOUT_S, mark if found else 0)
        found.append(re.findall(r"os_[\d.+-]+efi", machine.console.text)[-1])
    return found


@pytest.mark.parametrize(
    ("entries", "expected"),
    [
        # An update: three tries, and then the release before it.
        (["os_9.0.0.efi", "os_10.0.0+3.efi"], ["os_10.0.0+3.efi"] * 3 + ["os_9.0.0.efi"] * 2),
        # A rollback: when its tries are used up too, the newest release boots.
        (["os_9.2.9+1-2.efi", "os_9.2.10+0.efi"], ["os_9.2.9+1-2.efi", "os_9.2.10+0.efi"]),
    ],
)
def test_the_order_is_that_of_systemd_boot(boot: Boot, scratch: RawDisk, entries, expected) -> None:
    scratch.mtools("mdel", f"{LINUX}/*.efi")
    for name in entries:
        scratch.mtools("mcopy", "-", f"{LINUX}/{name}", stdin=UKI)
    scratch.mtools("mcopy", "-", f"{LINUX}/os_99.0.0.efi", stdin=bytes(len(UKI)))  # only for UEFI
    with boot("grub", disk=scratch, bios=True, memory=128) as machine:
        assert choices(machine, len(expected)) == expected
