"""One boot of the metal flavor, by a BIOS and with a server's devices. See `./strake try metal`."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

import pytest

from tests.harness.scenario.shell import denials, expect_output, output, retry
from tests.plugins.machines import Boot, log_in, root, wait_for_boot
from tests.plugins.outputs import built
from tests.storage import metal_server as server
from tools.vm import Image, VirtualMachine

MODULE_FILES = """\
    - {path: /etc/modules-load.d/ipvs.conf, contents: {inline: ip_vs}}
    - {path: /etc/sysctl.d/90-ipvs.conf, contents: {inline: net.ipv4.vs.expire_nodest_conn=1}}
"""
NETWORK_FILES = """\
    - path: /etc/systemd/network/10-bond0.netdev
      contents:
        inline: |
          [NetDev]
          Name=bond0
          Kind=bond
          [Bond]
          Mode=active-backup
          MIIMonitorSec=100ms
    - path: /etc/systemd/network/10-members.network
      contents: {inline: "[Match]\\nName=enp0s26 enp0s27\\n[Network]\\nBond=bond0"}
    - path: /etc/systemd/network/20-bond0.network
      contents: {inline: "[Match]\\nName=bond0\\n[Network]\\nAddress=192.0.2.10/24"}
"""
INTERFACES = ("enp0s26", "enp0s27", "enp0s28")
"""The two members of the bond, and an interface without settings."""
REBUILD_SPEED = "/proc/sys/dev/raid/speed_limit_max"
START_CONTAINERD = """
echo own >/opt/cni/bin/ptp
systemctl restart systemd-sysext
systemctl daemon-reload
systemctl start containerd kubelet
"""


def interface(name: str) -> tuple[str, ...]:
    """Return the QEMU arguments for an interface that is alone on its network."""
    slot = int(name.removeprefix("enp0s"))
    device = f"e1000,id={name},netdev=lan{slot},addr={slot:#x},romfile="
    network = f"user,id=lan{slot},restrict=on,net=10.0.{slot}.0/24"
    return "-netdev", network, "-device", device


def problems(machine: VirtualMachine, kind: str) -> list[str]:
    """Return "SEVERITY: MESSAGE" for the problems of a kind, which the metrics must have too."""
    listed = json.loads(machine.ssh("strakectl health --json", check=False).text)["problems"]
    found = [problem for problem in listed if problem["kind"] == kind]
    series = f'machine_problem{{kind="{kind}",severity="(\\w+)"'
    severities = re.findall(series, machine.ssh("strakectl metrics").text)
    assert severities == [problem["severity"] for problem in found]
    return [f"{problem['severity']}: {problem['message']}" for problem in found]


@pytest.fixture(scope="module")
def machine(boot: Boot, tmp_path_factory: pytest.TempPathFactory) -> Iterator[VirtualMachine]:
    directory = tmp_path_factory.mktemp("server")
    config = directory / "config.bu"
    config.write_text(server.CONFIG + MODULE_FILES + NETWORK_FILES)
    extra = (*server.devices(directory), "-fw_cfg", f"name=opt/org.strake/config,file={config}")
    extra += tuple(argument for name in INTERFACES for argument in interface(name))
    metal = Image.load(built("os/image:metal", "image.json", "STRAKE_METAL_DIR"))
    with boot("metal", other=metal, bios=True, nic=server.NIC, disk_size=4096, extra=extra) as it:
        log_in(it)
        wait_for_boot(it)
        yield it


def test_no_unit_has_failed(machine: VirtualMachine) -> None:
    assert root(machine, "systemctl --failed --plain --no-legend") == ""
    assert json.loads(root(machine, "strakectl status --json"))["flavor"] == "metal"


def test_the_kernel_is_locked_down_and_has_the_drivers(machine: VirtualMachine) -> None:
    server.check_kernel(machine)


def test_raid_xfs_and_btrfs_are_provisioned(machine: VirtualMachine) -> None:
    server.check_storage(machine)


def test_health_follows_a_mirror_that_loses_a_disk_and_is_rebuilt(machine: VirtualMachine) -> None:
    disk = "/dev/disk/by-partlabel/mirror-b"
    assert problems(machine, "array-degraded") == []
    output(machine, f"mdadm /dev/md/data --fail {disk}")
    (lost,) = problems(machine, "array-degraded")
    assert lost.startswith("critical: the RAID array /dev/md/data is degraded: it has 1 of 2 disks")

    speed = output(machine, f"cat {REBUILD_SPEED}; echo 1000 >{REBUILD_SPEED}")
    retry(machine, "mdadm /dev/md/data --remove failed")
    output(machine, f"mdadm --zero-superblock {disk}; mdadm /dev/md/data --add {disk}")
    retry(machine, "grep 'recovery =' /proc/mdstat")
    (rebuilding,) = problems(machine, "array-degraded")
    assert re.match("warning: .* it is being rebuilt", rebuilding)

    output(machine, f"echo {speed} >{REBUILD_SPEED}")
    retry(machine, "grep -F '[UU]' /proc/mdstat", timeout=300)
    assert problems(machine, "array-degraded") == []
    server.check_storage(machine)


def test_a_link_without_a_cable_delays_nothing_and_matters_only_in_a_bond(
    machine: VirtualMachine,
) -> None:
    for name in INTERFACES[1:]:
        machine.monitor.execute("set_link", {"name": name, "up": False})
        retry(machine, f"grep -x 0 /sys/class/net/{name}/carrier")
    output(machine, "systemctl restart systemd-networkd-wait-online")
    assert problems(machine, "bond-degraded") == [
        "warning: the bond bond0 has 1 of 2 links: enp0s27 is down"
    ]
    machine.monitor.execute("set_link", {"name": "enp0s27", "up": True})
    retry(machine, "grep -x up /sys/class/net/enp0s27/bonding_slave/mii_status")
    assert problems(machine, "bond-degraded") == []


def test_the_first_boot_loads_the_modules_of_the_config(machine: VirtualMachine) -> None:
    assert root(machine, "sysctl -n net.ipv4.vs.expire_nodest_conn") == "1"


def test_the_machine_has_names_for_network_storage(machine: VirtualMachine) -> None:
    assert root(machine, "cat /etc/iscsi/initiatorname.iscsi").startswith("InitiatorName=iqn.")
    assert root(machine, "cat /etc/nvme/hostnqn").startswith("nqn.2014-08.org.nvmexpress:uuid:")


def test_a_container_runs_with_a_network(machine: VirtualMachine) -> None:
    run = "podman run --rm -v /var/data:/data localhost/tiny cat /data/marker"
    expect_output(machine, f"{server.IMPORT_IMAGE} >/dev/null; {run}", "mirrored")
    assert denials(machine) == []


def test_the_bios_boot_is_counted_and_marked_good(machine: VirtualMachine) -> None:
    assert root(machine, "cat /run/strake/boot-count").endswith("+2-1.efi")
    assert "+" not in root(machine, "ls /boot/EFI/Linux")


def test_growing_state_keeps_the_bios_loader(machine: VirtualMachine) -> None:
    loader = "/dev/disk/by-id/virtio-strake-disk0 /boot/loader/bios.img"
    size = int(root(machine, "stat -c %s /boot/loader/bios.img"))
    assert int(root(machine, "lsblk -bno SIZE /dev/disk/system/STATE")) > 1 << 30
    root(machine, f"cmp -n 440 {loader}")
    root(machine, f"cmp -i 32768 -n {size - 32768} {loader}")


def test_the_kubernetes_extension_runs_containerd(machine: VirtualMachine) -> None:
    image = built("os/image:kubernetes-sysext", "kubernetes.raw", "STRAKE_KUBERNETES_DIR")
    root(machine, "mkdir -p /var/lib/extensions /opt/cni/bin")
    copy = "sudo dd of=/var/lib/extensions/kubernetes.raw bs=1M status=none"
    machine.ssh(copy, stdin=(image / "kubernetes.raw").read_bytes())
    output(machine, START_CONTAINERD)
    expect_output(machine, "ctr plugins ls | awk '$2 == \"cri\" { print $4 }'", "ok")
    expect_output(
        machine, "cmp /opt/cni/bin/bridge /usr/lib/cni/bridge; cat /opt/cni/bin/ptp", "own"
    )
    expect_output(machine, "sysctl -n net.bridge.bridge-nf-call-iptables", "1")
    expect_output(machine, "systemctl show --value -p ConditionResult kubelet", "no")
    assert root(machine, "systemctl --failed --plain --no-legend") == ""
