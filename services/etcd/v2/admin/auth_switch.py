"""/v2/auth/enable: the one switch for the authentication of both APIs."""

from __future__ import annotations

import logging

from services.etcd.api import internal_pb2, rpc_pb2
from services.etcd.auth.model import GUEST, ROOT, Role
from services.etcd.v2.admin import roles, users
from services.etcd.v2.admin.access import Caller
from services.etcd.v2.admin.changes import AuthChanges, Step
from services.etcd.v2.admin.errors import auth_error

log = logging.getLogger("strake.etcd.v2")


async def enable(changes: AuthChanges, caller: Caller) -> None:
    """Enable authentication, and admit v2 guests. Raises Refused or EtcdError.

    As upstream, a missing role `guest` is created with access to all paths.
    """
    async with changes.begin(caller):
        auth = changes.auth
        if auth.enabled:
            raise auth_error(409, "already enabled")
        root = auth.user(ROOT)
        if root is None:
            raise auth_error(409, "No root user available, please create one")
        steps = [] if root.is_root else [users.granting(ROOT, ROOT)]
        guest = auth.role(GUEST)
        if guest is None:
            guest = Role(GUEST, (roles.ALL_PATHS,))
            steps += roles.creation(guest)
        steps.append(Step(internal_pb2.InternalAuthEnableRequest(v2_guests=True)))
        await changes.commit(caller, steps)
    log.info("enabled authentication for the v2 and v3 APIs")
    if guest.permissions:
        fields = {
            **roles.role_document(guest)["permissions"]["kv"],
            "hint": "revoke the role's permissions, or run `etcdctl auth enable` with the v3 API",
        }
        log.warning(
            "v2 requests without credentials have the role guest, also for keys of v3 clients",
            extra={"fields": fields},
        )


async def disable(changes: AuthChanges, caller: Caller) -> None:
    """Disable authentication. Raises Refused or EtcdError."""
    async with changes.begin(caller):
        if not changes.auth.enabled:
            raise auth_error(409, "already disabled")
        await changes.commit(caller, [Step(rpc_pb2.AuthDisableRequest())])
    log.info("disabled authentication for the v2 and v3 APIs")
