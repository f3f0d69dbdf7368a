"""`V2Api`, which serves everything under `/v2/` on one member."""

from __future__ import annotations

import time
from collections.abc import Callable

from services.etcd.state.backend import Backend
from services.etcd.v2.admin.api import AdminApi, RaftView
from services.etcd.v2.admin.credentials import Authenticator
from services.etcd.v2.admin.metrics import register_store_metrics
from services.etcd.v2.keys_api.handler import KeysApi
from services.etcd.v2.store.service import V2Store
from services.lib.metrics import Registry
from services.lib.transport.http import HttpRequest, Reply, shielded

_KEYS = "/v2/keys"


class V2Api:
    """The v2 endpoints. As upstream, a request that has arrived completes without its client."""

    def __init__(
        self, node: Backend, raft: RaftView, clock: Callable[[], int] = time.time_ns
    ) -> None:
        self.store = V2Store(node, clock)
        authenticator = Authenticator(node)
        self.keys = KeysApi(node, self.store, authenticator)
        self._admin = AdminApi(node, raft, self.store, authenticator)
        if node.settings.strict_cert_auth:
            node.machine.restriction_listeners.append(self.keys.watches.recheck)

    def handle(self, request: HttpRequest) -> Reply:
        """Handle a request. Implements `http.HttpHandler`."""
        path = request.path
        if path.startswith("/v2/keys/") or path == _KEYS:
            return self.keys.serve(request, path[len(_KEYS) :].encode("utf-8", "surrogateescape"))
        return shielded(self._admin.handle(request))

    def register_metrics(self, registry: Registry) -> None:
        """Add the metrics that exist only while v2 is served."""
        registry.families += self.keys.metrics.families()
        register_store_metrics(registry, self.store)

    def close(self) -> None:
        """Break off the open watches, which would otherwise delay the shutdown."""
        self.keys.watches.close()
