"""An in-memory `Store` for tests and the simulator."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Mapping, Sequence

from services.fleet.registry.store import Change, Guard, Item


class Keys:
    """A synchronous model of etcd's key space, with revisions and leases."""

    def __init__(self) -> None:
        self.revision = 1
        self.history: list[Item] = []
        """Every put and delete, in order."""
        self._items: dict[str, Item] = {}
        self._leases: dict[int, set[str]] = {}
        self._next = 1

    def read(self, prefix: str) -> list[Item]:
        """Return the items whose keys start with `prefix`, sorted by key."""
        return [item for key, item in sorted(self._items.items()) if key.startswith(prefix)]

    def get(self, key: str) -> Item | None:
        return self._items.get(key)

    def apply(self, change: Change) -> bool:
        """Apply a change if its guards hold and its lease exists. Return whether it was applied."""
        if change.lease and change.lease not in self._leases:
            return False
        if not all(self._holds(guard) for guard in change.guards):
            return False
        self.revision += 1
        for key, value in change.puts:
            self._unlease(key)
            self._write(Item(key, value, self.revision))
            if change.lease:
                self._leases[change.lease].add(key)
        for key in change.deletes:
            if key in self._items:
                self._unlease(key)
                self._write(Item(key, None, self.revision))
        return True

    def grant(self) -> int:
        """Create a lease that lasts until `expire` is called, and return its ID."""
        lease = self._next
        self._next += 1
        self._leases[lease] = set()
        return lease

    def leased(self, lease: int) -> bool:
        """Return whether a lease exists."""
        return lease in self._leases

    def expire(self, lease: int) -> None:
        """Remove a lease and delete its keys."""
        keys = tuple(sorted(self._leases.get(lease, ())))
        self.apply(Change(deletes=keys))
        self._leases.pop(lease, None)

    def _holds(self, guard: Guard) -> bool:
        item = self._items.get(guard.key)
        if guard.value is not None and (item is None or item.value != guard.value):
            return False
        if guard.revision is not None and guard.revision != (item.revision if item else 0):
            return False
        return guard.exists is None or guard.exists == (item is not None)

    def _unlease(self, key: str) -> None:
        for keys in self._leases.values():
            keys.discard(key)

    def _write(self, item: Item) -> None:
        self.history.append(item)
        if item.value is None:
            del self._items[item.key]
        else:
            self._items[item.key] = item


class MemoryStore:
    """A `Store` backed by `Keys`. Leases ignore their TTL and last until they are revoked."""

    def __init__(self) -> None:
        self.keys = Keys()
        self._changed = asyncio.Event()

    async def read(self, prefix: str) -> tuple[Sequence[Item], int]:
        return self.keys.read(prefix), self.keys.revision

    async def get(self, keys: Collection[str]) -> Mapping[str, Item]:
        return {key: item for key in keys if (item := self.keys.get(key))}

    async def commit(self, changes: Sequence[Change]) -> Sequence[bool]:
        applied = [self.keys.apply(change) for change in changes]
        self._wake()
        return applied

    async def watch(
        self, prefix: str, revision: int, *, only_deletes: bool = False
    ) -> AsyncIterator[Sequence[Item]]:
        seen = 0
        while True:
            changed = self._changed
            new = self.keys.history[seen:]
            seen += len(new)
            items = [
                item
                for item in new
                if item.revision >= revision and item.key.startswith(prefix)
                if item.value is None or not only_deletes
            ]
            if items:
                yield items
            else:
                await changed.wait()

    async def grant(self, ttl: int) -> int:
        return self.keys.grant()

    async def renew(self, lease: int) -> bool:
        return self.keys.leased(lease)

    async def revoke(self, lease: int) -> None:
        self.keys.expire(lease)
        self._wake()

    def _wake(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()
