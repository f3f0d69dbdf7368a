"""The Azure provider: the Instance Metadata Service (IMDS), and check-in with the wire server.

Azure reboots a machine that does not report ready to the wire server after its first boot.
`--custom-data` is delivered on a CD instead of through IMDS; see `ovf`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Generator, Sequence

from services.config.sources.client import RETRYABLE, Client, Provider, Request
from services.config.sources.decoding import (
    as_text,
    from_base64,
    get_list,
    get_str,
    lookup,
    parse_json,
)
from services.config.sources.metadata import (
    Metadata,
    SourceError,
    nonempty_addresses,
    valid_hostname,
    valid_keys,
)

WIRE_SERVER = ("http://168.63.129.16",)
_INSTANCE = "metadata/instance?api-version=2021-02-01&format=json"
_LOAD_BALANCER = "metadata/loadbalancer?api-version=2020-10-01&format=json"
_IMDS = {"Metadata": "true"}
_RETRYABLE = RETRYABLE | {404, 410}
"""The statuses to retry. 404 and 410 mean that the service does not know the machine yet."""
_WIRE = {"x-ms-version": "2012-11-30", "x-ms-agent-name": "configure"}
_READY = """\
<?xml version="1.0" encoding="utf-8"?>
<Health>
  <GoalStateIncarnation>{Incarnation}</GoalStateIncarnation>
  <Container>
    <ContainerId>{ContainerId}</ContainerId>
    <RoleInstanceList>
      <Role>
        <InstanceId>{InstanceId}</InstanceId>
        <Health><State>Ready</State></Health>
      </Role>
    </RoleInstanceList>
  </Container>
</Health>
"""


def provider(macs: Callable[[], Sequence[str]] = tuple) -> Provider:
    """Request the instance document, and the public addresses that it lacks.

    `macs` returns the machine's MAC addresses, starting with that of the primary interface.
    """
    notes: list[str] = []
    request = Request(_INSTANCE, headers=_IMDS, retryable=_RETRYABLE)
    document = parse_json((yield request), notes)
    compute = lookup(document, "compute")
    # The portal breaks long keys into lines.
    lines = [
        "".join(get_str(key, "keyData").split("\n")) for key in get_list(compute, "publicKeys")
    ]
    keys, key_notes = valid_keys(line.replace("\r", "") for line in lines)
    interface = _primary(get_list(document, "network", "interface"), macs())
    addresses = nonempty_addresses(
        private_ipv4=get_str(interface, "ipv4", "ipAddress", 0, "privateIpAddress"),
        public_ipv4=get_str(interface, "ipv4", "ipAddress", 0, "publicIpAddress"),
        private_ipv6=get_str(interface, "ipv6", "ipAddress", 0, "privateIpAddress"),
    )
    if addresses and ("public_ipv4" not in addresses or "private_ipv6" in addresses):
        # The instance document lacks public IPv6 addresses, and all those of the Standard SKU. The
        # load balancer's document has them. Its status is 404 if there are none.
        balancer = yield Request(_LOAD_BALANCER, headers=_IMDS, is_optional=True)
        addresses = _public_addresses(parse_json(balancer, notes), addresses) | addresses
    user_data = get_str(compute, "userData")
    return Metadata(
        platform="azure",
        instance_id=get_str(compute, "vmId"),
        user_data=from_base64(user_data, notes) if user_data else None,
        hostname=valid_hostname(
            get_str(compute, "osProfile", "computerName") or get_str(compute, "name")
        ),
        keys=keys,
        addresses=addresses,
        notes=(*notes, *key_notes),
    )


def _primary(interfaces: Sequence[object], macs: Sequence[str]) -> object:
    """Return the primary interface. Azure lists the interfaces in no particular order."""
    by_mac = {get_str(item, "macAddress").lower(): item for item in interfaces}
    known = (by_mac.get(mac.replace(":", "")) for mac in macs)
    return next(filter(None, known), interfaces[0] if interfaces else None)


def _public_addresses(document: object, addresses: dict[str, str]) -> dict[str, str]:
    """Return the public addresses that are mapped to the private ones in `addresses`."""
    public = {}
    for item in get_list(document, "loadbalancer", "publicIpAddresses"):
        private = get_str(item, "privateIpAddress").strip("[]")
        public[private] = get_str(item, "frontendIpAddress").strip("[]")
    return nonempty_addresses(
        public_ipv4=public.get(addresses.get("private_ipv4", "none")),
        public_ipv6=public.get(addresses.get("private_ipv6", "none")),
    )


def report_ready(client: Client) -> None:
    """Report to the wire server that this machine has booted.

    Raises:
        SourceError: the report was not accepted, so Azure will reboot the machine.
    """
    response = None
    report = _report()
    try:
        while True:
            response = client.send(report.send(response))
    except StopIteration:
        return


def _report() -> Generator[Request, bytes | None]:
    """Request the goal state, and then post a report that repeats its three identifiers."""
    state = as_text((yield Request("machine/?comp=goalstate", headers=_WIRE, retryable=_RETRYABLE)))
    names = ("Incarnation", "ContainerId", "InstanceId")
    values = {name: re.search(rf"<{name}>\s*([^<>]+?)\s*</{name}>", state) for name in names}
    missing = [name for name, value in values.items() if value is None]
    if missing:
        raise SourceError(f"the wire server's goal state has no {' and no '.join(missing)}")
    ready = _READY.format(**{name: value[1] for name, value in values.items() if value})
    headers = {**_WIRE, "Content-Type": "text/xml;charset=utf-8"}
    yield Request("machine/?comp=health", "POST", headers, ready.encode(), _RETRYABLE)
