"""The seed: the one secret file with which a config makes a machine a member or a worker.

A worker's seed is a join token. A member's is a `MemberSeed`, which has the cluster's settings and
the CA's private key.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from services.cluster.ca import token
from services.cluster.ca.records import Trust
from services.cluster.ca.token import Token
from services.fleet import addresses
from services.lib.errors import StrakeError
from services.lib.machine.identity import (
    DEFAULT_LIFETIME_S,
    MEMBER_SEED,
    PATHS,
    WORKER_SEED,
    Identity,
    IdentityError,
    Paths,
)
from services.lib.text import textfile

DIRECTORY = MEMBER_SEED.parent
MEMBER_FILE = MEMBER_SEED.name
WORKER_FILE = WORKER_SEED.name


class SeedError(StrakeError):
    """A seed is invalid. The message never quotes it."""


@dataclass(frozen=True, slots=True)
class Bootstrap:
    """What the members store in etcd once, when the cluster first starts."""

    token_id: str = ""
    """The ID of the first join token. Empty if there is none."""
    token_hash: str = ""
    token_expires: int = 0
    """In seconds since the epoch. 0 means never."""
    token_metadata: Mapping[str, str] = field(default_factory=dict)
    grants: tuple[str, ...] = ()
    """The key prefixes that every worker may read and write."""
    network: Mapping[str, Any] | None = None
    """flannel's network configuration, or None without a container network."""
    admin_public_key: str = ""
    admin_proof: str = ""
    admin_expires: int = 0
    """The administrator's enrollment: its key, the hash of its renewal secret, and its expiry."""
    bound_groups: bool = False
    """Whether a worker's own metadata is ignored when group configs are selected for it.

    Only the metadata from its join token or from an administrator then counts.
    """

    def to_json(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in self.__dataclass_fields__}

    @classmethod
    def from_json(cls, stored: Mapping[str, Any]) -> Bootstrap:
        known = {name: stored[name] for name in cls.__dataclass_fields__ if name in stored}
        known["grants"] = tuple(stored.get("grants", ()))
        return cls(**known)


def load_bootstrap(paths: Paths = PATHS) -> Bootstrap:
    """Return a member's `Bootstrap`, which is empty if it has none. Raises IdentityError."""
    try:
        return Bootstrap.from_json(json.loads(paths.bootstrap.read_bytes()))
    except FileNotFoundError:
        return Bootstrap()
    except (OSError, ValueError, TypeError) as error:
        raise IdentityError(f"cannot read {paths.bootstrap}: {error}") from error


@dataclass(frozen=True, slots=True)
class MemberSeed:
    """Everything that a machine needs to become a member. It is the same for all of them."""

    name: str
    members: tuple[str, ...]
    """The members' addresses. Empty with `discovery`."""
    authority: str = field(repr=False)
    """The signing CA with its key, as `ClusterCa.encode` writes it."""
    bundle: str = field(repr=False)
    """The trusted CAs."""
    certificate_lifetime: int = DEFAULT_LIFETIME_S
    extra_names: tuple[str, ...] = ()
    discovery: str = field(default="", repr=False)
    size: int = 0
    """With `discovery`, the number of members. 0 leaves it to the discovery service."""
    subnet: str = ""
    """The subnet in which a member that is not listed in `members` has its address."""
    running: bool = False
    """Whether the cluster was already running when the seed was made. If so, the machine must join
    that cluster, and never create a new one."""
    bootstrap: Bootstrap = field(default_factory=Bootstrap)

    @property
    def ca_fingerprint(self) -> str:
        return token.fingerprint(self.authority)

    def encode(self) -> str:
        stored = {name: getattr(self, name) for name in self.__dataclass_fields__}
        stored["bootstrap"] = self.bootstrap.to_json()
        # The seed may be embedded in a cloud-config, where `$private_ipv4` and the like are
        # replaced. So `$` is written as a JSON escape.
        return json.dumps(stored, indent=1).replace("$", "\\u0024") + "\n"

    @classmethod
    def decode(cls, text: str) -> MemberSeed:
        """Parse the result of `encode`, ignoring the keys of later releases. Raises SeedError."""
        try:
            stored = json.loads(text)
            seed = cls(
                name=str(stored["name"]),
                members=tuple(map(addresses.parse, stored["members"])),
                authority=stored["authority"],
                bundle=stored["bundle"],
                certificate_lifetime=int(stored["certificate_lifetime"]),
                extra_names=tuple(map(addresses.parse, stored["extra_names"])),
                discovery=str(stored["discovery"]),
                size=int(stored["size"]),
                subnet=stored["subnet"] and str(ip_network(stored["subnet"])),
                running=bool(stored["running"]),
                bootstrap=Bootstrap.from_json(stored["bootstrap"]),
            )
            trusted = seed.ca_fingerprint in token.fingerprints(seed.bundle)
            if trusted and (seed.members or seed.discovery):
                return seed
        except (ValueError, KeyError, TypeError, AttributeError):
            pass
        raise SeedError("the member seed is incomplete or damaged", "use an unchanged member.yaml")


def subnet_file(paths: Paths) -> Path:
    """Return the file in which a member keeps `MemberSeed.subnet`."""
    return paths.directory / "subnet"


def own_subnet(paths: Paths, directory: Path = DIRECTORY) -> str:
    """Return a member's `MemberSeed.subnet`, or "" if it has none. Raises OSError.

    A member that was set up by an older release has no `subnet_file`, so its seed is read instead.
    """
    with suppress(FileNotFoundError):
        return subnet_file(paths).read_text().strip()
    with suppress(StrakeError):
        if isinstance(found := load(directory), MemberSeed):
            return found.subnet
    return ""


def of_running(own: Identity, trust: Trust) -> MemberSeed:
    """Return the seed for further members of this member's cluster. Raises OSError."""
    return MemberSeed(
        own.name,
        trust.members,
        own.paths.authority.read_text(),
        trust.bundle,
        own.certificate_lifetime,
        own.extra_names,
        subnet=own_subnet(own.paths),
        running=True,
    )


def load(directory: Path = DIRECTORY) -> MemberSeed | Token | None:
    """Return this machine's seed, if it has one, and hide it from other users.

    Raises StrakeError.
    """
    member = directory / MEMBER_FILE
    worker = directory / WORKER_FILE
    present = [path for path in (member, worker) if path.exists()]
    for path in present:
        if path.stat().st_mode & 0o077:
            path.chmod(0o600)
    if len(present) > 1:
        raise SeedError(f"both {member} and {worker} exist", "remove the one that does not apply")
    if not present:
        return None
    text = textfile.read(present[0])
    try:
        return MemberSeed.decode(text) if member in present else token.parse(text)
    except StrakeError as error:
        raise SeedError(f"{present[0]}: {error.message}", error.hint) from None
