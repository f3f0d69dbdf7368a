"""The Lease service: grant, revoke, keep-alive, time to live and listing.

*Strict rules* are those of `--strict-cert-auth`. Under them, a user may only use its own leases,
and an open keep-alive stream is checked again when the user's permissions change.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.rpc.batched import Call, guard, has_space, propose
from services.etcd.rpc.calls import StreamCaller
from services.etcd.rpc.require_leader import fail_on_leader_loss
from services.etcd.rpc.service_base import LEASE_OVERHEAD, Caller, ServiceBase
from services.etcd.state.state_machine import RequestField
from services.etcd.state.strict_auth import require
from services.etcd.state.wire import delimited, record_fields, varint_field

# Field numbers of LeaseKeepAliveResponse and LeaseTimeToLiveResponse.
_ID_FIELD = 2
_TTL_FIELD = 3
_GRANTED_TTL_FIELD = 4
_KEYS_TAG = b"\x2a"


class GrantCall(Call, Protocol):
    """A LeaseGrant call."""

    request: rpc_pb2.LeaseGrantRequest


class LeaseService:
    """The handlers of the Lease service."""

    def __init__(self, base: ServiceBase) -> None:
        self._base = base

    def grant(self, calls: Iterable[GrantCall]) -> None:
        """Create leases. If a request has no ID, generate one before proposing."""
        for call in calls:
            guard(self._base, call, self._grant)

    def _grant(self, call: GrantCall) -> None:
        base = self._base
        request = call.request
        base.admit(call)
        if base.machine.auth.enabled and not base.identify_nowait(call).username:
            raise EtcdError(ErrorCode.USER_EMPTY)
        if has_space(base, call, LEASE_OVERHEAD):
            request.ID = request.ID or base.new_lease_id(call)
            propose(base, call, RequestField.LEASE_GRANT, request.SerializeToString())

    async def revoke(self, request: rpc_pb2.LeaseRevokeRequest, call: Caller) -> bytes:
        """Revoke a lease and delete its keys."""
        self._base.admit(call)
        await self._base.check_authenticated(call)
        await self._check_use(call, request.ID)
        return await self._base.propose_and_respond(
            call, RequestField.LEASE_REVOKE, request.SerializeToString()
        )

    async def keep_alive(self, call: StreamCaller[rpc_pb2.LeaseKeepAliveRequest]) -> None:
        """Renew a lease per request and respond with its TTL, or 0 if it does not exist."""
        self._base.admit(call)
        renewed: set[int] = set()  # under strict rules, the leases that `recheck` looks at

        def recheck() -> None:
            if not all(self._may_use(call, lease_id) for lease_id in renewed):
                call.fail(ErrorCode.PERMISSION_DENIED.status, ErrorCode.PERMISSION_DENIED.text)

        with fail_on_leader_loss(self._base, call), self._base.rechecking(call, recheck):
            async for request in call:
                await self._check_use(call, request.ID)
                # Build the header before renewing, so that the client never sees a revision at
                # which the lease may already have been revoked.
                header = self._base.header_now()
                ttl = await self._renew(request.ID)
                if self._base.strict is not None:
                    renewed.add(request.ID)
                    lessor = self._base.machine.store.lessor
                    if len(renewed) > 2 * len(lessor):  # most of them no longer exist
                        renewed = {lease_id for lease_id in renewed if lease_id in lessor}
                await call.send(
                    header + varint_field(_ID_FIELD, request.ID) + varint_field(_TTL_FIELD, ttl)
                )

    def _may_use(self, call: Caller, lease_id: int) -> bool:
        strict = self._base.strict
        return strict is None or strict.may_use_lease(call.peer.common_name, lease_id)

    async def _check_use(self, call: Caller, lease_id: int) -> None:
        """Raise EtcdError if strict rules apply and the lease is not the caller's."""
        base = self._base
        if base.strict is None or base.strict.is_root(call.peer):
            return
        if lease_id not in base.machine.store.lessor:
            await base.barrier()  # the leader may know it already
        require(self._may_use(call, lease_id))

    async def _renew(self, lease_id: int) -> int:
        try:
            return await self._base.backend.leases.renew(lease_id)
        except EtcdError as error:
            if error.error_code is ErrorCode.LEASE_NOT_FOUND:
                return 0
            raise

    async def time_to_live(self, request: rpc_pb2.LeaseTimeToLiveRequest, call: Caller) -> bytes:
        """Return the remaining TTL of a lease, or -1 if it does not exist."""
        base = self._base
        base.admit(call)
        auth_revision = await self._check_keys(request, call)
        try:
            # Under strict rules, the keys also decide who may see the lease.
            view = await base.backend.leases.view(request.ID, request.keys or bool(base.strict))
        except EtcdError as error:
            if error.error_code is not ErrorCode.LEASE_NOT_FOUND:
                raise
            header = base.header_now()
            return header + varint_field(_ID_FIELD, request.ID) + varint_field(_TTL_FIELD, -1)
        if base.strict is not None:
            is_own = not request.keys and self._may_use(call, request.ID)
            name = call.peer.common_name
            require(is_own or base.strict.may_view_lease(name, request.ID, view.keys))
        elif request.keys and base.machine.auth.enabled:
            self._check_revision(auth_revision)  # Permissions may have changed during the wait.
        return b"".join(
            (
                base.header_now(),
                varint_field(_ID_FIELD, view.lease_id),
                varint_field(_TTL_FIELD, view.remaining),
                varint_field(_GRANTED_TTL_FIELD, view.granted),
                record_fields(_KEYS_TAG, list(view.keys)) if request.keys else b"",
            )
        )

    async def _check_keys(self, request: rpc_pb2.LeaseTimeToLiveRequest, call: Caller) -> int:
        """Check that the caller may read the lease's keys, if requested.

        Return the auth revision at the time of the check.
        """
        auth = self._base.machine.auth
        lessor = self._base.machine.store.lessor
        auth_revision = auth.revision
        if request.keys and auth.enabled:
            info = await self._base.identify(call)
            if not info.username:
                raise EtcdError(ErrorCode.USER_EMPTY)
            if request.ID in lessor:
                for key in lessor.keys(request.ID):
                    auth.check_read(info, key)
        return auth_revision

    def _check_revision(self, auth_revision: int) -> None:
        if self._base.machine.auth.revision != auth_revision:
            raise EtcdError(ErrorCode.AUTH_OLD_REVISION)

    async def leases(self, request: rpc_pb2.LeaseLeasesRequest, call: Caller) -> bytes:
        """List the leases in this node's local state. Strict rules hide those of other users."""
        base = self._base
        base.admit(call)
        await base.check_authenticated(call)
        ids = (
            lease_id
            for lease_id in base.machine.store.lessor.ids()
            if self._may_use(call, lease_id)
        )
        # Field 2 is a repeated LeaseStatus, whose field 1 is the ID.
        return base.header_now() + b"".join(delimited(2, varint_field(1, i)) for i in ids)
