"""What a secure cluster stores under the registry's prefix. Values are JSON.

    cluster/bootstrapped   a marker that the initial settings in the members' config are stored: the
                           first token, the workers' access to etcd, and the container network
    cluster/bound-groups   a marker that a worker gets a group's config only through metadata from
                           its token or an administrator, and not through metadata that it reports
    cluster/trust          `Trust`; the only key here that workers can read
    cluster/rotation       `Rotation`, while the CA is rotated
    cluster/tokens/ID      `JoinToken`
    cluster/machines/ID    `Enrollment` of a member or a worker; it remains after an eviction
    cluster/users/NAME     `Enrollment` of a person; it remains after a revocation
    cluster/status/ID      `Status`, which each machine writes about itself
    cluster/status/ID/role `RoleOrder`, which that machine can only read
    conflicts/clone/IP     says that the machine at IP is a clone of a member. The value is that
                           member's address, as plain text. The key expires
    conflicts/successor/IP a marker that IP runs a restored copy of this cluster; it expires

Times are seconds since the epoch, and a CA is named by its fingerprint. Decoding ignores unknown
JSON keys.
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterable, Mapping
from copy import copy
from dataclasses import asdict, dataclass, field, fields
from typing import Any, Self

from services.cluster.ca import token
from services.fleet.registry import Change, Guard, Item, Store, changes
from services.lib.machine.identity import ADMIN_NAME, MACHINE_PREFIX, USER_PREFIX

PREFIX = "cluster/"
BOOTSTRAPPED = "cluster/bootstrapped"
TRUST = "cluster/trust"
ROTATION = "cluster/rotation"
TOKENS = "cluster/tokens/"
MACHINES = "cluster/machines/"
USERS = "cluster/users/"
STATUS = "cluster/status/"
BOUND_GROUPS = "cluster/bound-groups"
CLONES = "conflicts/clone/"
SUCCESSORS = "conflicts/successor/"
AWAITED = "awaited"
"""A field of a worker's registration in fleet. A restore of etcd sets it, to say that the worker
has not been heard from since. The worker removes it when it registers again."""
MEMBER = "member"
WORKER = "worker"
USER_ROLES = ("viewer", "operator", "admin")
USER_LIFETIME_S = 365 * 86400


@dataclass(frozen=True, slots=True)
class Record:
    """A stored value. Every field has a default, whose type is the field's."""

    def to_json(self) -> dict[str, Any]:
        return asdict(self)

    def encode(self) -> bytes:
        return changes.dump(self.to_json())

    @classmethod
    def decode(cls, value: bytes) -> Self:
        """Raises ValueError."""
        try:
            return cls.from_json(json.loads(value))
        except RecursionError:
            raise ValueError("too deeply nested") from None

    @classmethod
    def from_json(cls, stored: object) -> Self:
        """Raises ValueError."""
        if not isinstance(stored, dict):
            raise ValueError("not an object")
        defaults = cls()
        names = [declared.name for declared in fields(cls) if declared.name in stored]
        return cls(**{name: _like(getattr(defaults, name), stored[name], name) for name in names})


def _like(default: object, value: object, name: str) -> Any:
    """Convert a JSON value to the type of `default`. Collections hold only strings."""
    match default, value:
        case (str(), str()) | (bool(), bool()) | (int(), int()):
            return value
        # The floats are times, in seconds since the epoch. 1e11 is beyond the year 5000.
        case float(), int() | float() if abs(value) < 1e11 and math.isfinite(value):
            return float(value)
        case tuple(), list() if all(isinstance(entry, str) for entry in value):
            return tuple(value)
        case dict(), dict() if all(isinstance(entry, str) for entry in value.values()):
            return value
    raise ValueError(f"{name} has an invalid value")


@dataclass(frozen=True, slots=True)
class Trust(Record):
    """What every machine has to know about the cluster."""

    bundle: str = ""
    """The trusted CAs, in PEM format. There are two during a rotation."""
    issuer: str = ""
    """The CA that signs new certificates."""
    members: tuple[str, ...] = ()
    """The members' addresses."""
    retired: tuple[str, ...] = ()
    """The cluster's earlier CAs."""
    succession: str = ""
    """Each later CA, signed by the one before it, for clients that have missed rotations."""

    @property
    def cas(self) -> tuple[str, ...]:
        return tuple(token.fingerprints(self.bundle))


@dataclass(frozen=True, slots=True)
class Rotation(Record):
    """The CA that is being introduced."""

    ca: str = ""
    sealed: str = field(default="", repr=False)
    """The new CA's certificate and private key. The private key is encrypted with a password
    derived from the old CA's key, so that a backup of etcd does not reveal it."""


@dataclass(frozen=True, slots=True)
class JoinToken(Record):
    """A token that has not been revoked."""

    hash: str = field(default="", repr=False)
    created: float = 0.0
    expires: float = 0.0
    """0 means never."""
    metadata: Mapping[str, str] = field(default_factory=dict)
    limit: int = 0
    """How many machines may join with it. 0 means any number."""
    used: int = 0

    def problem(self, now: float) -> str:
        """Return why no machine can join with this token, or ""."""
        if 0 < self.expires <= now:
            return "expired"
        return "used up" if 0 < self.limit <= self.used else ""


@dataclass(frozen=True, slots=True)
class Enrollment(Record):
    """The key of a machine or a person, and the last certificate that was issued for it."""

    role: str = ""
    """`member` or `worker` for a machine, and `viewer`, `operator` or `admin` for a person."""
    public_key: str = ""
    proof: str = field(default="", repr=False)
    """The hash of the secret with which the client renews its certificate. The client derives that
    secret from its private key."""
    expires: float = 0.0
    issuer: str = ""
    """The CA that signed the last certificate. For an evicted member, this is instead the newest
    CA whose private key the member may have."""
    revoked: float = 0.0
    """When the machine was evicted or the person's access was revoked. 0 if it was not."""
    until: float = 0.0
    """When a person's access ends. 0 means never."""
    hostname: str = ""
    address: str = ""
    token: str = ""
    """The ID of the token with which a worker joined."""
    metadata: Mapping[str, str] = field(default_factory=dict)
    """The metadata of that token."""
    etcd_id: str = ""
    """A member's ID in etcd, in decimal."""
    cleared: bool = False
    """Whether everything that an evicted machine had in etcd has been removed."""
    knows: str = ""
    """The newest CA whose private key this worker may have, or "" if it never had one.

    A worker has such a key if it was a member, or if it has accepted an order to become one.
    """
    demoted: bool = False
    """Whether this worker was a member."""

    def has_valid_certificate(self, trust: Trust, now: float) -> bool:
        """Return whether TLS still accepts a certificate for this key.

        A member can sign a new certificate for itself at any time, so `expires` is ignored for it.
        """
        return self.issuer in trust.cas and (self.role == MEMBER or now < self.expires)


@dataclass(frozen=True, slots=True)
class Status(Record):
    """The certificate and the CAs that a machine has installed."""

    expires: float = 0.0
    issuer: str = ""
    trusts: tuple[str, ...] = ()
    error: str = ""
    """Why the last renewal failed."""


@dataclass(frozen=True, slots=True)
class RoleOrder(Record):
    """An administrator's order that a machine become a member or a worker."""

    role: str = ""
    until: float = 0.0
    """When the order expires."""
    accepted: bool = False
    """Whether the machine has begun to carry the order out. It cannot be withdrawn after that."""


def role_order_key(machine_id: str) -> str:
    return f"{STATUS}{machine_id}/role"


def enrollment_key(common_name: str) -> str:
    """Return the key of the `Enrollment` for a certificate's common name.

    A machine's common name is `MACHINE_PREFIX` and its ID. A person's is `USER_PREFIX` and the
    name, except that `ADMIN_NAME` has no prefix. Any other common name gives "".
    """
    if common_name.startswith(MACHINE_PREFIX):
        return MACHINES + common_name.removeprefix(MACHINE_PREFIX)
    name = common_name.removeprefix(USER_PREFIX)
    return USERS + name if user_common_name(name) == common_name else ""


def user_common_name(name: str) -> str:
    return name if name == ADMIN_NAME else USER_PREFIX + name


class State:
    """The decoded records, as read from etcd. A value that cannot be decoded counts as absent."""

    def __init__(self, items: Iterable[Item] = ()) -> None:
        self.trust = Trust()
        self.rotation: Rotation | None = None
        self.tokens: dict[str, JoinToken] = {}
        self.machines: dict[str, Enrollment] = {}
        self.users: dict[str, Enrollment] = {}
        self.statuses: dict[str, Status] = {}
        self._revisions: dict[str, int] = {}
        self.others: dict[str, bytes] = {}
        """The raw values of the keys outside `cluster/` that were read, such as `machines/ID`."""
        self.apply(items)

    def apply(self, items: Iterable[Item]) -> None:
        """Take in keys from etcd. An item whose value is None is a deletion."""
        tables: dict[str, tuple[dict[str, Any], type[Record]]] = {
            TOKENS: (self.tokens, JoinToken),
            MACHINES: (self.machines, Enrollment),
            USERS: (self.users, Enrollment),
            STATUS: (self.statuses, Status),
        }
        for item in items:
            if item.value is None:
                self._revisions.pop(item.key, None)
            else:
                self._revisions[item.key] = item.revision
            prefix, slash, name = item.key.rpartition("/")
            if item.key == TRUST:
                self.trust = _decode(Trust, item) or Trust()
            elif item.key == ROTATION:
                self.rotation = _decode(Rotation, item)
            elif prefix + slash in tables:
                table, kind = tables[prefix + slash]
                if record := _decode(kind, item):
                    table[name] = record
                else:
                    table.pop(name, None)
            elif item.value is not None and not item.key.startswith(PREFIX):
                self.others[item.key] = item.value

    def copy(self) -> State:
        """Return a copy that later changes do not affect."""
        other = State()
        vars(other).update({name: copy(value) for name, value in vars(self).items()})
        return other

    def enrollment(self, common_name: str) -> Enrollment | None:
        prefix, slash, name = enrollment_key(common_name).rpartition("/")
        tables = {MACHINES: self.machines, USERS: self.users}
        return tables.get(prefix + slash, {}).get(name)

    def has(self, key: str) -> bool:
        return key in self._revisions

    def change(self, values: Mapping[str, Record | None], *also_unchanged: str) -> Change:
        """Build a transaction that writes `values`, in which None deletes a key.

        The transaction fails if one of those keys, or of `also_unchanged`, has changed in etcd
        since this state was read.
        """
        keys = dict.fromkeys((*values, *also_unchanged))
        return Change(
            guards=tuple(Guard(key, revision=self._revisions.get(key, 0)) for key in keys),
            puts=tuple((key, record.encode()) for key, record in values.items() if record),
            deletes=tuple(key for key, record in values.items() if not record),
        )


def _decode(kind: type[Record], item: Item) -> Any:
    try:
        return None if item.value is None else kind.decode(item.value)
    except ValueError:
        return None


async def read(store: Store, *keys: str) -> State:
    """Read `keys`, or all keys below cluster/ if none are given. Raises StoreError."""
    if keys:
        return State((await store.get(keys)).values())
    items, _revision = await store.read(PREFIX)
    return State(items)


async def commit(store: Store, change: Change) -> bool:
    """Run a transaction, and return whether its guards held. Raises StoreError."""
    return (await store.commit([change]))[0]
