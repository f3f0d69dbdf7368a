"""The store on an etcd v3 cluster, through `services.etcd.client`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Mapping, Sequence

from services.etcd.client import (
    Client,
    Compare,
    Delete,
    EtcdError,
    EventType,
    Get,
    LeaseNotFoundError,
    Put,
    Txn,
)
from services.etcd.client.results import GetResult
from services.fleet.registry import batches
from services.fleet.registry.store import PREFIX, Change, Guard, Item, StoreError


class EtcdStore:
    """A `Store` below a prefix, over gRPC."""

    def __init__(self, client: Client, prefix: str = PREFIX) -> None:
        self._client, self._prefix = client, prefix

    async def read(self, prefix: str) -> tuple[Sequence[Item], int]:
        """All keys that begin so."""
        try:
            found = await self._client.kv.get(self._prefix + prefix, prefix=True)
        except EtcdError as error:
            raise _failed(error) from error
        items = [Item(self._name(kv.key), kv.value, kv.mod_revision) for kv in found.kvs]
        return items, found.header.revision

    async def get(self, keys: Collection[str]) -> Mapping[str, Item]:
        """Those of these keys that there are."""
        return await batches.get(keys, self._get)

    async def _get(self, keys: Sequence[str]) -> Sequence[Item]:
        try:
            found = await self._client.kv.do(Txn((), tuple(Get(self._prefix + k) for k in keys)))
        except EtcdError as error:
            raise _failed(error) from error
        kvs = [kv for one in found.results if isinstance(one, GetResult) for kv in one.kvs]
        return [Item(self._name(kv.key), kv.value, kv.mod_revision) for kv in kvs]

    async def commit(self, changes: Sequence[Change]) -> Sequence[bool]:
        """Make changes."""
        return await batches.commit(changes, self._transact)

    async def _transact(self, changes: Sequence[Change]) -> bool:
        try:
            return (await self._client.kv.do(self._txn(changes))).succeeded
        except EtcdError as error:
            raise _failed(error) from error

    async def watch(
        self, prefix: str, revision: int, *, only_deletes: bool = False
    ) -> AsyncIterator[Sequence[Item]]:
        """What changes from a revision on."""
        ignored = frozenset({EventType.PUT}) if only_deletes else frozenset[EventType]()
        watch = self._client.watch(
            self._prefix + prefix, prefix=True, start_revision=revision, ignore=ignored
        )
        try:
            async with watch:
                async for batch in watch:
                    yield [
                        Item(
                            self._name(event.kv.key),
                            None if event.type is EventType.DELETE else event.kv.value,
                            event.kv.mod_revision,
                        )
                        for event in batch.events
                    ]
        except EtcdError as error:
            raise _failed(error) from error

    async def grant(self, ttl: int) -> int:
        """A lease of so many seconds."""
        try:
            return (await self._client.leases.grant(ttl)).id
        except EtcdError as error:
            raise _failed(error) from error

    async def renew(self, lease: int) -> bool:
        """Begin a lease's time anew."""
        try:
            await self._client.leases.keep_alive_once(lease)
        except LeaseNotFoundError:
            return False
        except EtcdError as error:
            raise _failed(error) from error
        return True

    async def revoke(self, lease: int) -> None:
        """End a lease."""
        try:
            await self._client.leases.revoke(lease)
        except LeaseNotFoundError:
            return
        except EtcdError as error:
            raise _failed(error) from error

    def _name(self, key: bytes) -> str:
        return key.decode()[len(self._prefix) :]

    def _txn(self, changes: Sequence[Change]) -> Txn:
        prefix = self._prefix
        guards = {guard: None for change in changes for guard in change.guards}
        return Txn(
            tuple(self._compare(guard) for guard in guards),
            (
                *(Put(prefix + k, v, lease=one.lease) for one in changes for k, v in one.puts),
                *(Delete(prefix + key) for one in changes for key in one.deletes),
            ),
        )

    def _compare(self, guard: Guard) -> Compare:
        key = self._prefix + guard.key
        if guard.value is not None:
            return Compare.value(key).equals(guard.value)
        if guard.revision is not None:
            return Compare.mod_revision(key).equals(guard.revision)
        exists = Compare.create_revision(key)
        return exists.greater(0) if guard.exists else exists  # As it is made, it equals 0.


def _failed(error: EtcdError) -> StoreError:
    return StoreError(f"etcd: {error.message}", error.hint)
