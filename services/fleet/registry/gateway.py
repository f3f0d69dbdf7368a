"""The store on an etcd v3 cluster by its JSON gateway, for daemons that have to be small."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import aclosing

from services.fleet.registry import batches
from services.fleet.registry.gateway_client import GatewayClient, Json, Refused
from services.fleet.registry.store import PREFIX, Change, Guard, Item, StoreError

_NOT_FOUND = 404


class GatewayStore:
    """A `Store` below a prefix, over HTTP and JSON."""

    def __init__(self, client: GatewayClient, prefix: str = PREFIX) -> None:
        self._client, self._prefix = client, prefix

    async def read(self, prefix: str) -> tuple[Sequence[Item], int]:
        """All keys that begin so."""
        found = await self._client.ask("kv/range", self._range(prefix))
        items = [self._item(kv) for kv in found.get("kvs", ())]
        return items, int(found["header"]["revision"])

    async def get(self, keys: Collection[str]) -> Mapping[str, Item]:
        """Those of these keys that there are."""
        return await batches.get(keys, self._get)

    async def _get(self, keys: Sequence[str]) -> Sequence[Item]:
        wanted = [{"request_range": {"key": self._key(key)}} for key in keys]
        found = await self._client.ask("kv/txn", {"success": wanted})
        answers = [one["response_range"] for one in found["responses"]]
        return [self._item(kv) for answer in answers for kv in answer.get("kvs", ())]

    async def commit(self, changes: Sequence[Change]) -> Sequence[bool]:
        """Make changes."""
        return await batches.commit(changes, self._transact)

    async def _transact(self, changes: Sequence[Change]) -> bool:
        guards = {guard: None for change in changes for guard in change.guards}
        wanted: list[Json] = []
        for change in changes:
            for key, value in change.puts:
                put = {"key": self._key(key), "value": _text(value), "lease": str(change.lease)}
                wanted.append({"request_put": put})
            wanted += [{"request_delete_range": {"key": self._key(k)}} for k in change.deletes]
        question = {"compare": [self._compare(guard) for guard in guards], "success": wanted}
        done = await self._client.ask("kv/txn", question, changes=True)
        return bool(done.get("succeeded"))

    async def watch(
        self, prefix: str, revision: int, *, only_deletes: bool = False
    ) -> AsyncIterator[Sequence[Item]]:
        """What changes from a revision on."""
        wanted = {**self._range(prefix), "start_revision": str(revision)}
        if only_deletes:
            wanted["filters"] = ["NOPUT"]
        async with aclosing(self._client.listen("watch", {"create_request": wanted})) as answers:
            async for answer in answers:
                if answer.get("canceled"):
                    reason = answer.get("cancel_reason") or "what was asked for is compacted"
                    raise StoreError(f"etcd: {reason}")
                if events := answer.get("events"):
                    yield [self._item(event["kv"], event.get("type", "PUT")) for event in events]

    async def grant(self, ttl: int) -> int:
        """A lease of so many seconds."""
        return int((await self._client.ask("lease/grant", {"TTL": str(ttl)}))["ID"])

    async def renew(self, lease: int) -> bool:
        """Begin a lease's time anew."""
        answer = await self._client.ask("lease/keepalive", {"ID": str(lease)})
        return int(answer["result"].get("TTL", 0)) > 0

    async def revoke(self, lease: int) -> None:
        """End a lease."""
        try:
            await self._client.ask("lease/revoke", {"ID": str(lease)})
        except Refused as error:
            if error.status != _NOT_FOUND:
                raise

    def _key(self, name: str) -> str:
        return _text((self._prefix + name).encode())

    def _range(self, prefix: str) -> Json:
        start = (self._prefix + prefix).encode()
        return {"key": _text(start), "range_end": _text(start[:-1] + bytes((start[-1] + 1,)))}

    def _item(self, kv: Json, kind: str = "PUT") -> Item:
        name = b64decode(kv["key"]).decode()[len(self._prefix) :]
        value = None if kind == "DELETE" else b64decode(kv.get("value", ""))
        return Item(name, value, int(kv["mod_revision"]))

    def _compare(self, guard: Guard) -> Json:
        key = self._key(guard.key)
        if guard.value is not None:
            return {"key": key, "target": "VALUE", "value": _text(guard.value)}
        if guard.revision is not None:
            return {"key": key, "target": "MOD", "mod_revision": str(guard.revision)}
        result = "GREATER" if guard.exists else "EQUAL"
        return {"key": key, "target": "CREATE", "result": result, "create_revision": "0"}


def _text(value: bytes) -> str:
    return b64encode(value).decode()
