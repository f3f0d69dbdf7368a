"""The machine boots after a factory reset, and with an unusable STATE partition."""

from tests.harness.disks import RawDisk
from tests.plugins.machines import Boot, log_in, root, wait_for_boot

MIB = 1 << 20


def test_flag_file_on_the_esp_triggers_factory_reset(boot: Boot, scratch: RawDisk) -> None:
    """The erased STATE partition is formatted again, like any blank partition."""
    scratch.mtools("mcopy", "-", "::/start-over")
    with boot("wiped", scratch, direct=True) as machine:
        log_in(machine)
        assert wait_for_boot(machine) == "running"
        assert "factory reset: all data" in machine.console.text
        assert "start-over" not in root(machine, "ls /boot /state")
        assert root(machine, "findmnt -no FSTYPE /state") == "ext4"
        assert root(machine, "findmnt -no FSTYPE /etc") == "overlay"


def test_unusable_state_falls_back_to_tmpfs(boot: Boot, scratch: RawDisk) -> None:
    """A STATE partition that holds foreign data is not formatted. The machine runs on tmpfs."""
    scratch.wipe("STATE")
    scratch.write("STATE", b"LUKS\xba\xbe\x00\x02" + b"\xa5" * MIB)
    with boot("foreign", scratch, direct=True) as machine:
        log_in(machine)
        wait_for_boot(machine)
        assert root(machine, "findmnt -no FSTYPE /state") == "tmpfs"
        assert "ALL CHANGES WILL BE LOST ON REBOOT" in machine.console.text
        root(machine, "touch /var/x /etc/x")
