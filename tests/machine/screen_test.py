"""A machine with a display and no serial port, the default of many hypervisors.

The tests share one machine and run in order. The last test performs a factory reset.
"""

from collections.abc import Iterator

import pytest

from tests.plugins.machines import Boot, root, wait_for_boot
from tools.vm import VirtualMachine

NO_SERIAL_PORT = ("-global", "isa-serial.iobase=0x3e8")
"""QEMU options that move the serial ports, so that the kernel finds none at ttyS0's I/O address."""
RESET_TIMEOUT_S = 240.0


@pytest.fixture(scope="module")
def machine(boot: Boot) -> Iterator[VirtualMachine]:
    with boot("screen", direct=True, display=True, extra=NO_SERIAL_PORT) as machine:
        machine.wait_ssh()
        yield machine


def test_the_screen_is_the_console(machine: VirtualMachine) -> None:
    assert wait_for_boot(machine) == "running"
    assert root(machine, "cat /sys/class/tty/ttyS0/type") == "0"
    assert root(machine, "cat /sys/class/tty/console/active") == "tty0"
    assert root(machine, "sh -c 'echo hello >/dev/console && echo written'") == "written"


def test_only_getty_prompts_on_the_screen(machine: VirtualMachine) -> None:
    units = "getty@tty1.service strake-console.service"
    states = machine.ssh(f"systemctl is-active {units}", check=False).text.split()
    assert states == ["active", "inactive"]
    assert "login:" in root(machine, "cat /dev/vcs1")


def test_factory_reset_erases_data_and_identity(machine: VirtualMachine) -> None:
    root(machine, "sh -c 'echo secret | tee /etc/old /var/old /home/core/old'")
    identity = "cat /etc/machine-id /etc/ssh/ssh_host_ed25519_key.pub"
    before = root(machine, identity).splitlines()
    machine.ssh("sudo strakectl reset --yes", check=False)
    machine.monitor.wait_event("RESET", RESET_TIMEOUT_S)
    machine.wait_ssh()
    assert wait_for_boot(machine) == "running"
    after = root(machine, identity).splitlines()
    assert not set(before) & set(after)
    assert root(machine, "find /etc/old /var/old /home/core/old /state/start-over || true") == ""
    assert "factory reset: all data" in root(machine, "dmesg")
