"""A config adds kernel arguments and partitions of the system disk, and moves /var to one."""

import json
from collections.abc import Iterator

import pytest

from tests.harness.scenario.shell import denials
from tests.plugins.machines import LOGIN_TIMEOUT_S, Boot, root, wait_for_boot
from tools.vm import VirtualMachine
from tools.vm.prompt import LOGIN

CONFIG = """variant: fcos
version: 1.5.0
kernel_arguments:
  should_exist: [sysctl.vm.swappiness=7, "console=ttyS1,57600n8"]
storage:
  disks:
    - device: /dev/disk/by-id/coreos-boot-disk
      partitions:
        - {label: root, number: 4, size_mib: 512, resize: true}
        - {label: data, number: 5, size_mib: 64}
        - {label: var, number: 6}
  filesystems:
    - device: /dev/disk/by-partlabel/var
      path: /var
      format: ext4
      wipe_filesystem: true
      mount_options: [nodev]
      with_mount_unit: true
    - {device: /dev/disk/by-partlabel/data, path: /var/data, format: ext4, with_mount_unit: true}
  files:
    - {path: /opt/one, contents: {inline: "on var"}}
    - {path: /var/data/two, contents: {inline: "on data"}}
"""


@pytest.fixture(scope="module")
def machine(boot: Boot, tmp_path_factory: pytest.TempPathFactory) -> Iterator[VirtualMachine]:
    config = tmp_path_factory.mktemp("layout") / "config.bu"
    config.write_text(CONFIG)
    extra = ("-fw_cfg", f"name=opt/org.strake/config,file={config}")
    with boot("layout", disk_size=4096, extra=extra) as it:
        it.console.wait_for("rebooting to", 2 * LOGIN_TIMEOUT_S)
        it.probe.wait_for(LOGIN, 2 * LOGIN_TIMEOUT_S)
        it.wait_ssh()
        yield it


def test_the_config_is_applied_and_no_unit_has_failed(machine: VirtualMachine) -> None:
    assert wait_for_boot(machine) == "running"
    assert json.loads(root(machine, "strakectl config status --json"))["outcome"] == "applied"
    assert denials(machine) == []


def test_the_kernel_has_the_argument(machine: VirtualMachine) -> None:
    assert root(machine, "sysctl -n vm.swappiness") == "7"


def test_the_login_is_on_the_second_serial_port(machine: VirtualMachine) -> None:
    assert root(machine, "stty -F /dev/ttyS1 speed") == "57600"
    mark = machine.probe.mark()
    machine.probe.write(b"core\n")
    machine.probe.wait_for("Password:", LOGIN_TIMEOUT_S, since=mark)


def test_the_files_are_on_their_partitions(machine: VirtualMachine) -> None:
    paths = ("/opt/one", "/home/core", "/var/data/two", "/var/lib/strake")
    labels = [root(machine, f"findmnt -no PARTLABEL -T {path}") for path in paths]
    assert labels == ["var", "var", "data", "STATE"]
    assert "nodev" in root(machine, "findmnt -no OPTIONS /var")
    assert root(machine, "stat -c %C /var") == root(machine, "stat -c %C /state/var")


def test_state_has_its_size_and_does_not_try_to_grow(machine: VirtualMachine) -> None:
    assert root(machine, "lsblk -no SIZE /dev/disk/system/STATE") == "512M"
    assert int(root(machine, "findmnt -bno SIZE /state")) > 450 << 20
    assert "grow" not in root(machine, "ls /run/strake").split()
