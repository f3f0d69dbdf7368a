"""The files of a new cluster: its configs, and its administrator's credentials.

A *member* is a machine that runs etcd, and a *worker* joins the cluster with a token.

The members' config carries a `MemberSeed`, which has the cluster's settings and its CA. The seed's
`Bootstrap` is what the members store in etcd when the cluster first starts, such as the hash of the
first join token.
"""

from __future__ import annotations

import json
import math
import re
import shutil
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

from services.cluster.ca import grants, proof, token
from services.cluster.ca.issuer import ClusterCa
from services.cluster.ca.records import USER_LIFETIME_S
from services.cluster.ca.seed import Bootstrap, MemberSeed
from services.cluster.flannel import network_config
from services.cluster.setup import configs, env_file
from services.cluster.setup.env_file import CA_FILE, CERTIFICATE_FILE, ENV_FILE, KEY_FILE
from services.fleet import addresses
from services.fleet.registry.store import PREFIX
from services.fleet.unit import metadata
from services.lib import files
from services.lib.certificates import pki
from services.lib.errors import StrakeError
from services.lib.machine.identity import ADMIN_NAME, DEFAULT_LIFETIME_S

DEFAULT_NETWORK = "10.244.0.0/16"
MIN_LIFETIME_S = 60
_RESERVED = {
    "0.0.0.0/8": "addresses that cannot be used",
    "10.88.0.0/16": "podman's default network",
    "10.89.0.0/16": "the networks that podman creates",
    "172.17.0.0/16": "Docker's default network",
    "127.0.0.0/8": "the loopback addresses",
    "169.254.0.0/16": "the link-local addresses, where the cluster's DNS server is",
    "224.0.0.0/3": "multicast and reserved addresses",
}
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")


class CreationError(StrakeError):
    """The description of a cluster is invalid, or its files cannot be written."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The owner's choices for a new cluster."""

    directory: Path
    """Where the files go. Its last component is the cluster's name."""
    members: tuple[str, ...] = ()
    discovery: str = ""
    """The URL of a discovery service, at which the members find each other, or ""."""
    size: int = 0
    """With `discovery`, the number of founding members. With 0, the service is asked for it."""
    subnet: str = ""
    """The subnet in which a member with several addresses chooses its own, or ""."""
    extra_names: tuple[str, ...] = ()
    """Further host names and addresses for the members' certificates."""
    ssh_keys: tuple[str, ...] = ()
    certificate_lifetime: int = DEFAULT_LIFETIME_S
    token_lifetime: float = 86400
    """In seconds. 0 means that the token never expires."""
    metadata: Mapping[str, str] = field(default_factory=dict)
    """The metadata of the workers that join with the first token."""
    grants: tuple[str, ...] = ()
    """The prefixes of the etcd keys that workers may use."""
    network: str = DEFAULT_NETWORK
    """The container network, or empty for none."""
    backend: str = "vxlan"
    butane: bool = False

    @property
    def name(self) -> str:
        return self.directory.name

    @property
    def member_file(self) -> str:
        return "member.bu" if self.butane else "member.yaml"

    @property
    def worker_file(self) -> str:
        return "worker.bu" if self.butane else "worker.yaml"

    @property
    def network_config(self) -> dict[str, Any] | None:
        """flannel's configuration."""
        config = {"Network": self.network, "Backend": {"Type": self.backend}}
        return config if self.network else None

    def check(self) -> None:
        """Raise StrakeError if the plan cannot work."""
        if not _NAME.fullmatch(self.name):
            raise CreationError(
                f"{self.name!r} is not a valid name for a cluster",
                "use up to 63 letters, digits, dots, hyphens and underscores",
            )
        if self.directory.exists() or self.directory.is_symlink():
            raise CreationError(
                f"{self.directory} already exists",
                "it may hold the only keys of a cluster: choose another name, or move it away",
            )
        if not self.directory.parent.is_dir():
            raise CreationError(f"the directory {self.directory.parent} does not exist")
        if self.certificate_lifetime < MIN_LIFETIME_S:
            raise CreationError("a certificate's lifetime must be at least one minute")
        for prefix in self.grants:
            grants.check(prefix, PREFIX)
        for key, value in self.metadata.items():
            try:
                metadata.check(key, value)
            except ValueError as error:
                raise CreationError(f"--metadata: {error}") from None
        self._check_members()
        if self.network:
            self._check_network()

    def _check_members(self) -> None:
        for index, host in enumerate(self.members):
            if host in self.members[:index]:
                raise CreationError(f"the member {host} is listed twice")
            ip = ip_address(host) if addresses.is_ip(host) else None
            local = ip.is_loopback if ip else host == "localhost"
            is_special = ip and (ip.is_unspecified or ip.is_multicast or ip.is_link_local)
            if is_special or (local and len(self.members) > 1):
                raise CreationError(f"other machines cannot reach a member at {host}")

    def _check_network(self) -> None:
        ips = [ip_address(host) for host in self.members if addresses.is_ip(host)]
        if any(ip.version == 6 for ip in ips) or ":" in self.subnet:
            raise CreationError(
                "the container network needs members with IPv4 addresses", "pass --no-network"
            )
        network = network_config.parse(json.dumps(self.network_config).encode()).network
        if inside := [ip for ip in ips if ip in network]:
            raise CreationError(
                f"the container network {network} contains the member {inside[0]}",
                "choose a range that your machines do not use, with --network",
            )
        taken = ({self.subnet: "the members' subnet"} if self.subnet else {}) | _RESERVED
        for cidr, what in taken.items():
            if network.overlaps(ip_network(cidr)):
                raise CreationError(
                    f"the container network {network} overlaps {cidr}, {what}",
                    "choose another range with --network",
                )


def longest_lifetime(authority: ClusterCa, now: float) -> int:
    """Return the seconds for which a CA, and those that have signed it, remain valid."""
    chain = pki.load_certificates(authority.certificate + authority.chain)
    return int(min(certificate.not_valid_after_utc.timestamp() for certificate in chain) - now)


def render(plan: Plan, authority: ClusterCa, now: float) -> tuple[dict[str, str], Bootstrap]:
    """Return the contents of a new cluster's files by name, and what its members will store."""
    first_token = token.generate(authority.fingerprint, plan.members, plan.discovery)
    key = pki.new_key()
    public_key = pki.public_key(key)
    certificate = authority.issue_user(public_key, ADMIN_NAME, now, USER_LIFETIME_S)
    bootstrap = Bootstrap(
        token_id=first_token.id,
        token_hash=first_token.hash,
        token_expires=math.ceil(now + plan.token_lifetime) if plan.token_lifetime else 0,
        token_metadata=dict(plan.metadata),
        grants=plan.grants,
        network=plan.network_config,
        admin_public_key=public_key,
        admin_proof=proof.digest(key.encode()),
        admin_expires=int(pki.describe(certificate).not_after),
        bound_groups=True,  # A worker cannot get a group's config by reporting its own metadata.
    )
    seed = MemberSeed(
        name=plan.name,
        members=plan.members,
        authority=authority.encode(),
        bundle=authority.certificate,
        certificate_lifetime=plan.certificate_lifetime,
        extra_names=plan.extra_names,
        discovery=plan.discovery,
        size=plan.size,
        subnet=plan.subnet,
        bootstrap=bootstrap,
    )
    has_network = bool(plan.network)
    contents = {
        plan.member_file: configs.member_config(
            seed, plan.ssh_keys, has_network, butane=plan.butane
        ),
        plan.worker_file: configs.worker_config(
            first_token.encode(), plan.ssh_keys, has_network, butane=plan.butane
        ),
        CA_FILE: authority.certificate,
        CERTIFICATE_FILE: certificate,
        KEY_FILE: key,
        env_file.PASSPHRASE_FILE: env_file.new_passphrase(),
        ENV_FILE: env_file.render(
            plan.name, plan.directory, authority.fingerprint, plan.members, plan.discovery
        ),
        ".gitignore": "*\n",
    }
    return contents, bootstrap


def write(directory: Path, contents: Mapping[str, str]) -> None:
    """Create a private directory with all of the files, or nothing. Raises CreationError."""
    try:
        staging = Path(tempfile.mkdtemp(prefix=f".{directory.name}.", dir=directory.parent))
        try:
            for name, text in contents.items():
                files.write(staging / name, text.encode(errors="surrogateescape"), mode=0o600)
            staging.rename(directory)
        except BaseException:
            shutil.rmtree(staging, ignore_errors=True)
            raise
        files.sync_directory(directory.parent)
    except OSError as error:
        raise CreationError(f"cannot create {directory}: {error.strerror}") from error
