"""A `Store` that uses etcd's v3 JSON gateway. `fleetd` uses it to avoid loading gRPC."""

from __future__ import annotations

from base64 import b64decode
from binascii import b2a_base64
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import aclosing

from services.etcd.client.errors import ResponseError
from services.etcd.client.gateway import GatewayClient
from services.etcd.client.json_api import Json
from services.fleet.registry import batches
from services.fleet.registry.store import PREFIX, Change, Guard, Item, StoreError

_FORBIDDEN = 403
_NOT_FOUND = 404


class GatewayStore:
    """A `Store` for the keys under `prefix`, accessed over HTTP and JSON."""

    def __init__(self, client: GatewayClient, prefix: str = PREFIX) -> None:
        self._client = client
        self._prefix = prefix

    async def read(self, prefix: str) -> tuple[Sequence[Item], int]:
        result = await self._client.call("kv/range", self._range(prefix))
        items = [self._item(kv) for kv in result.get("kvs", ())]
        return items, int(result["header"]["revision"])

    async def get(self, keys: Collection[str]) -> Mapping[str, Item]:
        return await batches.get(keys, self._get)

    async def _get(self, keys: Sequence[str]) -> Sequence[Item]:
        operations = [{"request_range": {"key": self._key(key)}} for key in keys]
        result = await self._client.call("kv/txn", {"success": operations})
        responses = [entry["response_range"] for entry in result["responses"]]
        return [self._item(kv) for response in responses for kv in response.get("kvs", ())]

    async def commit(self, changes: Sequence[Change]) -> Sequence[bool]:
        return await batches.commit(changes, self._transact)

    async def _transact(self, changes: Sequence[Change]) -> bool:
        # A guard that several changes share, such as the leader's, is sent only once.
        guards = {guard: None for change in changes for guard in change.guards}
        operations: list[Json] = []
        for change in changes:
            for key, value in change.puts:
                put = {"key": self._key(key), "value": _base64(value)}
                if change.lease:
                    put["lease"] = str(change.lease)
                operations.append({"request_put": put})
            operations += [{"request_delete_range": {"key": self._key(k)}} for k in change.deletes]
        request = {"compare": [self.compare(guard) for guard in guards], "success": operations}
        result = await self._client.call("kv/txn", request, mutating=True)
        return bool(result.get("succeeded"))

    async def watch(
        self, prefix: str, revision: int, *, only_deletes: bool = False
    ) -> AsyncIterator[Sequence[Item]]:
        request = {**self._range(prefix), "start_revision": str(revision)}
        if only_deletes:
            request["filters"] = ["NOPUT"]
        async with aclosing(self._client.stream("watch", {"create_request": request})) as responses:
            async for response in responses:
                if response.get("canceled"):
                    raise _cancellation(response)
                if events := response.get("events"):
                    yield [self._item(event["kv"], event.get("type", "PUT")) for event in events]

    async def grant(self, ttl: int) -> int:
        return int((await self._client.call("lease/grant", {"TTL": str(ttl)}))["ID"])

    async def renew(self, lease: int) -> bool:
        response = await self._client.call("lease/keepalive", {"ID": str(lease)})
        return int(response["result"].get("TTL", 0)) > 0

    async def revoke(self, lease: int) -> None:
        try:
            await self._client.call("lease/revoke", {"ID": str(lease)})
        except ResponseError as error:
            if error.status != _NOT_FOUND:
                raise

    def _key(self, name: str) -> str:
        return _base64((self._prefix + name).encode(errors="surrogateescape"))

    def _range(self, prefix: str) -> Json:
        start = (self._prefix + prefix).encode()
        if not start:
            return {"key": _base64(b"\0"), "range_end": _base64(b"\0")}  # All keys.
        end = start[:-1] + bytes((start[-1] + 1,))  # The first key that lacks the prefix.
        return {"key": _base64(start), "range_end": _base64(end)}

    def _item(self, kv: Json, kind: str = "PUT") -> Item:
        name = b64decode(kv["key"]).decode(errors="surrogateescape")[len(self._prefix) :]
        value = None if kind == "DELETE" else b64decode(kv.get("value", ""))
        return Item(name, value, int(kv["mod_revision"]))

    def compare(self, guard: Guard) -> Json:
        """Return a guard as a comparison of a transaction."""
        key = self._key(guard.key)
        if guard.value is not None:
            return {"key": key, "target": "VALUE", "value": _base64(guard.value)}
        if guard.revision is not None:
            return {"key": key, "target": "MOD", "mod_revision": str(guard.revision)}
        result = "GREATER" if guard.exists else "EQUAL"
        return {"key": key, "target": "CREATE", "result": result, "create_revision": "0"}


def _cancellation(response: Json) -> Exception:
    """Return the error for a watch that etcd has cancelled."""
    reason = response.get("cancel_reason") or "the requested revision has been compacted"
    if "permission denied" in reason:
        return ResponseError(_FORBIDDEN, reason)
    return StoreError(f"etcd: {reason}")


def _base64(value: bytes) -> str:
    return b2a_base64(value, newline=False).decode()
