"""A virtual machine that has an update server, and the steps that every update consists of.

The machine is controlled as a user would control it, with `strakectl` over SSH.
"""

import base64
import logging
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Protocol

from services.lib.release.version import Version, parse_version
from services.lib.trust import PINNED_ROOT
from tests.harness.releases.repository import CHANNEL
from tests.harness.scenario import journals
from tests.harness.scenario.assertions import expect
from tests.harness.scenario.errors import ScenarioError
from tools.vm import Credential, Image, Options, Programs, VirtualMachine, launched
from tools.vm.prompt import wait_login
from tools.vm.spec import VIRTIO_NIC, Bus, HostServer, Nic

_log = logging.getLogger(__name__)

Log = Callable[[str], None]

UPDATE_TIMEOUT_S = 1200.0
"""The timeout of an update, long enough for emulation on a busy host."""
HEALTHY = "running"
_READ_CMDLINE = "cat /proc/cmdline"
_MAX_BOOTS = 5
_LOGIN_TRIES = 6
_LOGIN_PAUSE_S = 10.0
CONNECTION_LOST = 255
"""The exit status of ssh when the connection is lost."""
_WAIT_FOR_BOOT = "systemctl is-system-running --wait"
UPDATE_CONF = "/etc/coreos/update.conf"
_HEALTH_CHECK = "/etc/strake/health.d/50-trial"
_TEST_ROOT = "/etc/test-root.json"
_MOUNT_TEST_ROOT = (
    f"{_TEST_ROOT} {PINNED_ROOT} none bind,nofail,x-systemd.after=systemd-tmpfiles-setup.service,"
    "x-systemd.after=systemd-sysext.service,x-systemd.before=sysinit.target\n"
)


@dataclass(frozen=True, slots=True)
class File:
    """A file to create on the machine at boot. `str()` returns its tmpfiles.d line."""

    path: str
    contents: str
    mode: str = "0644"

    def __str__(self) -> str:
        encoded = base64.b64encode(self.contents.encode()).decode()
        return f"f+~ {self.path} {self.mode} root root - {encoded}\n"


_NO_PERIODIC_CHECKS = File(
    "/etc/systemd/system/update-engine-check.service.d/scenario.conf",
    "[Service]\nExecStart=\nExecStart=true\n",
)
_LOAD_DROP_IN = (
    f"[ ! -e {_NO_PERIODIC_CHECKS.path} ] || systemctl show -P DropInPaths update-engine-check"
    f" | grep -qF {_NO_PERIODIC_CHECKS.path} || sudo systemctl daemon-reload"
)
"""On the first boot, the drop-in is written after systemd has loaded the unit."""


class Server(Protocol):
    """The one server on the host's loopback interface that a machine can reach."""

    server_port: int
    unplugged: bool


@dataclass(frozen=True, slots=True)
class UpdateSetup:
    """The setup of an update scenario: the initial image, the VM settings and the update server."""

    image: Image
    programs: Programs
    directory: Path
    server: Server
    channel: str = CHANNEL
    memory: int = 1024
    cpus: int = 2
    accel: str = "auto"
    disk_size: int | None = None
    """The size of the disk in MiB, if it should be larger than the image."""
    bios: bool = False
    bus: Bus = Bus.VIRTIO
    nic: str = VIRTIO_NIC
    tpm: bool = False
    secure_boot: Path | None = None
    """A file with the certificates that the firmware trusts, if Secure Boot is on."""
    trusted_root: bytes | None = None
    """A TUF root to mount over the one that the image pins, at every boot."""
    qemu_args: tuple[str, ...] = ()
    """Extra arguments for QEMU."""
    files: tuple[File, ...] = ()
    server_path: str = ""
    """The path of the URL in update.conf, for an update server."""
    settings: str = ""
    """Further lines for update.conf."""
    automatic_reboots: bool = False
    """Whether the machine has the default reboot strategy. Otherwise the scenario reboots it."""
    periodic_checks: bool = False
    """Whether the machine updates by itself, at a random time 2 to 12 minutes after each boot."""
    on_launch: Callable[[str, VirtualMachine], None] = field(default=lambda _name, _machine: None)
    """A callback for each machine that is started, so that reports can include its console."""

    def with_disk(self, serial: str, size: int) -> UpdateSetup:
        """Return a copy of the setup with a blank disk, /dev/disk/by-id/virtio-`serial`."""
        disk = self.directory / f"{serial}.raw"
        disk.write_bytes(b"")
        os.truncate(disk, size)
        drive = f"if=none,id={serial},format=raw,file={str(disk).replace(',', ',,')}"
        device = f"virtio-blk-pci,drive={serial},serial={serial}"
        return replace(self, qemu_args=(*self.qemu_args, "-drive", drive, "-device", device))

    @contextmanager
    def machine(
        self,
        name: str = "update",
        *,
        fresh: bool = False,
        nics: tuple[Nic, ...] = (),
        credentials: tuple[Credential, ...] = (),
    ) -> Iterator[VirtualMachine]:
        """Power on a machine. It keeps the disk of its previous run unless `fresh` is set."""
        server = HostServer(self.server.server_port)
        settings = f"GROUP={self.channel}\nSERVER={server.url}{self.server_path}\n{self.settings}"
        if not self.automatic_reboots:
            settings += "REBOOT_STRATEGY=off\n"
        lines = "".join(map(str, (File(UPDATE_CONF, settings), *self.files)))
        if not self.periodic_checks:
            lines += str(_NO_PERIODIC_CHECKS)
        if self.trusted_root is not None:
            lines += str(File(_TEST_ROOT, self.trusted_root.decode()))
            credentials = (Credential("fstab.extra", _MOUNT_TEST_ROOT.encode()), *credentials)
        options = Options(
            name=name,
            memory=self.memory,
            cpus=self.cpus,
            accel=self.accel,
            disk_size=self.disk_size,
            keep=not fresh,
            bios=self.bios,
            bus=self.bus,
            nic=self.nic,
            tpm=self.tpm,
            secure_boot=self.secure_boot,
            server=server,
            extra=self.qemu_args,
            credentials=(Credential("tmpfiles.extra", lines.encode()), *credentials),
            nics=nics,
        )
        with (
            launched(self.image, options, self.programs, base=self.directory) as machine,
            journals.saved_on_failure(machine),
        ):
            self.on_launch(name, machine)
            yield machine


def version(machine: VirtualMachine) -> Version:
    """Return the version that the machine is running."""
    words = machine.ssh(_READ_CMDLINE).text.split()
    named = [word for word in words if word.startswith("strake.version=")]
    return parse_version(named[-1].partition("=")[2])


def wait_booted(machine: VirtualMachine, since: int = 0) -> Version:
    """Wait until the machine has finished booting, and return the version that it runs.

    An unhealthy release that is not yet marked good reboots the machine until boot counting falls
    back to the other release. This function waits through those reboots, and logs each.

    Raises:
        ScenarioError: the machine booted, but is not healthy.
    """
    for _ in range(_MAX_BOOTS):
        wait_login(machine, since, fatal=())
        machine.wait_ssh()
        since = machine.console.mark()
        if _log_in(machine):
            since = machine.console.mark()  # The tries may have outlasted a reboot.
        settled = machine.ssh(_WAIT_FOR_BOOT, check=False, timeout=UPDATE_TIMEOUT_S)
        if settled.returncode != CONNECTION_LOST:
            break
        _log.warning("the machine rebooted before it had finished booting")
    state = settled.text.strip()
    if state != HEALTHY:
        failed = machine.ssh("systemctl --failed --plain --no-legend", check=False).text
        raise ScenarioError(f"the system state is {state}: {' '.join(failed.split())}")
    machine.ssh(_LOAD_DROP_IN)
    return version(machine)


def _log_in(machine: VirtualMachine) -> bool:
    """Try to log in. An overloaded sshd drops logins, which must not be mistaken for a reboot."""
    for _ in range(_LOGIN_TRIES):
        tried = machine.ssh("true", check=False, timeout=UPDATE_TIMEOUT_S)
        if tried.returncode != CONNECTION_LOST:
            return True
        cause = tried.stderr.decode(errors="replace").strip() or "the connection was closed"
        _log.warning("the login failed: %s", cause)
        time.sleep(_LOGIN_PAUSE_S)
    return False


def update(machine: VirtualMachine, target: Version | None = None) -> str:
    """Install a release, by default the newest, and return the output of `strakectl update`."""
    option = f" --to {target}" if target else ""
    return machine.ssh(f"sudo strakectl update{option}", timeout=UPDATE_TIMEOUT_S).text.strip()


def reboot(machine: VirtualMachine) -> Version:
    """Reboot the machine, wait for it, and return the version that it runs."""
    mark = machine.console.mark()
    machine.ssh("sudo systemctl reboot", check=False)
    return wait_booted(machine, mark)


def expect_version(booted: Version, expected: Version) -> None:
    """Raise ScenarioError unless the running version is the expected one."""
    expect(booted == expected, f"{booted} is running, expected {expected}")


def with_failing_health_check(setup: UpdateSetup, bad: Version) -> UpdateSetup:
    """Return a copy of the setup with a health check that fails on the version `bad`."""
    return replace(setup, files=(*setup.files, failing_health_check(bad)))


def failing_health_check(bad: Version) -> File:
    """Return a health check that fails on the version `bad`."""
    script = f"#!/bin/sh\n! grep -q strake.version={bad} /proc/cmdline\n"
    return File(_HEALTH_CHECK, script, "0755")
