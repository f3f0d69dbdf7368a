"""Changes to users and roles that take several Raft entries.

v3 has one entry for each role of a user and each permission of a role, and older members know no
other entries. A v2 request is therefore validated as a whole and then proposed step by step. If a
step still fails, because of a concurrent change through another member for example, the earlier
steps are undone.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import NamedTuple

from google.protobuf.message import Message

from services.etcd.api import internal_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.model import ANONYMOUS, AuthInfo
from services.etcd.auth.store import AuthStore
from services.etcd.rpc.service_base import ServiceBase
from services.etcd.state.backend import Backend
from services.etcd.state.results import Result
from services.etcd.v2.admin.access import Caller
from services.etcd.v2.admin.errors import Refused, auth_error, unauthorized

log = logging.getLogger("strake.etcd.v2")

_FIELD_NUMBERS = {
    field.message_type.full_name: field.number
    for field in internal_pb2.InternalRaftRequest.DESCRIPTOR.fields
    if field.message_type
}
_NO_CREDENTIALS = (ErrorCode.USER_EMPTY, ErrorCode.PERMISSION_DENIED)
_CONFLICTS = (
    ErrorCode.USER_EXISTS,
    ErrorCode.USER_NOT_FOUND,
    ErrorCode.ROLE_EXISTS,
    ErrorCode.ROLE_NOT_FOUND,
    ErrorCode.ROLE_NOT_GRANTED,
    ErrorCode.PERMISSION_NOT_GRANTED,
    ErrorCode.ROOT_USER_NOT_EXIST,
    ErrorCode.ROOT_ROLE_NOT_EXIST,
    ErrorCode.INVALID_AUTH_MGMT,
)


class Step(NamedTuple):
    """A v3 auth request, and the request that reverses it, if one is needed."""

    request: Message
    undo: Message | None = None


class AuthChanges:
    """Makes one change at a time on behalf of administrators."""

    def __init__(self, backend: Backend) -> None:
        self._base = ServiceBase(backend)
        self._lock = asyncio.Lock()
        self.bcrypt_cost = backend.settings.bcrypt_cost

    @property
    def auth(self) -> AuthStore:
        """This member's users and roles."""
        return self._base.machine.auth

    @asynccontextmanager
    async def begin(self, caller: Caller) -> AsyncIterator[None]:
        """Wait for this member's other changes. Raises Refused if they demoted the caller."""
        async with self._lock:
            if not caller.is_admin:
                raise unauthorized()
            yield

    async def commit(self, caller: Caller, steps: Sequence[Step]) -> None:
        """Apply all steps, or undo those that were applied. Raises Refused or EtcdError."""
        applied = 0
        try:
            for step in steps:
                await self._propose(self._info(caller), step.request)
                applied += 1
        except EtcdError as error:
            refusal = _refusal(error.error_code)
            # Unless the failed step was refused, it may still be applied, as after a timeout.
            maybe_applied = applied if refusal else applied + 1
            await self._undo(caller, steps[:maybe_applied])
            raise refusal or error from None

    async def _undo(self, caller: Caller, steps: Sequence[Step]) -> None:
        for step in reversed(steps):
            if step.undo is None:
                continue
            try:
                # As root, because the caller may just have lost that role.
                await self._propose(caller.proposer(), step.undo)
            except EtcdError as error:
                # A conflict means that the step was never applied, or has been changed since.
                if error.error_code not in _CONFLICTS:
                    fields = {"error": error.message, "hint": "check the user or role"}
                    log.error("cannot undo a partial v2 auth change", extra={"fields": fields})
                    return

    def _info(self, caller: Caller) -> AuthInfo:
        return AuthInfo(caller.name, self.auth.revision) if caller.name else ANONYMOUS

    async def _propose(self, info: AuthInfo, request: Message) -> None:
        future: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        self._base.propose(
            info,
            _FIELD_NUMBERS[request.DESCRIPTOR.full_name],
            request.SerializeToString(),
            lambda result: None if future.done() else future.set_result(result),
        )
        outcome = await future
        if outcome.error_code is not None:
            raise EtcdError(outcome.error_code)


def _refusal(code: ErrorCode) -> Refused | None:
    """Return the response for an entry that certainly had no effect."""
    if code in _NO_CREDENTIALS:
        return unauthorized()
    if code is ErrorCode.REQUEST_TOO_LARGE:
        return Refused(413, code.text)
    if code in _CONFLICTS:
        return auth_error(409, f"Conflict with a concurrent change ({code.text}).")
    return None
