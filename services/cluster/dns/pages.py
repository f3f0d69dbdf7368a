"""Reading thousands of keys a few at a time, which keeps fleetd's peak memory low.

Service discovery reads etcd through this store. It also uses `cluster_id` and `lacked`, to notice
that etcd's data has been replaced, as by a restore from a backup.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable

from services.etcd.client.errors import ResponseError
from services.fleet.registry import Item
from services.fleet.registry.gateway import GatewayStore

PAGE_KEYS = 250


class PagedStore(GatewayStore):
    """A store that can also read in pages."""

    async def scan(self, prefix: str, receive: Callable[[Item], object]) -> int:
        """Pass each item under `prefix` to `receive`, and return the revision of all of them.

        The first page is read at the current revision, which etcd takes 0 to mean. The other pages
        are read at that same revision, so together they are one consistent snapshot.
        """
        request = {**self._range(prefix), "limit": str(PAGE_KEYS)}
        revision = 0
        while True:
            page = await self._client.call("kv/range", {**request, "revision": str(revision)})
            revision = revision or int(page["header"]["revision"])
            items = [self._item(kv) for kv in page.get("kvs", ())]
            for item in items:
                receive(item)
            if not page.get("more"):
                return revision
            # The next page begins at the first possible key after this page's last one.
            request["key"] = b64encode(f"{self._prefix}{items[-1].key}\0".encode()).decode()

    async def cluster_id(self, key: str) -> str:
        """Return etcd's cluster ID, which a restore changes. `key` is any readable key."""
        found = await self._client.call("kv/range", {"key": self._key(key)})
        return str(found["header"].get("cluster_id", ""))

    async def lacked(self, key: str, revision: int) -> bool:
        """Return whether etcd's history shows that a key did not exist at a revision.

        If that revision has been compacted, the history shows nothing, and the result is False.
        """
        request = {"key": self._key(key), "revision": str(revision)}
        try:
            return not (await self._client.call("kv/range", request)).get("kvs")
        except ResponseError as error:
            if "compacted" not in error.message:
                raise
            return False
