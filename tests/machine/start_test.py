"""Tests of the first boot of a healthy machine.

The tests share the machine and run in order. Fixtures provide any state that later tests depend on.
"""

import pytest

from tests.harness.scenario.shell import denials
from tests.plugins import healthy
from tests.plugins.healthy import EXTRA_MIB, HOST_KEY
from tests.plugins.machines import LOGIN_TIMEOUT_S, root, wait_for_boot
from tools.vm import VirtualMachine
from tools.vm.first_boot import first_boot_variables
from tools.vm.spec import Uefi
from tools.vm.uefivars import variables

machine, tiny = healthy.machine, healthy.tiny


def permitted(machine: VirtualMachine, setting: str, statement: str) -> bool:
    """Return whether a Python statement succeeds in a transient unit with the given setting."""
    unit = f"systemd-run --quiet --pipe --wait --collect -p {setting}"
    result = machine.ssh(f'sudo {unit} python3 -c "from socket import *; {statement}"', check=False)
    assert result.returncode == 0 or b"PermissionError" in result.stderr
    return result.returncode == 0


def test_boots_without_failed_units(machine: VirtualMachine) -> None:
    assert wait_for_boot(machine) == "running"
    assert root(machine, "systemctl --failed --plain --no-legend") == ""


def test_firmware_leaves_uefi_variables_unchanged(machine: VirtualMachine) -> None:
    boot = machine.spec.boot
    assert isinstance(boot, Uefi)
    left = variables(boot.variables.read_bytes())
    assert {v.name: v for v in first_boot_variables()}.items() <= {v.name: v for v in left}.items()


def test_core_logs_in_by_key_and_can_sudo(machine: VirtualMachine) -> None:
    assert machine.ssh("id -un").text.strip() == "core"
    assert root(machine, "id -u") == "0"


def test_root_and_password_logins_are_rejected(machine: VirtualMachine) -> None:
    assert machine.ssh("true", user="root", check=False).returncode == 255
    assert root(machine, "sshd -T | grep ^passwordauthentication") == "passwordauthentication no"


@pytest.mark.parametrize("path", ["/x", "/usr/x", "/usr/bin/x", "/usr/lib/strake/x"])
def test_the_system_cannot_be_written(machine: VirtualMachine, path: str) -> None:
    result = machine.ssh(f"sudo touch {path}", check=False)
    assert result.returncode != 0
    assert b"Read-only file system" in result.stderr


def test_the_root_stays_read_only(machine: VirtualMachine) -> None:
    machine.ssh("sudo mount -o remount,rw /", check=False)
    assert machine.ssh("sudo touch /usr/x", check=False).returncode != 0
    assert root(machine, "blockdev --getro /dev/dm-0") == "1"
    assert root(machine, "findmnt -no FSTYPE /") == "erofs"


def test_state_directories_are_writable(machine: VirtualMachine) -> None:
    for path in ("/etc/x", "/var/x", "/home/core/x", "/usr/local/x"):
        root(machine, f"touch {path}")
        root(machine, f"rm {path}")


def test_a_unit_can_restrict_the_ports_that_it_binds(machine: VirtualMachine) -> None:
    setting = "SocketBindDeny=any -p SocketBindAllow=8000"
    assert permitted(machine, setting, "create_server(('', 8000))")
    assert not permitted(machine, setting, "create_server(('', 8001))")


def test_a_unit_can_restrict_its_network_interfaces(machine: VirtualMachine) -> None:
    send = "socket(type=SOCK_DGRAM).sendto(b'x', ('127.0.0.1', 9))"
    assert permitted(machine, "RestrictNetworkInterfaces=lo", send)
    assert not permitted(machine, "RestrictNetworkInterfaces=~lo", send)


def test_an_overlay_device_keeps_its_mac_address(machine: VirtualMachine) -> None:
    root(machine, "ip link add vxlan.test type vxlan id 9 dstport 4790")
    root(machine, "udevadm wait --timeout=120 /sys/class/net/vxlan.test")
    # The type is 1 for the kernel's random address, and 3 once a program has set another.
    assert root(machine, "cat /sys/class/net/vxlan.test/addr_assign_type") == "1"
    root(machine, "ip link delete vxlan.test")


def test_drivers_for_volumes_and_usb_are_built_in(machine: VirtualMachine) -> None:
    assert {"exfat", "nfs", "nfs4", "xfs"} <= set(root(machine, "cat /proc/filesystems").split())
    assert {"usb-storage", "usbhid"} <= set(root(machine, "ls /sys/bus/usb/drivers").split())
    root(machine, "modprobe -a nfsv4 sctp xfs usb_storage ip_set_hash_netport")


def test_console_shows_the_ip_address(machine: VirtualMachine) -> None:
    machine.console.wait_for(r"^Address: 10\.0\.2\.15$", LOGIN_TIMEOUT_S)
    assert "on strake, ttyS0" in machine.console.text


def test_console_login_gets_a_logind_session(machine: VirtualMachine) -> None:
    """Without a logind session there is no XDG_RUNTIME_DIR, and rootless limits do not work."""
    machine.ssh("echo core:secret | sudo chpasswd")
    mark = machine.console.mark()
    machine.console.write(b"core\n")
    machine.console.wait_for("Password:", LOGIN_TIMEOUT_S, since=mark)
    machine.console.write(b"secret\n")
    machine.console.wait_for(r"core@\S+\$", LOGIN_TIMEOUT_S, since=mark)
    machine.console.write(b"echo runtime=$XDG_RUNTIME_DIR=$(tty); exit\n")
    machine.console.wait_for("runtime=/run/user/1000=/dev/ttyS0", LOGIN_TIMEOUT_S, since=mark)
    root(machine, "usermod --password '!*' core")


def test_state_fills_the_disk(machine: VirtualMachine) -> None:
    assert root(machine, "systemctl is-active strake-grow.service") == "active"
    size = int(root(machine, "df -BM --output=size /state").split()[-1].rstrip("M"))
    assert size > EXTRA_MIB


def test_release_is_marked_good_after_health_checks(machine: VirtualMachine) -> None:
    assert root(machine, "systemctl is-active boot-complete.target") == "active"
    assert "+" not in root(machine, "ls /boot/EFI/Linux")


def test_a_full_esp_is_a_problem_also_after_it_is_unmounted(machine: VirtualMachine) -> None:
    fill = "fallocate -l $(($(stat -f -c '%a * %S' /boot) - 1048576)) /boot/filler"
    unmount = "rm -f /run/strake/esp-header; systemctl stop boot.mount"
    wait = "until [ -s /run/strake/esp-header ]; do sleep 0.2; done"
    try:
        machine.ssh("sudo sh -e", stdin=f"{fill}; {unmount}; {wait}".encode())
        assert "/boot is full" in machine.ssh("strakectl health", check=False).text
    finally:
        root(machine, "rm -f /boot/filler")


def test_a_container_has_a_network(machine: VirtualMachine, tiny: str) -> None:
    routes = root(machine, f"podman run --rm {tiny} cat /proc/net/route")
    assert "eth0" in routes


def test_selinux_is_enforcing_and_stays_so(machine: VirtualMachine) -> None:
    script = "cd /sys/fs/selinux; echo 0 >enforce; cat enforce; ! touch /etc/selinux/config"
    assert root(machine, f"sh -c '{script}'") == "1"


def test_the_memory_limit_is_set(machine: VirtualMachine, tiny: str) -> None:
    command = f"podman run --rm --memory 32m {tiny} cat /sys/fs/cgroup/memory.max"
    assert root(machine, command) == str(32 << 20)


def test_container_over_its_memory_limit_is_oom_killed(machine: VirtualMachine, tiny: str) -> None:
    hog = f"sudo podman run --name hog --memory 32m --memory-swap 32m {tiny}"
    # conmon reads the OOM kill from the container's cgroup, which is removed when the last process
    # exits. The sleep keeps the cgroup alive.
    script = "head -c 200m /dev/zero | tail; killed=$?; sleep 2; exit $killed"
    result = machine.ssh(f"{hog} sh -c '{script}'", check=False)
    assert result.returncode == 137
    assert root(machine, "podman inspect --format '{{.State.OOMKilled}}' hog") == "true"
    root(machine, "podman rm hog")
    assert wait_for_boot(machine) == "running"


def test_the_docker_command(machine: VirtualMachine, tiny: str) -> None:
    command = f"docker run --rm --network none {tiny} sh -c 'echo hello from $0; cat /proc/1/comm'"
    assert root(machine, command).splitlines() == ["hello from sh", "sh"]
    assert tiny in root(machine, "docker images")


def test_the_docker_socket(machine: VirtualMachine, tiny: str) -> None:
    curl = "curl --silent --show-error --unix-socket /run/docker.sock http://docker"
    assert root(machine, f"{curl}/_ping") == "OK"
    assert tiny in root(machine, f"{curl}/v1.41/images/json")


def test_selinux_has_denied_nothing_so_far(machine: VirtualMachine) -> None:
    assert denials(machine) == []


def test_a_container_writes_data_but_not_the_system(machine: VirtualMachine, tiny: str) -> None:
    script = (
        f"echo x >>/host/etc/passwd; cat /host{HOST_KEY[:-4]}; echo written >/host/var/srv/file"
    )
    run = f"podman run --rm --network none --cap-add all -v /:/host {tiny}"
    assert root(machine, f"{run} sh -c '{script}'") == ""
    assert root(machine, "cat /var/srv/file") == "written"
    assert len(denials(machine)) == 2
    explained = root(machine, "strakectl denials")
    assert "(etc_t)" in explained and "which holds the host keys" in " ".join(explained.split())


def test_power_button_shuts_down(machine: VirtualMachine) -> None:
    assert machine.shutdown()
