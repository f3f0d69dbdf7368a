"""A machine of the metal flavor boots, is healthy, and runs a confined container.

It has Debian's kernel, so this test compiles none. `start_test` covers the lean flavor.
"""

import json
import os

import pytest

from tests.harness.scenario.shell import denials, expect_output
from tests.plugins import healthy
from tests.plugins.machines import CPUS, log_in, root, wait_for_boot
from tests.plugins.outputs import built
from tools.vm import Image, Options, launched

tiny = healthy.tiny


@pytest.fixture(scope="module")
def machine(programs, base, consoles):
    image = Image.load(built("os/image:metal", "image.json", "STRAKE_METAL_DIR"))
    accel = os.environ.get("STRAKE_ACCEL", "auto")
    options = Options(name="start-metal", memory=1024, cpus=CPUS, accel=accel)
    with launched(image, options, programs, base=base) as started:
        consoles.append((options.name, started.console))
        log_in(started)
        yield started


def test_boots_without_failed_units(machine):
    assert wait_for_boot(machine) == "running"
    assert json.loads(root(machine, "strakectl status --json"))["flavor"] == "metal"


def test_release_is_marked_good_after_health_checks(machine):
    assert root(machine, "systemctl is-active boot-complete.target") == "active"
    assert "+" not in root(machine, "ls /boot/EFI/Linux")


def test_the_root_is_verified_and_read_only(machine):
    assert root(machine, "findmnt -no FSTYPE /") == "erofs"
    assert " verity V" in root(machine, "dmsetup status")
    assert b"Read-only file system" in machine.ssh("sudo touch /usr/x", check=False).stderr


def test_a_confined_container_has_a_network(machine, tiny):
    output = root(machine, f"podman run --rm {tiny} cat /proc/net/route /proc/self/attr/current")
    assert "eth0" in output
    assert ":container_t:" in output
    assert root(machine, "cat /sys/fs/selinux/enforce") == "1"
    assert denials(machine) == []


def test_no_module_gets_an_unknown_parameter(machine):
    assert "unknown parameter" not in root(machine, "dmesg")


def test_an_esp_that_was_in_use_at_a_power_cut_is_repaired(machine):
    script = """
    cd /var/tmp
    mkfs.vfat -F 32 -C used 40000 >/dev/null 2>&1
    mount -o loop used /mnt
    mkdir -p /mnt/EFI/Linux && echo whole >/mnt/EFI/Linux/a.efi && : >/mnt/EFI/Linux/b.efi
    sync && cp used cut && umount /mnt
    od -An -tu1 -j65 -N1 cut
    /usr/lib/strake/check-esp cut
    od -An -tu1 -j65 -N1 cut
    mount -o loop cut /mnt && ls /mnt/EFI/Linux && umount /mnt
    """
    expect_output(machine, script, "1 0 a.efi")


def test_power_button_shuts_down(machine):
    assert machine.shutdown()
