"""The Docker Engine extension on a machine with two CPUs. The tests run in order."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.scenario.shell import denials
from tests.plugins.machines import TINY_IMAGE_TAR, Boot, log_in, root, wait_for_boot
from tools.vm import VirtualMachine
from tools.vm.image import MIB

EXTRA_MIB = 2048


@pytest.fixture(scope="module")
def machine(boot: Boot, raw: Path, extension: Path) -> Iterator[VirtualMachine]:
    size = raw.stat().st_size // MIB + EXTRA_MIB
    drive = f"if=none,id=extension,format=raw,readonly=on,file={extension}"
    device = "virtio-blk-pci,drive=extension,serial=extension"
    extra = ("-drive", drive, "-device", device)
    with boot("docker", cpus=2, disk_size=size, extra=extra) as machine:
        log_in(machine)
        assert wait_for_boot(machine) == "running"
        yield machine


@pytest.fixture(scope="module")
def engine(machine: VirtualMachine) -> str:
    """Install the Docker Engine extension, load an image into it, and return the image's name."""
    tiny = "localhost/tiny"
    machine.ssh(f"{TINY_IMAGE_TAR} | sudo podman import - {tiny}")
    copy = "cp /dev/disk/by-id/virtio-extension /var/lib/extensions/docker.raw"
    root(machine, f"sh -c 'mkdir -p /var/lib/extensions && {copy}'")
    root(machine, "systemctl restart systemd-sysext")
    root(machine, f"sh -c 'podman save {tiny} | docker load'")
    return tiny


def test_the_extension_takes_over_from_podman(machine: VirtualMachine, engine: str) -> None:
    assert "docker" in root(machine, "systemd-sysext status --no-pager")
    assert "containerd:" in root(machine, "docker version")  # podman does not list containerd.
    assert root(machine, "docker info --format '{{.CgroupVersion}} {{.Driver}}'") == "2 overlay2"


def test_the_engine_runs_a_container(machine: VirtualMachine, engine: str) -> None:
    command = "cat /proc/self/attr/current /proc/net/route /sys/fs/cgroup/memory.max"
    found = root(machine, f"docker run --rm --memory 32m {engine} {command}")
    assert ":container_t:s0:c" in found and "eth0" in found
    assert found.splitlines()[-1] == str(32 << 20)


def test_the_engine_works_after_a_reboot(machine: VirtualMachine, engine: str) -> None:
    mark = machine.console.mark()
    machine.ssh("sudo systemctl reboot", check=False)
    log_in(machine, since=mark)
    assert wait_for_boot(machine) == "running"
    assert root(machine, f"docker run --rm {engine} sh -c 'echo again'") == "again"


def test_selinux_has_denied_nothing(machine: VirtualMachine) -> None:
    assert denials(machine) == []
