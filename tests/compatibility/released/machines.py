"""Boot the disks of released versions, update them to this tree's image, and check their data."""

import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from release.signing.keys import KeyDirectory
from services.lib.release.version import Version
from tests.harness.releases.derived import BootableRelease
from tests.harness.releases.repository import CHANNEL, publish
from tests.harness.releases.serving import serve_repository
from tests.harness.scenario import expect_equal, machines
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S
from tools.vm import Image, Programs, VirtualMachine
from tools.vm.spec import HostServer

_NEW_VERSION = Version(999, 0, 0)
"""Newer than every sample. It has as many digits as the tree's version, which it replaces."""

_OWNER_DATA = (
    "hostname",
    "cat /etc/machine-id /etc/ssh/ssh_host_ed25519_key.pub",
    "id app",
    "cat /var/lib/marker /etc/sysctl.d/50-own.conf /etc/ssl/certs/own.pem",
    "etcdctl get greeting",
    "fleetctl cat idle.service",
    "systemctl is-active idle.service",
    "podman ps --filter name=^keep$ --format {{.Names}} | grep keep",
    "cat $(podman volume inspect data --format {{.Mountpoint}})/file",
)
"""Commands that print what the used machine's owner has stored or started."""

_TRUSTS_ALL_CAS = (
    "openssl verify -no-CApath -no-CAstore -no_check_time -partial_chain"
    " -CAfile /etc/ssl/certs/ca-certificates.crt"
    " /etc/ssl/certs/own.pem /usr/share/ca-certificates/mozilla/ISRG_Root_X1.crt"
)
"""The used machine's CA bundle has only its owner's CA. The update must restore the public CAs."""

_RETRY = 'for _ in $(seq 90); do out=$({}) && echo "$out" && exit; sleep 2; done; exit 1'
"""Services such as fleet's units start some time after the boot has finished."""

_FIRST_UPDATE = """
set -e
curl -fsSo /var/tmp/new {url}/targets/{channel}/{version}/{sha256}.strake_{version}.root
echo "{sha256}  /var/tmp/new" | sha256sum --check
mkdir /tmp/new
mount -o ro,loop /var/tmp/new /tmp/new
for part in dev proc sys run var boot; do mount --rbind /$part /tmp/new/$part; done
chroot /tmp/new /usr/lib/strake/update-engine services.update.agent --server {url}
rm /var/tmp/new
"""
"""The steps of CHANGELOG.md for a machine that has no update agent."""


@dataclass(frozen=True, slots=True)
class UpdateTarget:
    """This tree's image as a newer release, and the setup of a machine that can download it."""

    release: BootableRelease
    setup: machines.UpdateSetup


@contextmanager
def published(
    image_dir: Path, keys: KeyDirectory, programs: Programs, work: Path
) -> Iterator[UpdateTarget]:
    """Publish the built image as a release that is newer than the samples, and serve it."""
    release = BootableRelease.load(image_dir).derive(work, _NEW_VERSION)
    repository = publish([release], keys, work)
    with serve_repository(
        repository.store.directory, keys.complete_roots()[-1].to_bytes()
    ) as server:
        accel = os.environ.get("STRAKE_ACCEL", "auto")
        setup = machines.UpdateSetup(Image.load(image_dir), programs, work, server, accel=accel)
        yield UpdateTarget(release, setup)


def check_used_machine(disk: Path, target: UpdateTarget, work: Path) -> str:
    """Update the machine with its own agent, roll it back, and compare its data at each step."""
    with _powered_on(disk, target, work) as machine:
        old = machines.wait_booted(machine)
        before = _owner_data(machine)
        machines.update(machine)
        machines.expect_version(machines.reboot(machine), target.release.version)
        expect_equal(_owner_data(machine), before, "the data after the update")
        machine.ssh(_TRUSTS_ALL_CAS)
        machine.ssh("sudo strakectl status && sudo strakectl history && sudo strakectl rollback")
        machines.expect_version(machines.reboot(machine), old)
        expect_equal(_owner_data(machine), before, "the data after the rollback")
        machine.ssh(_TRUSTS_ALL_CAS)
        machine.ssh("sudo strakectl status && sudo strakectl history")
    return f"{old} updates and rolls back with its data, containers and units"


def check_machine_without_agent(disk: Path, target: UpdateTarget, work: Path) -> str:
    """Update the machine by running the new release's agent, and compare its data."""
    read = "cat /etc/machine-id /etc/kept /var/kept ~core/kept"
    script = _FIRST_UPDATE.format(
        url=HostServer(target.setup.server.server_port).url,
        channel=CHANNEL,
        version=target.release.version,
        sha256=hashlib.sha256(target.release.slot.read_bytes()).hexdigest(),
    )
    with _powered_on(disk, target, work) as machine:
        old = machines.wait_booted(machine)
        machine.ssh("echo kept | sudo tee /etc/kept /var/kept ~core/kept")
        before = machine.ssh(read).text
        machine.ssh("sudo sh", stdin=script.encode(), timeout=UPDATE_TIMEOUT_S)
        machines.expect_version(machines.reboot(machine), target.release.version)
        expect_equal(machine.ssh(read).text, before, "the data after the update")
    return f"{old} updates with its data"


@contextmanager
def _powered_on(disk: Path, target: UpdateTarget, work: Path) -> Iterator[VirtualMachine]:
    setup = replace(target.setup, image=Image(disk, None, None, None, ""), directory=work)
    with setup.machine(fresh=True) as machine:
        yield machine


def _owner_data(machine: VirtualMachine) -> dict[str, str]:
    scripts = {command: _RETRY.format(command).encode() for command in _OWNER_DATA}
    return {
        command: machine.ssh("sudo sh", stdin=script, timeout=UPDATE_TIMEOUT_S).text
        for command, script in scripts.items()
    }
