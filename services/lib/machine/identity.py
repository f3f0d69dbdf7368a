"""A machine's place in a secure cluster, and the files that store it.

The state directory is the only live state. A machine belongs to a cluster once `cluster.json`
exists, so that file is written last. A machine keeps its one key for life, and renewal replaces
only certificates, one atomic write each. fleet writes these files, and any service may read them.

A *member* runs etcd and fleet's API, and a *worker* only uses those of the members. A *seed* is the
secret file with which a machine first joins.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from services.lib import files
from services.lib.errors import StrakeError

Role = Literal["member", "worker"]

CLIENT_PORT, PEER_PORT, API_PORT = 2379, 2380, 49153
"""The ports of a member: those of etcd, and that of fleet's API."""
MEMBER_SEED, WORKER_SEED = Path("/etc/fleet/member.json"), Path("/etc/fleet/join-token")
"""The secret files with which a config makes a machine a member or a worker."""
ADMIN_NAME = "root"
PEER_NAME = "etcd-peer"
MACHINE_PREFIX, USER_PREFIX = "machine:", "user:"
"""The common names of certificates, and their prefixes. Each is also an etcd user, except peers."""
DEFAULT_LIFETIME_S = 90 * 86400


class IdentityError(StrakeError):
    """The state directory cannot be read."""


@dataclass(frozen=True, slots=True)
class Paths:
    """The files of the state directory. Only the keys and `bootstrap` are secret."""

    directory: Path = Path("/var/lib/fleet/cluster")

    @property
    def settings(self) -> Path:
        """The `Identity`, as JSON."""
        return self.directory / "cluster.json"

    @property
    def ca(self) -> Path:
        """The bundle of trusted CAs. It has two while the CA is rotated."""
        return self.directory / "ca.crt"

    @property
    def key(self) -> Path:
        """The key of all of this machine's certificates. On a member, etcd can read it."""
        return self.directory / "machine.key"

    @property
    def certificate(self) -> Path:
        """The certificate for `machine:ID`. A member's is also a server certificate."""
        return self.directory / "machine.crt"

    @property
    def peer_certificate(self) -> Path:
        """On a member, the certificate for etcd's peer port."""
        return self.directory / "peer.crt"

    @property
    def root_certificate(self) -> Path:
        """On a member, a certificate for `root`, with which it creates its own etcd user."""
        return self.directory / "root.crt"

    @property
    def authority(self) -> Path:
        """On a member, the signing CA with its key, in PEM format."""
        return self.directory / "authority.pem"

    @property
    def bootstrap(self) -> Path:
        """On a member, what it stores in etcd when the cluster first starts, as JSON."""
        return self.directory / "bootstrap.json"

    @property
    def endpoints(self) -> Path:
        """`Identity.etcd_urls` as one comma-separated line, for etcdctl and the reboot lock."""
        return self.directory / "etcd-endpoints"

    @property
    def origin(self) -> Path:
        """The fingerprint of the CA in the seed, which identifies that seed after a rotation."""
        return self.directory / "origin"

    @property
    def problem(self) -> Path:
        """One line that says why the machine has not joined, for the login message."""
        return self.directory / "problem"


PATHS = Paths()


@dataclass(frozen=True, slots=True)
class Identity:
    """What a machine knows about its cluster without asking etcd."""

    name: str
    """The cluster's name."""
    role: Role
    members: tuple[str, ...]
    """The last known addresses of the members."""
    address: str = ""
    """The address at which other machines reach this member, and its name in etcd.

    It may be a host name. It is empty on a worker.
    """
    certificate_lifetime: int = DEFAULT_LIFETIME_S
    """In seconds."""
    metadata: Mapping[str, str] = field(default_factory=dict)
    """The metadata that came with the join token."""
    extra_names: tuple[str, ...] = ()
    """Further host names and addresses for the members' server certificates."""
    paths: Paths = PATHS

    @property
    def is_member(self) -> bool:
        return self.role == "member"

    @property
    def etcd_urls(self) -> tuple[str, ...]:
        """The client URLs of etcd. A member lists its own first."""
        return self._urls(CLIENT_PORT)

    @property
    def api_urls(self) -> tuple[str, ...]:
        """The URLs of the members' fleet API. A member lists its own first."""
        return self._urls(API_PORT)

    def _urls(self, port: int) -> tuple[str, ...]:
        own = ("127.0.0.1",) if self.is_member else ()
        others = (host for host in self.members if host != self.address)
        return tuple(member_url(host, port) for host in (*own, *others))

    def save(self) -> None:
        """Write `cluster.json`, keeping the keys that a later release added. Raises OSError."""
        try:
            stored = dict(json.loads(self.paths.settings.read_bytes()))
        except (FileNotFoundError, ValueError, TypeError):
            stored = {}
        stored |= {
            "name": self.name,
            "role": self.role,
            "members": self.members,
            "address": self.address,
            "certificate_lifetime": self.certificate_lifetime,
            "metadata": dict(self.metadata),
            "extra_names": self.extra_names,
        }
        files.write(self.paths.endpoints, f"{','.join(self.etcd_urls)}\n".encode(), mode=0o644)
        files.write(self.paths.settings, f"{json.dumps(stored, indent=2)}\n".encode(), mode=0o644)


def load(paths: Paths = PATHS) -> Identity | None:
    """Return this machine's identity, or None outside a secure cluster. Raises IdentityError."""
    try:
        stored = json.loads(paths.settings.read_bytes())
        if stored["role"] not in ("member", "worker"):
            raise ValueError(f"unknown role {stored['role']!r}")
        return Identity(
            name=stored["name"],
            role=stored["role"],
            members=tuple(stored["members"]),
            address=stored["address"],
            certificate_lifetime=int(stored["certificate_lifetime"]),
            metadata=dict(stored["metadata"]),
            extra_names=tuple(stored["extra_names"]),
            paths=paths,
        )
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise IdentityError(f"cannot read {paths.settings}: {error}") from error


def member_url(host: str, port: int) -> str:
    """Return the HTTPS URL of a port on a member."""
    return f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"
