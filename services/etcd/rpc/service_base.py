"""Logic shared by all services: authentication, admission, proposals, quota and headers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Final, Protocol

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.model import ANONYMOUS, AuthInfo
from services.etcd.state.alarms import NOSPACE
from services.etcd.state.backend import Backend, Consensus
from services.etcd.state.proposal_checks import check_proposal
from services.etcd.state.results import Result, ResultCallback, wait_for_callback
from services.etcd.state.state_machine import RequestField, StateMachine
from services.etcd.state.strict_auth import StrictAuth, require
from services.etcd.state.txn_request import Txn
from services.etcd.state.wire import Headers, entry
from services.lib.transport.grpc import Metadata
from services.lib.transport.peer import Peer

MAX_LAG: Final = 5000
"""The maximum number of committed but unapplied entries. Beyond it, proposals are rejected."""

KV_OVERHEAD: Final = 256
LEASE_OVERHEAD: Final = 64
"""The estimated storage overhead of a key or a lease in bytes, for quota checks."""
_SMALL_WRITE_BYTES: Final = 64 << 10
_LARGE_WRITES_UNTIL = 0.8
_USERS_UNTIL = 0.95
"""Parts of the quota; see `ServiceBase.in_reserve`."""

_POSITIVE: Final = (1 << 63) - 1


class Caller(Protocol):
    """The parts of a call that identify the client."""

    @property
    def metadata(self) -> Metadata:
        """The call's metadata in order, with lowercase keys."""

    @property
    def peer(self) -> Peer:
        """The client's address and TLS identity."""


class TokenNotApplied(Exception):
    """The caller's token was issued by a Raft entry that this node has not applied yet."""

    def __init__(self, index: int) -> None:
        super().__init__(index)
        self.index = index


class ServiceBase:
    """The helper object that all services of a node share."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        self.consensus: Consensus = backend.consensus
        self.machine: StateMachine = backend.machine
        """The node's state machine."""
        self._store = backend.machine.store
        self._member_id = backend.member_id
        self._settings = backend.settings
        self._headers = Headers(backend.cluster_id, backend.member_id)
        self.strict: StrictAuth | None = None
        """The rules of `--strict-cert-auth`, if that flag is set."""
        if backend.settings.strict_cert_auth:
            self.strict = StrictAuth(backend.machine, backend.settings.strict_cert_auth_deferred)

    # --- headers

    def header(self, revision: int) -> bytes:
        """Return a serialised response header, encoded as field 1 of the response."""
        return self._headers.field(revision, self.consensus.term)

    def header_now(self) -> bytes:
        """Return a serialised response header with the store's current revision."""
        return self.header(self._store.revision)

    # --- admission

    @property
    def is_learner(self) -> bool:
        """Whether this node is a learner. Learners serve only a few methods."""
        return self._member_id in self.machine.cluster.learners

    def admit(self, caller: Caller, allow_learner: bool = False) -> None:
        """Raise EtcdError if this node is a learner, or has no leader and the call needs one.

        With `strict`, it also rejects a certificate that names no user.
        """
        if self.strict is not None:
            require(self.strict.admits(caller.peer))
        if not allow_learner and self.is_learner:
            raise EtcdError(ErrorCode.NOT_SUPPORTED_FOR_LEARNER)
        if caller.metadata and not self.consensus.leader and needs_leader(caller):
            raise EtcdError(ErrorCode.NO_LEADER)

    # --- authentication

    def identify_nowait(self, caller: Caller) -> AuthInfo:
        """Identify the caller by its token or client certificate.

        Return `ANONYMOUS` if authentication is disabled or the caller has no credentials.

        Raises:
            EtcdError: the token is invalid.
            TokenNotApplied: the entry that issued the token is not applied yet.
        """
        auth = self.machine.auth
        if self.strict is not None:
            if auth.enabled and _token(caller.metadata) is not None:
                raise EtcdError(ErrorCode.INVALID_AUTH_TOKEN)
            return self.strict.identify(caller.peer)
        if not auth.enabled:
            return ANONYMOUS
        token = _token(caller.metadata)
        if token is not None:
            return self._by_token(token)
        name = caller.peer.common_name
        # For a gateway request, the certificate would identify the gateway, not the user.
        if name and self.backend.settings.client_cert_auth and not _by_gateway(caller.metadata):
            return AuthInfo(name, auth.revision)
        return ANONYMOUS

    def _by_token(self, token: str) -> AuthInfo:
        machine = self.machine
        index = machine.tokens.index(token)
        if index > machine.index:
            raise TokenNotApplied(index)
        info = machine.tokens.info(token, machine.auth.revision, self.backend.now())
        if info is None:
            raise EtcdError(ErrorCode.INVALID_AUTH_TOKEN)
        return info

    async def identify(self, caller: Caller) -> AuthInfo:
        """Like `identify_nowait`, but wait until the entry that issued the token is applied."""
        while True:
            try:
                return self.identify_nowait(caller)
            except TokenNotApplied as pending:
                index = pending.index
            await wait_for_callback(partial(self.consensus.wait_applied, index))

    async def check_admin(self, caller: Caller) -> None:
        """Raise EtcdError if authentication is enabled and the caller lacks the root role."""
        info = await self.identify(caller)
        self.machine.auth.check_admin(info)

    async def check_authenticated(self, caller: Caller) -> None:
        """Raise EtcdError if authentication is enabled and the caller has no credentials."""
        info = await self.identify(caller)
        if self.machine.auth.enabled and not info.username:
            raise EtcdError(ErrorCode.USER_EMPTY)

    def rechecking(
        self, caller: Caller, recheck: Callable[[], None]
    ) -> AbstractContextManager[None]:
        """Return a context in which `recheck` runs whenever the caller may have lost rights.

        Without `strict`, an open call is not checked again.
        """
        if self.strict is None:
            return nullcontext()
        return self.strict.rechecking(caller.peer, recheck)

    def may_read(self, caller: Caller, key: bytes, range_end: bytes) -> bool:
        """Return whether a caller that has been identified before may read a key or range now."""
        try:
            self.machine.auth.check_read(self.identify_nowait(caller), key, range_end)
        except EtcdError:
            return False
        return True

    def new_lease_id(self, caller: Caller) -> int:
        """Return an ID for a lease that the caller grants."""
        if self.strict is not None:
            return self.strict.new_lease_id(caller.peer)
        lease_id = self.backend.next_id() & _POSITIVE
        return lease_id or self.new_lease_id(caller)  # 0 is not a valid ID

    # --- consensus

    async def barrier(self) -> None:
        """Wait until this node's applied state is recent enough for a linearizable read."""
        await wait_for_callback(self.consensus.read_barrier)

    def propose(
        self,
        info: AuthInfo,
        field_number: int,
        payload: bytes,
        done: ResultCallback,
        decoded: Txn | None = None,
    ) -> None:
        """Propose a request to Raft. `done` receives the result once it is applied.

        If `payload` is a transaction, passing it as `decoded` too saves decoding it again.

        Raises EtcdError if the request is too large or not permitted, or too many entries wait.
        """
        consensus = self.consensus
        if consensus.committed > consensus.applied + MAX_LAG:
            raise EtcdError(ErrorCode.TOO_MANY_REQUESTS)
        if info.username:
            check_proposal(self.machine, info, field_number, payload)
            if self.strict is not None:
                self.strict.check_proposal(info, field_number, payload)
        request_id = self.backend.next_id()
        data = entry(request_id, info, field_number, payload)
        if len(data) > self._settings.max_request_bytes:
            raise EtcdError(ErrorCode.REQUEST_TOO_LARGE)
        if decoded is not None:
            self.machine.proposed_txns.add(request_id, decoded)
        consensus.propose(data, request_id, done)

    async def propose_and_wait(
        self, caller: Caller | None, field_number: int, payload: bytes
    ) -> Result:
        """Propose a request as `caller`, or anonymously if None, and wait for the result.

        Raises EtcdError if the request is rejected.
        """
        info = ANONYMOUS if caller is None else await self.identify(caller)
        future: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        self.propose(
            info,
            field_number,
            payload,
            lambda result: None if future.done() else future.set_result(result),
        )
        result = await future
        if result.error_code is not None:
            raise EtcdError(result.error_code)
        return result

    async def propose_and_respond(
        self, caller: Caller | None, field_number: int, payload: bytes
    ) -> bytes:
        """Like `propose_and_wait`, but return the serialised response including its header."""
        result = await self.propose_and_wait(caller, field_number, payload)
        return self.header(result.revision) + result.body

    # --- quota

    def within_quota(self, size: int) -> bool:
        """Return whether the store can grow by `size` bytes without exceeding its quota."""
        quota = self._settings.quota_bytes
        return not quota or not size or self._store.size + size <= quota

    def in_reserve(self, size: int, user: str) -> bool:
        """Return whether a write of `user` would take space that `--strict-cert-auth` keeps.

        A full store raises an alarm that stops all writes of the cluster, so only root may fill it.
        Other users may write up to `_USERS_UNTIL` of the quota. Their large writes are refused from
        `_LARGE_WRITES_UNTIL` on, to leave room for small ones such as a machine's registration.
        """
        quota = self._settings.quota_bytes
        used = self._store.size
        if self.strict is None or not quota or not size:
            return False
        over_large_limit = size > _SMALL_WRITE_BYTES and used >= _LARGE_WRITES_UNTIL * quota
        over_user_limit = used + size > _USERS_UNTIL * quota
        if not over_large_limit and not over_user_limit:
            return False
        account = self.machine.auth.user(user)
        is_root = account is not None and account.is_root
        return self.machine.auth.enabled and not is_root

    def reject_no_space(self, reject: Callable[[ErrorCode], None]) -> None:
        """Activate this member's NOSPACE alarm if needed, then call `reject` with NO_SPACE."""
        member_id = self.backend.member_id
        if any(alarm.memberID == member_id for alarm in self.machine.alarms.get(NOSPACE)):
            reject(ErrorCode.NO_SPACE)
            return
        alarm = rpc_pb2.AlarmRequest(
            action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=member_id, alarm=NOSPACE
        )
        self.propose(
            ANONYMOUS,
            RequestField.ALARM,
            alarm.SerializeToString(),
            lambda result: reject(ErrorCode.NO_SPACE),
        )


def needs_leader(caller: Caller) -> bool:
    """Return whether the caller set `hasleader`, to be rejected by a node without a leader."""
    return ("hasleader", "true") in caller.metadata


def _token(metadata: Metadata) -> str | None:
    values = dict(reversed(metadata))  # the first value of a repeated key wins
    token = values.get("token", values.get("authorization"))
    return token if isinstance(token, str) else None


def _by_gateway(metadata: Metadata) -> bool:
    return any(key == "grpcgateway-accept" for key, _ in metadata)
