"""The keys of service discovery, below the registry's prefix.

    services/SERVICE/UNIT:MACHINE  {unit, machine, name, address, port, ports, kept}: one running,
                                   healthy copy of a unit. SERVICE is the last label of `name`
    services                       a random marker, by which readers recognize a new registry
    publisher                      the machine that writes those keys, and the ID of its lease. The
                                   key expires with that lease

The keys under `services/` are a documented interface, so fields may only be added.
"""

from __future__ import annotations

import sys
from functools import lru_cache
from ipaddress import ip_address
from typing import Any, NamedTuple

from services.fleet.registry import changes
from services.fleet.unit import discovery
from services.fleet.unit.discovery import Port
from services.fleet.unit.dns_names import MACHINE_LABEL_CHARS, label

MARKER = "services"
PUBLISHER = "publisher"
RESTORED = "restored"
"""A key that exists for a while after a restore, when no member may know the former records."""
MAX_PORTS = 64
"""The limit per record. A unit may reserve or publish thousands of ports."""


class Record(NamedTuple):
    """One copy of a unit: the unit on one machine.

    Every machine has all records in memory, so records share equal strings and tuples of ports.
    """

    unit: str
    machine: str
    name: str
    """The DNS name without the domain: `SERVICE`, or `INSTANCE.SERVICE`."""
    address: str
    ports: tuple[Port, ...] = ()
    kept: bool = False
    """Whether the machine keeps the unit running without an assignment, as it does after the
    registry was emptied or restored."""

    @property
    def service(self) -> str:
        """The label that all instances of a template share."""
        return self.name.rpartition(".")[2]

    @property
    def key(self) -> str:
        return f"{MARKER}/{self.service}/{self.unit}:{self.machine}"

    @property
    def target(self) -> str:
        """The name of this copy alone, without the domain."""
        return f"{self.machine[:MACHINE_LABEL_CHARS]}.{self.name}"


def to_json(record: Record) -> dict[str, Any]:
    """Return the fields of a record's value."""
    return {
        "unit": record.unit,
        "machine": record.machine,
        "name": record.name,
        "address": record.address,
        "port": record.ports[0].number if record.ports else 0,
        "ports": [
            {"name": port.name, "port": port.number, "protocol": port.protocol}
            for port in record.ports
        ],
        **({"kept": True} if record.kept else {}),
    }


def encode(record: Record) -> bytes:
    return changes.dump(to_json(record))


def decode(value: bytes) -> Record:
    """Decode and check a record. Raises one of `feed.DECODE_ERRORS`."""
    fields = changes.load(value)
    texts = (str(Port(row["port"], row["protocol"], row["name"])) for row in fields["ports"])
    record = Record(
        str(fields["unit"]),
        sys.intern(fields["machine"]),
        fields["name"],
        address(fields["address"]),
        ports(tuple(texts)),
        fields.get("kept", False),
    )
    # The longest valid name is MACHINE.INSTANCE.SERVICE, and each part must be a valid DNS label.
    labels = record.target.split(".")
    if len(labels) > 3 or any(label(part) != part for part in labels):
        raise ValueError(f"{record.target} is not the name of a unit")
    return record


def address(text: str) -> str:
    """Return an IP address in canonical form, without a zone such as `%eth0`. Raises ValueError."""
    return sys.intern(str(ip_address(str(text).partition("%")[0])))


@lru_cache(256)
def ports(texts: tuple[str, ...]) -> tuple[Port, ...]:
    """Parse ports. The instances of a template share the result. Raises ValueError."""
    return tuple(map(discovery.port, texts[:MAX_PORTS]))
