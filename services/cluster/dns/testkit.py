"""Values and helpers for the tests of service discovery."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from services.cluster.dns import records
from services.cluster.dns.records import Record
from services.cluster.dns.zone import Zone

ONE, TWO = "1" * 32, "2" * 32
"""Two machine IDs."""
CONTAINER_ID = "c" * 64


def record(unit: str, name: str, address: str, *ports: str, machine: str = ONE) -> Record:
    return Record(unit, machine, name, address, records.ports(ports))


def loaded_zone(*found: Record) -> Zone:
    """Return cluster.internal with these records."""
    zone = Zone("cluster.internal")
    for item in found:
        zone.put(item)
    zone.is_loaded = True
    return zone


def inspected(pid: int, unit: str = "web.service", **config: Any) -> dict[str, Any]:
    """Return what both engines say about a container that publishes its port 80 as 8080."""
    return {
        "Id": CONTAINER_ID,
        "Name": "/web",
        "State": {"Running": True, "Pid": pid, "StartedAt": "2024-01-01T00:00:00Z"},
        "Config": {"Labels": {"PODMAN_SYSTEMD_UNIT": unit}, **config},
        "HostConfig": {"NetworkMode": "bridge"},
        "NetworkSettings": {
            "Networks": {"bridge": {"IPAddress": "10.244.5.2"}},
            "Ports": {"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}]},
        },
    }


async def until(condition: Callable[[], object]) -> None:
    """Wait until a condition holds. Raises TimeoutError."""
    async with asyncio.timeout(30):
        while not condition():
            await asyncio.sleep(0.005)
