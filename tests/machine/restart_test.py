"""What a machine keeps across a reboot and a watchdog reset.

The tests share the machine and run in order. Fixtures provide any state that later tests depend on.
"""

from contextlib import suppress

import pytest

from services.lib.proc import ProgramTimeout
from tests.harness.scenario.shell import denials
from tests.plugins import healthy
from tests.plugins.healthy import HOST_KEY
from tests.plugins.machines import LOGIN_TIMEOUT_S, log_in, root, wait_for_boot
from tools.vm import VirtualMachine

machine, tiny = healthy.machine, healthy.tiny

BOOT_ID = "/proc/sys/kernel/random/boot_id"

WAIT_FOR_FLUSH = """
cd /var/lib/containers/storage
changed=overlay-containers/containers.json
until stat --format='%i %y' $changed | grep -qsxFf - /run/strake/flushed-containers; do
    sleep 0.2
done
"""
"""Script that waits until podman's latest change has been flushed to disk."""

HANG = """
busctl set-property org.freedesktop.systemd1 /org/freedesktop/systemd1 \\
    org.freedesktop.systemd1.Manager RuntimeWatchdogUSec t 5000000
kill -SEGV 1
"""
"""Script that crashes systemd, which then freezes and stops pinging the watchdog.

The script first lowers the watchdog timeout from three minutes to five seconds.
"""

ADD_EXTENSION = """
mkdir -p /var/lib/extensions/own/usr/lib && cd /var/lib/extensions/own/usr/lib
mkdir -p extension-release.d sysctl.d udev/rules.d
echo ID=_any >extension-release.d/extension-release.own
echo vm.swappiness=17 >sysctl.d/90-own.conf
echo 'KERNEL=="null", SYMLINK+="own"' >udev/rules.d/90-own.rules
systemctl restart systemd-sysext
systemctl start strake-extensions-apply
"""
"""Script that adds an extension with files that are read before extensions are merged."""
EXTENSION_EFFECTS = "sh -c 'sysctl -n vm.swappiness; readlink /dev/own'"


@pytest.fixture(scope="module")
def extension(machine: VirtualMachine) -> str:
    """Add an extension, and return its effects."""
    assert wait_for_boot(machine) == "running"
    machine.ssh("sudo sh -e", stdin=ADD_EXTENSION.encode())
    return root(machine, EXTENSION_EFFECTS)


def test_an_extension_applies_its_settings(extension: str) -> None:
    assert extension.split() == ["17", "null"]


@pytest.fixture(scope="module")
def before(machine: VirtualMachine, extension: str) -> dict[str, str]:
    """Reboot the machine, and return its boot ID and host key from before the reboot."""
    root(machine, "sh -c 'echo kept >/etc/kept && echo kept >/var/kept'")
    facts = {path: root(machine, f"cat {path}") for path in (BOOT_ID, HOST_KEY)}
    mark = machine.console.mark()
    machine.ssh("sudo systemctl reboot", check=False)
    log_in(machine, since=mark)
    return facts


def test_state_persists_across_reboot(machine: VirtualMachine, before: dict[str, str]) -> None:
    assert wait_for_boot(machine) == "running"
    assert root(machine, f"cat {BOOT_ID}") != before[BOOT_ID]
    assert root(machine, f"cat {HOST_KEY}") == before[HOST_KEY]
    assert root(machine, "cat /etc/kept /var/kept").split() == ["kept", "kept"]


def test_an_extension_applies_its_settings_at_boot(
    machine: VirtualMachine, before: dict[str, str]
) -> None:
    assert root(machine, EXTENSION_EFFECTS).split() == ["17", "null"]
    root(machine, "sh -ec 'rm -r /var/lib/extensions/own; systemd-sysext refresh'")


@pytest.fixture(scope="module")
def digest(machine: VirtualMachine, tiny: str) -> list[str]:
    """Store an image and a container, then hang the machine until the watchdog resets it.

    Unflushed data is lost, as in a power failure. Returns the checksum of a file in the image.
    """
    machine.ssh("head -c 4194304 /dev/urandom >data")
    containerfile = f"FROM {tiny}\nCOPY data /data\n".encode()
    machine.ssh("sudo podman build -q -t big -f - .", stdin=containerfile)
    digest = machine.ssh("cksum <data").text.split()
    root(machine, "podman create --name kept big sh -c 'echo whole'")
    machine.ssh("sudo sh", stdin=WAIT_FOR_FLUSH.encode())
    assert root(machine, "systemctl show -P RuntimeWatchdogUSec") == "3min"
    mark = machine.console.mark()
    with suppress(ProgramTimeout):  # The reset may come before the session has been closed.
        machine.ssh("sudo sh -e", stdin=HANG.encode(), check=False, timeout=60)
    machine.monitor.wait_event("RESET", LOGIN_TIMEOUT_S)
    log_in(machine, since=mark)
    return digest


def test_the_watchdog_resets_a_machine_that_hangs(
    machine: VirtualMachine, digest: list[str]
) -> None:
    assert wait_for_boot(machine) == "running"


def test_podman_storage_survives_a_hard_reset(machine: VirtualMachine, digest: list[str]) -> None:
    assert root(machine, "podman start --attach kept") == "whole"
    assert root(machine, "sh -c 'cksum <$(podman image mount big)/data'").split() == digest


def test_selinux_has_denied_nothing(machine: VirtualMachine) -> None:
    assert denials(machine) == []
