"""What the platform that a machine runs on has for it: keys, a name, addresses, user data.

    system = System()
    here = platform(system)                # by the firmware's fields; nobody is asked
    found = local(here, system)            # drives, files, what a hypervisor hands over
    found = found.then(network(here, system, Client(here.service)))      # once there is a network
    azure.report_ready(Client(azure.WIRE_SERVER))                        # on Azure

User data is that of the first who has some, in this order; keys are those of all. Where something
could not be had, `Metadata.complete` is False and `notes` say why: it is worth asking again.
"""

from __future__ import annotations

from services.config.sources.metadata import Metadata, SourceError
from services.config.sources.platforms import MACHINE, PLATFORMS, Platform, platform
from services.config.sources.system import System

TYPE_CHECKING = False  # `typing` itself takes a machine as long to load as all of this
if TYPE_CHECKING:
    from services.config.sources.client import Client

__all__ = [
    "MACHINE",
    "PLATFORMS",
    "Metadata",
    "Platform",
    "SourceError",
    "System",
    "is_online",
    "local",
    "network",
    "platform",
]


def local(here: Platform, system: System) -> Metadata:
    """What is known without a network."""
    from services.config.sources import offline

    return offline.found(here, system)


def is_online(here: Platform, system: System) -> bool:
    """Whether there is somebody to ask for more: a service, or an address that was handed over."""
    from services.config.sources import online

    return bool(here.service) or online.has_addresses(here, system)


def network(here: Platform, system: System, client: Client) -> Metadata:
    """What the platform's service says, and what lies at addresses that somebody handed over.

    `client` is for the service: `Client(here.service)` on the machine, a stand-in's in tests.
    """
    from services.config.sources import online

    return online.found(here, system, client)
