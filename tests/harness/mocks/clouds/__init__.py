"""Mocks of cloud metadata services and config drives, written from the providers' documentation.

The parts, from top to bottom:

    guest     QEMU options that make a virtual machine look like a cloud instance
    drives    config drives
    azure, digitalocean, ec2, gce, hetzner, openstack, vultr
              the request handlers of each cloud
    service   the HTTP server on the loopback interface, with fault injection
    iso, udf  build the images of config drives
    instance  the settings of the mocked instance, such as SSH keys, user data and IP addresses
    vmware    VMware's guestinfo RPC interface

A virtual machine reaches the mock at the cloud's usual IP address, and can reach nothing else:
QEMU's network is isolated (`restrict=on`) and forwards only these addresses (`guestfwd`).
"""

from collections.abc import Mapping

from tests.harness.mocks.clouds import azure, digitalocean, ec2, gce, hetzner, openstack, vultr
from tests.harness.mocks.clouds.instance import SSH_KEY, Instance
from tests.harness.mocks.clouds.service import CloudHandler, Fault, serve_metadata

CLOUDS: Mapping[str, CloudHandler] = {
    "azure": azure.handle,
    "digitalocean": digitalocean.handle,
    "ec2": ec2.handle,
    "gce": gce.handle,
    "hetzner": hetzner.handle,
    "openstack": openstack.handle,
    "vultr": vultr.handle,
}
"""The request handler of each cloud, keyed by its platform name in `services.config.sources`."""

__all__ = [
    "CLOUDS",
    "SSH_KEY",
    "Fault",
    "Instance",
    "serve_metadata",
]
