"""A `Store` that uses etcd's gRPC API through `services.etcd.client`, for tests."""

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
    """A `Store` for the keys under `prefix`, accessed over gRPC."""

    def __init__(self, client: Client, prefix: str = PREFIX) -> None:
        self._client, self._prefix = client, prefix

    async def read(self, prefix: str) -> tuple[Sequence[Item], int]:
        try:
            response = await self._client.kv.get(self._prefix + prefix, prefix=True)
        except EtcdError as error:
            raise _store_error(error) from error
        items = [Item(self._name(kv.key), kv.value, kv.mod_revision) for kv in response.kvs]
        return items, response.header.revision

    async def get(self, keys: Collection[str]) -> Mapping[str, Item]:
        return await batches.get(keys, self._get)

    async def _get(self, keys: Sequence[str]) -> Sequence[Item]:
        try:
            response = await self._client.kv.do(Txn((), tuple(Get(self._prefix + k) for k in keys)))
        except EtcdError as error:
            raise _store_error(error) from error
        kvs = [
            kv for result in response.results if isinstance(result, GetResult) for kv in result.kvs
        ]
        return [Item(self._name(kv.key), kv.value, kv.mod_revision) for kv in kvs]

    async def commit(self, changes: Sequence[Change]) -> Sequence[bool]:
        return await batches.commit(changes, self._transact)

    async def _transact(self, changes: Sequence[Change]) -> bool:
        try:
            return (await self._client.kv.do(self._txn(changes))).succeeded
        except EtcdError as error:
            raise _store_error(error) from error

    async def watch(
        self, prefix: str, revision: int, *, only_deletes: bool = False
    ) -> AsyncIterator[Sequence[Item]]:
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
            raise _store_error(error) from error

    async def grant(self, ttl: int) -> int:
        try:
            return (await self._client.leases.grant(ttl)).id
        except EtcdError as error:
            raise _store_error(error) from error

    async def renew(self, lease: int) -> bool:
        try:
            await self._client.leases.keep_alive_once(lease)
        except LeaseNotFoundError:
            return False
        except EtcdError as error:
            raise _store_error(error) from error
        return True

    async def revoke(self, lease: int) -> None:
        try:
            await self._client.leases.revoke(lease)
        except LeaseNotFoundError:
            return
        except EtcdError as error:
            raise _store_error(error) from error

    def _name(self, key: bytes) -> str:
        return key.decode()[len(self._prefix) :]

    def _txn(self, changes: Sequence[Change]) -> Txn:
        prefix = self._prefix
        guards = {guard: None for change in changes for guard in change.guards}
        return Txn(
            tuple(self._compare(guard) for guard in guards),
            (
                *(
                    Put(prefix + k, v, lease=change.lease)
                    for change in changes
                    for k, v in change.puts
                ),
                *(Delete(prefix + key) for change in changes for key in change.deletes),
            ),
        )

    def _compare(self, guard: Guard) -> Compare:
        key = self._prefix + guard.key
        if guard.value is not None:
            return Compare.value(key).equals(guard.value)
        if guard.revision is not None:
            return Compare.mod_revision(key).equals(guard.revision)
        exists = Compare.create_revision(key)
        # The default comparison is "equals 0".
        return exists.greater(0) if guard.exists else exists


def _store_error(error: EtcdError) -> StoreError:
    return StoreError(f"etcd: {error.message}", error.hint)
