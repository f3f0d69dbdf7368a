"""An etcd client for a leader's work, whose writes are void once the leader has been replaced."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.etcd.client.json_api import Json
from services.fleet.registry.store import StoreError


class FencedClient(GatewayClient):
    """A `GatewayClient` that adds the comparison `still_leads` to every transaction that writes.

    `still_leads` is the guard from `election.campaign` in etcd's JSON form. It holds only during
    the leader's term.
    """

    def __init__(
        self, config: GatewayConfig, current: Callable[[], Sequence[str]], still_leads: Json
    ) -> None:
        super().__init__(config, current)
        self._still_leads = still_leads

    async def call(self, path: str, request: Json, *, mutating: bool = False) -> Json:
        if path == "kv/txn" and mutating:
            request = request | {"compare": [*request.get("compare", ()), self._still_leads]}
        elif path.startswith("auth/"):  # These requests cannot be part of a transaction.
            check = await super().call("kv/txn", {"compare": [self._still_leads]})
            if not check.get("succeeded"):
                raise StoreError("this machine is no longer the leader")
        return await super().call(path, request, mutating=mutating)
