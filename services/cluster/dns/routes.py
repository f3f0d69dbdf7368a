"""The API of service discovery."""

from __future__ import annotations

from services.cluster.dns import records
from services.cluster.dns.records import Record
from services.cluster.dns.zone import Zone
from services.fleet.api.access import Role
from services.fleet.api.routes import Json, Request, RequestError, Route, reply
from services.lib.transport.http import HttpResponse


def create(zone: Zone) -> list[Route]:
    """Return the routes. They show what this machine resolves, so they need no etcd."""

    async def list_endpoints(request: Request) -> HttpResponse:
        """List the units' DNS names, addresses and ports, as this machine resolves them."""
        if not zone.is_loaded:
            message = "this machine has not read the DNS records yet"
            raise RequestError(503, message, "see `journalctl -u fleet` for why it has no registry")
        unit = request.parameter("unitName")
        found = sorted(record for record in zone if unit in ("", record.unit))
        endpoints = [_endpoint(record, zone.domain) for record in found]
        return reply({"domain": zone.domain, "endpoints": endpoints})

    return [Route("GET", "endpoints", Role.VIEWER, list_endpoints, local=True)]


def _endpoint(record: Record, domain: str) -> Json:
    return {
        "name": f"{record.name}.{domain}",
        "service": f"{record.service}.{domain}",
        "target": f"{record.target}.{domain}",
        "unit": record.unit,
        "machineID": record.machine,
        "address": record.address,
        "ports": records.to_json(record)["ports"],
    }
