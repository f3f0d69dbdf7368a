"""Fixtures for the built image formats, the tools that read them, and VMs that boot them."""

import os
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

import pytest

from services.lib.proc import run
from tests.plugins.outputs import NOT_APPLICABLE, built, is_available
from tools.vm import Programs, VirtualMachine, locate, ssh
from tools.vm.accel import choose
from tools.vm.firmware import uefi
from tools.vm.prompt import wait_login
from tools.vm.serial import Serial
from tools.vm.spec import Credential, DirectBoot, Disk, Uefi, VmSpec

Formats = Callable[[str, str], Path]
Boot = Callable[..., AbstractContextManager[VirtualMachine]]


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.import_plugin("tests.plugins.machine_hooks")
    config.addinivalue_line("markers", "formats(*names): the image formats that a test needs")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out the tests of formats that a brand has chosen not to publish."""

    def lacks_format(item: pytest.Item) -> bool:
        names = (name for marker in item.iter_markers("formats") for name in marker.args)
        return not all(is_available(f"os/image/formats:{name}") for name in names)

    if left_out := list(filter(lacks_format, items)):
        config.hook.pytest_deselected(items=left_out)
        items[:] = [item for item in items if item not in left_out]
        if not items:
            pytest.exit("the release has none of these image formats", NOT_APPLICABLE)


@pytest.fixture(scope="session")
def formats() -> Formats:
    """Return a function that locates an output file of a format's target."""
    override = os.environ.get("STRAKE_FORMATS_DIR")

    def find(name: str, file: str) -> Path:
        directory = Path(override, name) if override else built(f"os/image/formats:{name}", file)
        return (directory / file).absolute()

    return find


@pytest.fixture(scope="session")
def programs() -> Programs:
    return locate()


@pytest.fixture(scope="session")
def qemu_img(programs: Programs) -> Callable[..., str]:
    """Return a function that runs qemu-img and returns its output."""

    def call(*args: str | Path) -> str:
        return run(programs.argv("qemu-img", *args), env=programs.env).text

    return call


@pytest.fixture
def boot(programs: Programs, tmp_path: Path, consoles: list[tuple[str, Serial]]) -> Boot:
    """Return a context manager that boots a VM, with UEFI by default, and waits for SSH."""
    accel = choose(os.environ.get("STRAKE_ACCEL", "auto"), programs).accel

    @contextmanager
    def start(
        *,
        disks: tuple[Disk, ...] = (),
        direct: DirectBoot | None = None,
        memory: int = 1024,
        extra: tuple[str, ...] = (),
    ) -> Iterator[VirtualMachine]:
        key = ssh.make_key(tmp_path, programs)
        firmware: Uefi | DirectBoot = direct or uefi(programs, tmp_path, None)
        spec = VmSpec(
            name="formats",
            boot=firmware,
            disks=disks,
            memory=memory,
            accel=accel,
            credentials=(
                Credential(f"ssh.authorized_keys.{ssh.USER}", ssh.public_key(key).encode()),
            ),
            extra=extra,
        )
        with VirtualMachine(spec, programs, tmp_path, key=key) as machine:
            consoles.append((spec.name, machine.console))
            wait_login(machine)
            machine.wait_ssh()
            yield machine

    return start
