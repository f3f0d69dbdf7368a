"""QEMU options that make a virtual machine look like a cloud instance.

The machine gets the cloud's SMBIOS fields and, if the cloud uses one, its config drive. Its network
is isolated by `restrict=on`, and `guestfwd` forwards the well-known metadata addresses to the mock
service. The guest's subnet is large enough to contain both addresses, because QEMU forwards only
addresses within that subnet.
"""

from __future__ import annotations

import shlex
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from tests.harness.mocks.clouds import CLOUDS, drives
from tests.harness.mocks.clouds.instance import Instance
from tests.harness.mocks.clouds.service import (
    NOT_FOUND,
    Fault,
    MockRequest,
    MockResponse,
    serve_metadata,
)
from tools.vm import Options, relay

ADDRESSES = ("169.254.169.254", "168.63.129.16")
"""The IP addresses of every cloud's metadata service, and of Azure's WireServer."""
_NETWORK = "net=168.0.0.0/7,host=168.0.0.2,dns=168.0.0.3,dhcpstart=168.0.0.15"


@dataclass(frozen=True, slots=True)
class Guest:
    """The virtual hardware of a cloud: the value of QEMU's `-smbios`, and a config drive."""

    smbios: str = ""
    drive: Callable[[Instance], drives.Disk] | None = None


GUESTS: Mapping[str, Guest] = {
    "azure": Guest("type=3,asset=7783-7084-3265-9085-8269-3286-77", drives.azure),
    "config-drive": Guest("type=1,product=OpenStack Nova", drives.config_drive),
    "digitalocean": Guest("type=1,manufacturer=DigitalOcean,product=Droplet"),
    "ec2": Guest("type=1,manufacturer=Amazon EC2,product=m7i.large"),
    "gce": Guest("type=1,manufacturer=Google,product=Google Compute Engine"),
    "hetzner": Guest("type=1,manufacturer=Hetzner,product=vServer"),
    "nocloud": Guest(drive=drives.no_cloud),
    "openstack": Guest("type=1,manufacturer=OpenStack Foundation,product=OpenStack Nova"),
    "ovf": Guest(drive=drives.ovf),
    "proxmox": Guest(drive=drives.proxmox),
    "vultr": Guest("type=1,manufacturer=Vultr,product=VC2"),
}


@contextmanager
def mock_cloud(
    name: str, instance: Instance, options: Options, fault: Fault = Fault.NONE
) -> Iterator[Options]:
    """Run the mock of the cloud `name`, and yield `options` adapted to boot in that cloud."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="strake-cloud-")))
        service = stack.enter_context(
            serve_metadata(CLOUDS.get(name, _no_service), instance, fault)
        )
        extra = (*options.extra, *machine(name, instance, directory))
        yield replace(options, netdev=network(service.server_port), outbound=False, extra=extra)


def _no_service(instance: Instance, request: MockRequest) -> MockResponse:
    """Respond with 404, for platforms that have a config drive but no metadata service."""
    return NOT_FOUND


def machine(name: str, instance: Instance, directory: Path) -> tuple[str, ...]:
    """Write the config drive to `directory`, and return QEMU's arguments for it and for SMBIOS."""
    guest = GUESTS[name]
    args = ["-smbios", guest.smbios] if guest.smbios else []
    if guest.drive:
        path = directory / f"{name}.iso"
        guest.drive(instance).write(path)
        file = str(path).replace(",", ",,")
        args += ["-drive", f"if=none,id=given,format=raw,media=cdrom,readonly=on,file={file}"]
        args += ["-device", "virtio-scsi-pci", "-device", "scsi-cd,drive=given"]
    return tuple(args)


def network(port: int, forwards: str = "") -> str:
    """Return a `-netdev` value for a network that reaches only the mock on loopback port `port`.

    `forwards` is appended to the value, and holds `hostfwd` options for ports of the guest.
    """
    command = shlex.join((sys.executable, "-I", "-S", relay.__file__, str(port)))
    services = "".join(
        f",guestfwd=tcp:{address}:80-cmd:{command.replace(',', ',,')}" for address in ADDRESSES
    )
    return f"user,id=net0,restrict=on,{_NETWORK}{services}{forwards}"
