"""What a machine can ask for once it has a network: its platform's service, and addresses."""

from __future__ import annotations

from collections.abc import Iterator

from services.config.errors import ConfigError
from services.config.sources import locations, volume_labels
from services.config.sources.client import Client, Conversation, converse
from services.config.sources.metadata import Metadata
from services.config.sources.platforms import Platform
from services.config.sources.system import System


def found(here: Platform, system: System, client: Client) -> Metadata:
    """The service is asked first, as it has the keys; an address that somebody gave counts more.

    What nobody says of the machine's own addresses, its ports do.
    """
    asked = served(here.name, client) if _is_served(here, system) else None
    result = Metadata(here.name)
    for address, is_seed in _addresses(here, system):
        result = result.then(_seed(address, system) if is_seed else _file(address))
    return result.then(asked).then(Metadata(addresses=system.addresses()))


def served(name: str, client: Client) -> Metadata:
    """What the service of one platform says."""
    return converse(_conversation(name), client)


def has_addresses(here: Platform, system: System) -> bool:
    """Whether somebody handed over where settings are."""
    return any(True for _ in _addresses(here, system))


def _is_served(here: Platform, system: System) -> bool:
    """An OpenStack with config drives may have no service, and a machine would wait for it."""
    if here.name == "openstack" and system.drive(volume_labels.CONFIG_DRIVE):
        return False
    return bool(here.service)


def _conversation(name: str) -> Conversation:
    """Only the platform's own module is loaded."""
    match name:
        case "azure":
            from services.config.sources import azure

            return azure.conversation()
        case "digitalocean":
            from services.config.sources import digitalocean

            return digitalocean.conversation()
        case "ec2":
            from services.config.sources import ec2

            return ec2.conversation()
        case "gce":
            from services.config.sources import gce

            return gce.conversation()
        case "hetzner":
            from services.config.sources import hetzner

            return hetzner.conversation()
        case "openstack":
            from services.config.sources import openstack

            return openstack.conversation()
        case "vultr":
            from services.config.sources import vultr

            return vultr.conversation()
    raise ValueError(f"{name} has no service")


def _addresses(here: Platform, system: System) -> Iterator[tuple[str, bool]]:
    yield from locations.addresses(system)
    if here.name == "vmware" and (variable := system.guestinfo()):
        from services.config.sources import guestinfo, ovf

        properties = ovf.variable(ovf.properties(variable("ovfEnv").encode(), []))
        if address := guestinfo.url(variable) or guestinfo.url(properties):
            yield address, False


def _file(address: str) -> Metadata:
    try:
        return Metadata(user_data=_fetched(address) or None)
    except ConfigError as error:
        return Metadata(complete=False, notes=(error.message,))


def _seed(address: str, system: System) -> Metadata:
    """The files of a NoCloud drive below an address; only the user's has to be there."""
    from services.config.sources.drives import no_cloud

    def read(name: str) -> bytes | None:
        try:
            return _fetched(f"{address.rstrip('/')}/{name}")
        except ConfigError:
            if name == "user-data":
                raise
            return None

    try:
        return no_cloud(read, system.macs)
    except ConfigError as error:
        return Metadata(complete=False, notes=(error.message,))


def _fetched(address: str) -> bytes:
    """Raises ConfigError."""
    from services.config import fetching  # loads much that clouds' services do without
    from services.config.desired import Remote

    return fetching.fetch(Remote(address))
