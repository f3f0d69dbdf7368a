"""The client of fleet, for fleetctl, for fleetd's workers and for the other services.

The parts, from top to bottom:

    deployment                      starts and destroys units, for a program that has unit files in
                                    memory
    drain                           follows a drain; drains the local machine before a reboot
    lifecycle, submission           change units
    updates                         follows an update
    waiting                         waits for the result of a change
    units, verdicts                 interpret the API's objects
    endpoint                        connects the client as its options say
    api                             the calls of the HTTP API
    cache, event_stream             the cache of units and their states; server-sent events
    connection, ssh                 a keep-alive HTTP connection; the system's ssh client
    wire                            encodes every request
    options                         how to reach the API: fleetctl's flags and variables
    settings, fleet_conf            what fleet.conf means to fleetd; its syntax
    labels, errors                  the short forms of machines and unit hashes; the exceptions

The names of `deployment` can be imported from here. They load on first use, so that fleetctl and
fleetd spend no time or memory on that module just by importing this package.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from services.fleet.client.deployment import (
        Cluster,
        FleetError,
        Unit,
        dns_label,
        normalized,
        unit_variables,
        volume_options,
    )

__all__ = [
    "Cluster",
    "FleetError",
    "Unit",
    "dns_label",
    "normalized",
    "unit_variables",
    "volume_options",
]


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from services.fleet.client import deployment

    return getattr(deployment, name)
