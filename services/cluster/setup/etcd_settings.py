"""The settings of a member's etcd, as a drop-in that sorts before the owner's own."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from services.fleet.addresses import is_ip
from services.lib import files
from services.lib.machine.identity import CLIENT_PORT, PEER_NAME, PEER_PORT, Identity, member_url

DROP_IN = Path("/etc/systemd/system/etcd.service.d/10-cluster.conf")
_IPV6 = Path("/proc/net/if_inet6")


@dataclass(frozen=True, slots=True)
class InitialCluster:
    """How etcd starts while it has no data."""

    members: tuple[str, ...]
    """The addresses of all members, including this one."""
    existing: bool
    """Whether the member was added to a running cluster, and is not one of its founders."""
    token: str = ""
    """What makes the IDs of this cluster differ from those of another at the same addresses."""


def environment(identity: Identity, initial: InitialCluster | None = None) -> dict[str, str]:
    """Return etcd's variables. They name files, and contain no secret."""
    paths = identity.paths
    address = identity.address
    # Listen on IPv6 too if the address is an IPv6 address. A host name may resolve to one, so it
    # gets the same if the kernel has IPv6.
    ipv6 = ":" in address or (not is_ip(address) and _IPV6.exists())
    everywhere = ("0.0.0.0", "::") if ipv6 else ("0.0.0.0",)
    settings = {
        "NAME": address,
        "ADVERTISE_CLIENT_URLS": member_url(address, CLIENT_PORT),
        "LISTEN_CLIENT_URLS": ",".join(member_url(host, CLIENT_PORT) for host in everywhere),
        "TRUSTED_CA_FILE": str(paths.ca),
        "CERT_FILE": str(paths.certificate),
        "KEY_FILE": str(paths.key),
        "CLIENT_CERT_AUTH": "true",
        "STRICT_CERT_AUTH": "true",
        "INITIAL_ADVERTISE_PEER_URLS": member_url(address, PEER_PORT),
        "LISTEN_PEER_URLS": ",".join(member_url(host, PEER_PORT) for host in everywhere),
        "PEER_TRUSTED_CA_FILE": str(paths.ca),
        "PEER_CERT_FILE": str(paths.peer_certificate),
        "PEER_KEY_FILE": str(paths.key),
        "PEER_CLIENT_CERT_AUTH": "true",
        "PEER_CERT_ALLOWED_CN": PEER_NAME,
    }
    if initial is not None:
        peers = (f"{host}={member_url(host, PEER_PORT)}" for host in initial.members)
        settings["INITIAL_CLUSTER"] = ",".join(peers)
        settings["INITIAL_CLUSTER_STATE"] = "existing" if initial.existing else "new"
        settings["INITIAL_CLUSTER_TOKEN"] = initial.token
    return {f"ETCD_{name}": value for name, value in settings.items() if value}


def write_drop_in(variables: Mapping[str, str], path: Path = DROP_IN) -> None:
    """Write the drop-in. systemd must be reloaded afterwards. Raises OSError."""
    lines = (
        "# Written by fleet-join.service. Override it in a drop-in whose name sorts later.",
        "[Service]",
        *(f"Environment={name}={value}" for name, value in variables.items()),
    )
    path.parent.mkdir(parents=True, exist_ok=True)
    files.write(path, "".join(f"{line}\n" for line in lines).encode(), mode=0o644)
