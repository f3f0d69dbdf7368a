"""One boot of the metal flavor, by a BIOS and with a server's devices. See `./strake try metal`."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from tests.harness.scenario.shell import denials, expect_output, output
from tests.plugins.machines import Boot, log_in, root, wait_for_boot
from tests.plugins.outputs import built
from tests.storage import metal_server as server
from tools.vm import Image, VirtualMachine

MODULE_FILES = """\
    - {path: /etc/modules-load.d/ipvs.conf, contents: {inline: ip_vs}}
    - {path: /etc/sysctl.d/90-ipvs.conf, contents: {inline: net.ipv4.vs.expire_nodest_conn=1}}
"""
START_CONTAINERD = """
echo own >/opt/cni/bin/ptp
systemctl restart systemd-sysext
systemctl daemon-reload
systemctl start containerd kubelet
"""


@pytest.fixture(scope="module")
def machine(boot: Boot, tmp_path_factory: pytest.TempPathFactory) -> Iterator[VirtualMachine]:
    directory = tmp_path_factory.mktemp("server")
    config = directory / "config.bu"
    config.write_text(server.CONFIG + MODULE_FILES)
    extra = (*server.devices(directory), "-fw_cfg", f"name=opt/org.strake/config,file={config}")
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
