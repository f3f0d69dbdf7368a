"""The metal flavor on a used server, and with a BIOS. See also `./strake try metal`."""

import json
import re
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.harness.scenario.shell import denials, expect_output, output, retry
from tests.plugins.machines import Boot, log_in, root, wait_for_boot
from tests.plugins.outputs import built
from tests.storage import metal_server as server
from tools.vm import Image, VirtualMachine
from tools.vm.spec import Bus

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
def metal() -> Image:
    return Image.load(built("os/image:metal", "image.json", "STRAKE_METAL_DIR"))


@pytest.fixture(scope="module")
def machine(boot: Boot, metal: Image, tmp_path_factory) -> Iterator[VirtualMachine]:
    directory = tmp_path_factory.mktemp("server")
    disk, config = directory / "system.raw", directory / "config.bu"
    devices = (*server.devices(directory), *server.LARGE_SECTORS)
    iso = built("os/image:metal-iso", "system.iso", "STRAKE_METAL_ISO_DIR") / "system.iso"
    live = Image(iso, None, None, None, "")
    extra = (*devices, *server.system_disk(disk))
    with boot("live", other=live, memory=2048, extra=extra) as installer:
        log_in(installer)
        wait_for_boot(installer)
        output(installer, server.EARLIER_USE)
        output(installer, "coreos-install -d /dev/nvme0n1")

    config.write_text(server.CONFIG + MODULE_FILES + NETWORK_FILES)
    extra = (*devices, "-fw_cfg", f"name=opt/org.strake/config,file={config}")
    extra += tuple(argument for name in INTERFACES for argument in interface(name))
    installed = replace(metal, disk=disk)
    with boot("metal", other=installed, bus=Bus.NVME, nic=server.NIC, extra=extra) as booted:
        log_in(booted)
        wait_for_boot(booted)
        yield booted


def test_no_unit_has_failed(machine: VirtualMachine) -> None:
    assert root(machine, "systemctl --failed --plain --no-legend") == ""
    assert json.loads(root(machine, "strakectl status --json"))["flavor"] == "metal"


def test_the_kernel_is_locked_down_and_has_the_drivers(machine: VirtualMachine) -> None:
    server.check_kernel(machine)
    expect_output(machine, "blockdev --getss /dev/disk/by-id/coreos-boot-disk", "4096")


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


def test_a_bios_boot_is_marked_good_and_growing_state_keeps_its_loader(
    boot: Boot, metal: Image
) -> None:
    with boot("bios", other=metal, bios=True, disk_size=4096) as machine:
        log_in(machine)
        wait_for_boot(machine)
        assert root(machine, "cat /run/strake/boot-count").endswith("+2-1.efi")
        assert "+" not in root(machine, "ls /boot/EFI/Linux")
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
