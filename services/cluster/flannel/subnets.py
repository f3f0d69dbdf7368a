"""flannel's keys in etcd: reading and watching them, and acquiring and releasing leases.

`subnets/NAME` is a subnet's lease, and `owners/NAME` has the ID of the machine that leased it last.
A `Claim` is a machine's request for a subnet. In a secure cluster, a worker may write only the key
of its own lease, so each change of a lease also changes those permissions.

An *etcd lease* is something else: it gives the key of a subnet's lease its TTL. A *reservation* is
a subnet's lease without one.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass
from ipaddress import IPv4Network
from typing import Protocol

from services.cluster.flannel import allocation, leases, network_config
from services.cluster.flannel.allocation import (
    CONFIG,
    OWNERS,
    SUBNETS,
    Claim,
    Entry,
    Snapshot,
)
from services.cluster.flannel.leases import Endpoint
from services.etcd.client.gateway import GatewayClient
from services.etcd.client.json_api import Json
from services.fleet.registry.store import StoreError

PREFIX = "/coreos.com/network"
TTL_S = 24 * 3600
_ATTEMPTS = 10


class Permissions(Protocol):
    """The workers' write permissions in a secure cluster. Methods may raise StoreError."""

    async def grant_key(self, machine_id: str, key: str, /) -> None: ...

    async def revoke_key(self, machine_id: str, key: str, /) -> None: ...


@dataclass(frozen=True, slots=True)
class Acquired:
    """A machine's subnet, and a revision at which etcd has the lease."""

    subnet: IPv4Network
    revision: int


class Subnets:
    """The keys below a prefix. Every method may raise StoreError."""

    def __init__(
        self, etcd: GatewayClient, prefix: str = PREFIX, permissions: Permissions | None = None
    ) -> None:
        self._etcd = etcd
        self._permissions = permissions
        self._secure = permissions is not None
        self.prefix = f"{prefix.rstrip('/')}/"
        # All keys below the prefix. "0" is the character after "/".
        self._range = {"key": self._key(""), "range_end": _base64(f"{self.prefix[:-1]}0".encode())}

    async def read(self) -> Snapshot:
        """Return all keys."""
        result = await self._etcd.call("kv/range", self._range)
        entries = {self._name(kv): _entry(kv) for kv in result.get("kvs", ())}
        return Snapshot(entries, int(result["header"]["revision"]))

    async def watch(self, snapshot: Snapshot) -> AsyncGenerator[None]:
        """Keep a snapshot current, and yield after each change."""
        request = {"create_request": {**self._range, "start_revision": str(snapshot.revision + 1)}}
        async with aclosing(self._etcd.stream("watch", request)) as responses:
            async for response in responses:
                if response.get("canceled"):
                    raise StoreError(f"etcd: {response.get('cancel_reason') or 'the watch ended'}")
                for event in response.get("events", ()):
                    if event.get("type") == "DELETE":
                        snapshot.entries.pop(self._name(event["kv"]), None)
                    else:
                        snapshot.entries[self._name(event["kv"])] = _entry(event["kv"])
                    snapshot.revision = int(event["kv"]["mod_revision"])
                if response.get("events"):
                    yield

    async def acquire(self, claim: Claim) -> Acquired:
        """Give a machine a lease, or update its lease. Nothing is written if it is current.

        Raises:
            ConfigError, ExhaustedError: there is no subnet to give.
        """
        for _ in range(_ATTEMPTS):
            snapshot = await self.read()
            if CONFIG not in snapshot.entries:
                raise StoreError(f"{self.prefix}{CONFIG} does not exist")
            config = network_config.parse(snapshot.entries[CONFIG].value)
            choice = allocation.choose(snapshot, config, claim, secure=self._secure)
            name = leases.name_of(choice.subnet)
            await self._revoke_outdated(snapshot, claim, name, choice.dropped)
            if revision := await self._write(snapshot, claim, name, choice.dropped):
                if self._permissions is not None:
                    await self._permissions.grant_key(claim.machine, self.prefix + SUBNETS + name)
                return Acquired(choice.subnet, revision)
        raise StoreError(f"other machines were faster in {_ATTEMPTS} attempts to lease a subnet")

    async def renew(self, lease: int) -> int:
        """Reset the TTL of an etcd lease, and return it. It is 0 if the lease has expired."""
        response = await self._etcd.call("lease/keepalive", {"ID": str(lease)})
        return max(0, int(response["result"].get("TTL", 0)))

    async def release(self, machine: str) -> None:
        """Delete the leases of a machine, and the keys that name it as a subnet's last owner.

        If someone else has leased such a subnet since, that lease stays.
        """
        snapshot = await self.read()
        for name, owner in snapshot.under(OWNERS).items():
            if snapshot.last_owner(name) == machine:
                await self._revoke(machine, name)
                held = allocation.holds(snapshot, name, machine, secure=self._secure)
                keys = (OWNERS + name, SUBNETS + name) if held else (OWNERS + name,)
                await self._transact({OWNERS + name: owner.modified}, puts=[], deletes=keys)

    async def _revoke_outdated(
        self, snapshot: Snapshot, claim: Claim, name: str, dropped: Sequence[str]
    ) -> None:
        # Take away the write permissions that no longer apply: that of another machine that had
        # the chosen subnet before, and those for the subnets that this machine gives up.
        for subnet_name in (name, *dropped):
            owner = snapshot.last_owner(subnet_name)
            keeps_permission = subnet_name == name and owner == claim.machine
            if owner and not keeps_permission:
                await self._revoke(owner, subnet_name)

    async def _revoke(self, machine: str, name: str) -> None:
        if self._permissions is not None:
            await self._permissions.revoke_key(machine, self.prefix + SUBNETS + name)

    async def _write(
        self, snapshot: Snapshot, claim: Claim, name: str, dropped: Sequence[str]
    ) -> int:
        """Write the lease `name` and its owner, and delete the `dropped` subnets, atomically.

        Return a revision at which etcd has the lease, or 0 if a key has changed since `snapshot`.

        The `dropped` subnets are those that the machine gives up. Their keys under `owners/` are
        always deleted. Their leases are deleted only if they are still this machine's, because
        another machine may have leased one of those subnets since.
        """
        entries = snapshot.entries
        key = SUBNETS + name
        value = claim.endpoint.encode()
        old = entries.get(key)
        if old and old.value == value and snapshot.owner(name) == claim.machine and not dropped:
            return old.modified
        deletes = [OWNERS + other for other in dropped] + [
            SUBNETS + other for other in dropped if self._is_own_lease(snapshot, other, claim)
        ]
        # None of these keys may have changed. The revision of a missing key is 0.
        guarded = (CONFIG, key, OWNERS + name, *deletes)
        revisions = {guard: entries.get(guard, Entry(b"")).modified for guard in guarded}
        # An existing key keeps its etcd lease. For a reservation that is 0, so it gets no TTL.
        lease = old.lease if old else await self._grant()
        puts = [
            {"key": self._key(key), "value": _base64(value), "lease": str(lease)},
            {"key": self._key(OWNERS + name), "value": _base64(claim.machine.encode())},
        ]
        revision = await self._transact(revisions, puts, deletes)
        if not (revision or old):
            # The transaction has failed, so the new etcd lease is unused. It expires by itself if
            # it cannot be revoked.
            with suppress(StoreError):
                await self._etcd.call("lease/revoke", {"ID": str(lease)})
        return revision

    def _is_own_lease(self, snapshot: Snapshot, name: str, claim: Claim) -> bool:
        """Return whether a subnet's lease belongs to the claiming machine, or has its address."""
        if allocation.holds(snapshot, name, claim.machine, secure=self._secure):
            return True
        lease = snapshot.entries.get(SUBNETS + name, Entry(b""))
        return leases.address_of(lease.value) == claim.endpoint.address

    async def _grant(self) -> int:
        return int((await self._etcd.call("lease/grant", {"TTL": str(TTL_S)}))["ID"])

    async def _transact(
        self, revisions: dict[str, int], puts: Sequence[Json], deletes: Sequence[str]
    ) -> int:
        """Write if the keys still have these `revisions`. Return the new revision, or else 0."""
        request = {
            "compare": [
                {"key": self._key(key), "target": "MOD", "mod_revision": str(revision)}
                for key, revision in revisions.items()
            ],
            "success": [
                *({"request_put": put} for put in puts),
                *({"request_delete_range": {"key": self._key(key)}} for key in deletes),
            ],
        }
        result = await self._etcd.call("kv/txn", request, mutating=True)
        return int(result["header"]["revision"]) if result.get("succeeded") else 0

    def _key(self, name: str) -> str:
        return _base64((self.prefix + name).encode(errors="surrogateescape"))

    def _name(self, kv: Json) -> str:
        return b64decode(kv["key"]).decode(errors="surrogateescape")[len(self.prefix) :]


def encode_claim(claim: Claim) -> Json:
    """Return a worker's request to a member. The certificate names the machine."""
    return {
        "lease": claim.endpoint.to_json(),
        "previous": str(claim.previous or ""),
        "avoid": [str(network) for network in claim.avoid],
    }


def decode_claim(machine: str, fields: Json) -> Claim:
    """Decode a worker's request. Raises ValueError."""
    previous = fields.get("previous", "")
    avoid = fields.get("avoid", [])
    if not isinstance(avoid, list) or not all(isinstance(net, str) for net in (previous, *avoid)):
        raise ValueError("its networks are not strings")
    endpoint = Endpoint.from_json(fields.get("lease"))
    if endpoint.backend not in network_config.BACKENDS:
        raise ValueError("its backend is not supported")
    previous_subnet = IPv4Network(previous) if previous else None
    return Claim(machine, endpoint, previous_subnet, tuple(map(IPv4Network, avoid)))


def _entry(kv: Json) -> Entry:
    numbers = (int(kv.get(name, 0)) for name in ("create_revision", "mod_revision", "lease"))
    return Entry(b64decode(kv.get("value", "")), *numbers)


def _base64(value: bytes) -> str:
    return b64encode(value).decode()
