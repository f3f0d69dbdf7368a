"""Fixtures for the boot tests: the built image, and machines that run it.

The image is read from `STRAKE_IMAGE_DIR`, or else from the output of `./pants package
os/image:strake` or of the Pants dependency on that target. Machines use KVM if it is available. Set
`STRAKE_ACCEL=tcg` to force emulation. Under `./strake qualify`, the image is a published one.
With `STRAKE_LAB_FLAVOR=metal`, it is the metal flavor's.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import cast

import pytest

from tests.harness.disks import RawDisk, sparse_copy
from tests.harness.releases.derived import BootableRelease
from tests.plugins.outputs import built
from tools.lab import Backend, ContainerBackend, VmBackend, mode
from tools.vm import Image, Options, Programs, VirtualMachine, launched, locate
from tools.vm.image import raw_disk
from tools.vm.prompt import FATAL, LOGIN, wait_login
from tools.vm.serial import Serial
from tools.workspace import cache_dir

LOGIN_TIMEOUT_S = 300.0
"""Timeout for events up to the login prompt. It is generous so that slow hosts do not fail."""

CPUS = 1
"""Default number of vCPUs. Emulating two takes a third longer."""

LAB_HOST_CPUS = 6
"""The host CPUs that a lab of three VMs with two vCPUs can keep busy."""

pytest_plugins = ["tests.plugins.machine_hooks"]

TINY_IMAGE_TAR = (
    "tar -C / -c bin lib lib64 usr/bin/sh usr/bin/dash usr/bin/cat usr/bin/head usr/bin/tail"
    " usr/lib64/ld-linux-x86-64.so.2 usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2"
    " usr/lib/x86_64-linux-gnu/libc.so.6 usr/bin/sleep"
)
"""Command that writes a minimal container image (`sh` and a few tools) as a tar stream."""

Boot = Callable[..., AbstractContextManager[VirtualMachine]]


@pytest.fixture(scope="session")
def image_dir() -> Path:
    if os.environ.get("STRAKE_LAB_FLAVOR") == "metal":
        return built("os/image:metal", "image.json", "STRAKE_METAL_DIR")
    return built("os/image:strake", "image.json", "STRAKE_IMAGE_DIR")


@pytest.fixture(scope="session")
def image(image_dir: Path) -> Image:
    return Image.load(image_dir)


@pytest.fixture(scope="session")
def extension() -> Path:
    """Return the path of the Docker Engine system extension."""
    return built("os/image:docker-sysext", "docker.raw", "STRAKE_DOCKER_DIR") / "docker.raw"


@pytest.fixture(scope="session")
def programs() -> Programs:
    return locate()


@pytest.fixture(scope="session")
def base(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the on-disk directory that holds the machines of this session."""
    return tmp_path_factory.mktemp("vm")


@pytest.fixture(scope="session")
def raw(image: Image, base: Path, programs: Programs) -> Path:
    """Return the decompressed disk image. Tests must not modify it."""
    return raw_disk(image, base / "images", programs)


@pytest.fixture(scope="session")
def boot(
    image: Image, raw: Path, base: Path, programs: Programs, consoles: list[tuple[str, Serial]]
) -> Boot:
    """Return a context manager that boots a VM from the image, a `disk`, or an `other` image."""

    @contextmanager
    def start(
        name: str, disk: RawDisk | None = None, other: Image | None = None, **more: object
    ) -> Iterator[VirtualMachine]:
        accel = os.environ.get("STRAKE_ACCEL", "auto")
        settings = {"memory": 1024, "cpus": CPUS, "accel": accel, **more}
        options = Options(name=name, **settings)  # type: ignore[arg-type]  # checked at run time
        chosen = other or replace(image, disk=disk.path if disk else raw)
        with launched(chosen, options, programs, base=base) as machine:
            consoles.append((name, machine.console))
            yield machine

    return start


@pytest.fixture(scope="session")
def lab_machines(boot: Boot) -> Iterator[VmBackend]:
    """Yield the lab backend that boots VMs.

    On a small host, units time out if two labs run at once. So there the first VM waits until no
    other batch of tests uses this backend, and each VM has one CPU.
    """
    is_small = len(os.sched_getaffinity(0)) < LAB_HOST_CPUS
    cache_dir().mkdir(parents=True, exist_ok=True)
    with (cache_dir() / "lab.lock").open("w") as lock:

        def launch(name: str, **more: object) -> AbstractContextManager[VirtualMachine]:
            if is_small:
                fcntl.flock(lock, fcntl.LOCK_EX)
            return boot(name, direct=True, cpus=1 if is_small else 2, **more)

        yield VmBackend(launch)


@pytest.fixture(scope="session")
def way(request: pytest.FixtureRequest, consoles: list[tuple[str, Serial]]) -> Backend:
    """Return the lab backend: containers if the user is permitted, else direct-boot VMs."""
    if mode.choose().mode is mode.Mode.MACHINES:
        return cast(Backend, request.getfixturevalue("lab_machines"))
    return ContainerBackend(built("os/rootfs:tree", "root.tar", "STRAKE_TREE_DIR") / "root.tar")


@pytest.fixture(scope="session")
def privileged_way(request: pytest.FixtureRequest, way: Backend) -> Backend:
    """Return the backend for a lab that does not work in a user namespace."""
    if mode.choose().mode is mode.Mode.USER_NAMESPACES:
        return cast(Backend, request.getfixturevalue("lab_machines"))
    return way


@pytest.fixture(scope="session")
def release(image_dir: Path) -> BootableRelease:
    return BootableRelease.load(image_dir)


@pytest.fixture
def scratch(raw: Path, tmp_path: Path, programs: Programs) -> Iterator[RawDisk]:
    """Yield a copy of the disk image that the test may modify before booting it."""
    copy = tmp_path / f"{tmp_path.name}.raw"
    sparse_copy(raw, copy)
    yield RawDisk(copy, programs)
    copy.unlink()


def root(machine: VirtualMachine, command: str) -> str:
    """Run a command as root in the guest and return its stripped output."""
    return machine.ssh(f"sudo {command}").text.strip()


def log_in(
    machine: VirtualMachine, since: int = 0, sign: str = LOGIN, fatal: Sequence[str] = FATAL
) -> None:
    """Wait for the login prompt and for SSH. See `wait_login` for the parameters."""
    wait_login(machine, since, pattern=sign, fatal=fatal)
    machine.wait_ssh()


def wait_for_boot(machine: VirtualMachine) -> str:
    """Wait until the boot has finished and return systemd's state, such as "running"."""
    return machine.ssh("systemctl is-system-running --wait", check=False).text.strip()
