"""The handler of `/v2/keys`: parse the request, check permissions, ask the store and respond."""

from __future__ import annotations

from time import monotonic
from typing import Final, final

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.state.backend import Backend
from services.etcd.v2.admin.access import Caller
from services.etcd.v2.admin.credentials import Authenticator
from services.etcd.v2.keys_api.documents import action_document, error_document, event_document
from services.etcd.v2.keys_api.form import MAX_FORM_BYTES, is_form
from services.etcd.v2.keys_api.metrics import RequestMetrics
from services.etcd.v2.keys_api.parameters import Parameters, parse_parameters
from services.etcd.v2.keys_api.watches import Watches
from services.etcd.v2.responses import JSON_TYPE, method_not_allowed
from services.etcd.v2.store.errors import Code, V2Error
from services.etcd.v2.store.model import Event, Write, clean
from services.etcd.v2.store.service import Outcome, V2Store
from services.lib.text.gotext import GoError
from services.lib.transport.errors import HttpError
from services.lib.transport.http import (
    Headers,
    HttpRequest,
    HttpResponse,
    PendingResponse,
    Reply,
    shielded,
)

_METHODS: Final = ("HEAD", "GET", "PUT", "POST", "DELETE")
_AUTH_CHANGED: Final = (
    ErrorCode.AUTH_OLD_REVISION,
    ErrorCode.USER_EMPTY,
    ErrorCode.PERMISSION_DENIED,
)
"""The errors of a write whose permissions changed after the check. Nothing was written."""
_MAX_ATTEMPTS: Final = 10
_COMPLETE_STREAM: Final = ("x-etcd-stream", "complete")
"""The response to `allEvents=true`. Upstream's streams can fall silent after any event."""


@final
class KeysApi:
    """The `/v2/keys` endpoint of a member."""

    def __init__(self, backend: Backend, store: V2Store, authenticator: Authenticator) -> None:
        self.machine: Final = backend.machine
        self.store: Final = store
        self.authenticator: Final = authenticator
        self.watches: Final = Watches(store)
        self.metrics: Final = RequestMetrics()
        self._consensus: Final = backend.consensus
        self._cluster_id: Final = ("x-etcd-cluster-id", f"{backend.cluster_id:x}")
        self._position = (-1, -1, -1)
        """The store's index, the commit index and the term for which `_headers` is cached."""
        self._headers: Headers = ()

    def serve(self, request: HttpRequest, path: bytes) -> Reply:
        """Handle a request for the key `path`, which is what follows `/v2/keys` in the URL."""
        method = request.method
        if method not in _METHODS:
            return method_not_allowed(*_METHODS)
        try:
            has_form = method in ("PUT", "POST") and is_form(request.header("content-type"))
        except GoError as error:
            return self.error_response(V2Error(Code.INVALID_FORM, str(error)))
        caller = self.authenticator.identify_nowait(request)
        if caller is None or (has_form and not request.body.ended):
            return shielded(self._serve_when_ready(request, path, has_form))
        return self._start(request, path, request.body.take() if has_form else b"", caller)

    async def _serve_when_ready(
        self, request: HttpRequest, path: bytes, has_form: bool
    ) -> HttpResponse:
        """Wait for the rest of the form and for the check of a password."""
        try:
            form = await request.body.read_up_to(MAX_FORM_BYTES + 1) if has_form else b""
        except HttpError as error:
            return self.error_response(V2Error(Code.INVALID_FORM, error.message))
        caller = await self.authenticator.identify(request, len(form))
        return await self._start(request, path, form, caller)

    def _start(self, request: HttpRequest, path: bytes, form: bytes, caller: Caller) -> Reply:
        try:
            parameters = parse_parameters(request.method, form, request.query)
        except V2Error as error:
            return self.error_response(error)
        call = _Call(self, request.method, path, parameters, caller)
        call.asks_if_complete = parameters.stream and "allEvents=true" in request.query
        return call.start()

    def headers(self, index: int) -> Headers:
        """Return the headers of a successful response. `index` is the store's index."""
        committed = self._consensus.committed
        term = self._consensus.term
        if self._position != (index, committed, term):
            self._position = (index, committed, term)
            self._headers = (
                JSON_TYPE,
                self._cluster_id,
                ("x-etcd-index", str(index)),
                ("x-raft-index", str(committed)),
                ("x-raft-term", str(term)),
            )
        return self._headers

    def error_response(self, error: V2Error) -> HttpResponse:
        """Return the response for an error."""
        headers = (JSON_TYPE, self._cluster_id, ("x-etcd-index", str(error.index)))
        return HttpResponse(error.code.status, headers, error_document(error))


@final
class _Call:
    """A valid request on its way through the store. `written` is the path as in the URL."""

    def __init__(
        self, api: KeysApi, method: str, written: bytes, parameters: Parameters, caller: Caller
    ) -> None:
        self._api: Final = api
        self._method: Final = "QGET" if method == "GET" and parameters.quorum else method
        """The HTTP method, or QGET for a quorum read."""
        self._reads: Final = method in ("GET", "HEAD")
        self._written: Final = written
        self._parameters: Final = parameters
        self._caller: Final = caller
        self._began: Final = monotonic()
        self._attempts = 0
        self.asks_if_complete = False
        self._pending: PendingResponse | None = None

    @property
    def _path(self) -> bytes:
        """The clean path, for permission checks. The store cleans a path itself."""
        return clean(self._written)

    def start(self) -> Reply:
        api = self._api
        parameters = self._parameters
        if not self._permitted():
            return api.error_response(_unauthorized())
        if self._method == "GET" and parameters.wait:
            return self._watch()
        api.metrics.received(self._method)
        if self._reads and self._method != "QGET":
            try:
                event = api.store.get(self._written, parameters.recursive)
            except V2Error as error:
                return self._failure(error)
            return self._success(event)
        pending = PendingResponse()
        self._pending = pending
        if self._reads:
            api.store.quorum_get(self._written, parameters.recursive, self._done)
        else:
            self._write()
        return pending

    def _watch(self) -> HttpResponse:
        try:
            index, body = self._api.watches.start(self._caller, self._written, self._parameters)
        except V2Error as error:
            return self._failure(error)
        headers = self._api.headers(index)
        if self.asks_if_complete:
            headers = (*headers, _COMPLETE_STREAM)
        return HttpResponse(200, headers, body)

    def _write(self) -> None:
        parameters = self._parameters
        auth_enabled = self._api.machine.auth.enabled
        may_expire_children = not auth_enabled or self._caller.may_write_tree(self._path)
        write = Write(
            self._method,
            self._written,
            parameters.value,
            dir=parameters.dir,
            ttl=parameters.ttl,
            refresh=parameters.refresh,
            recursive=parameters.recursive,
            prev_exist=parameters.prev_exist,
            prev_value=parameters.prev_value,
            prev_index=parameters.prev_index,
            may_expire_children=may_expire_children,
        )
        self._attempts += 1
        self._api.store.write(write, self._caller.proposer(), self._done)

    def _done(self, outcome: Outcome) -> None:
        pending = self._pending
        assert pending is not None
        auth_changed = isinstance(outcome, EtcdError) and outcome.error_code in _AUTH_CHANGED
        # A quorum read is checked again after its wait. So is a write that is to be retried.
        if (self._reads or auth_changed) and not self._permitted():
            pending.resolve(self._failure(_unauthorized()))
        elif auth_changed and self._attempts < _MAX_ATTEMPTS:
            self._write()
        elif isinstance(outcome, Event):
            pending.resolve(self._success(outcome))
        elif isinstance(outcome, V2Error):
            pending.resolve(self._failure(outcome))
        else:
            pending.resolve(self._failure(V2Error(Code.RAFT_INTERNAL, outcome.message)))

    # --- permissions

    def _permitted(self) -> bool:
        if not self._api.machine.auth.enabled:
            return True
        caller = self._caller
        parameters = self._parameters
        if self._reads:
            return caller.may_get(self._written, self._path, parameters.recursive)
        if self._method == "POST":
            return caller.may_append(self._written, self._path)
        compares = bool(parameters.prev_value or parameters.prev_index)
        return caller.may_change(self._written, self._path, parameters.recursive, compares)

    def _visible_part(self, event: Event) -> Event | None:
        """Remove from a write's result what the caller may not read.

        A read is all or nothing: return None if the caller may not see all of it.
        """
        caller = self._caller
        node = event.node
        if self._reads:
            # A directory shows its children, and a key shows itself.
            shown = node.nodes or ([] if node.dir else [node])
            allowed = caller.may_read_tree(self._path) or all(caller.may_read(n.key) for n in shown)
            return event if allowed else None
        if caller.may_read(node.key):
            return event
        if self._parameters.refresh:
            node.value = None  # In any other write, the caller sent the value itself.
        return Event(event.action, node, None, event.index)

    # --- responses

    def _success(self, event: Event) -> HttpResponse:
        api = self._api
        visible = self._visible_part(event) if api.machine.auth.enabled else event
        if visible is None:
            return self._failure(_unauthorized())
        if self._parameters.no_value_on_success and self._method in ("PUT", "POST"):
            body = action_document(event)
        else:
            body = event_document(visible, api.machine.store.keyspace.pause)
        api.metrics.succeeded(self._method, monotonic() - self._began)
        return HttpResponse(201 if event.is_created else 200, api.headers(event.index), body)

    def _failure(self, error: V2Error) -> HttpResponse:
        self._api.metrics.failed(self._method, error.code.status)
        return self._api.error_response(error)


def _unauthorized() -> V2Error:
    return V2Error(Code.UNAUTHORIZED, "Insufficient credentials")
