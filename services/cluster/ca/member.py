"""Give a cluster member access to the CA's records, its signer and etcd's users.

A member runs etcd and has the CA's key. An `Enrollment` is the cluster's record of a machine or a
person: its public key, its role, and its last certificate.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace

from services.cluster.ca import certificate, grants, permissions, records
from services.cluster.ca.directory import Directory
from services.cluster.ca.etcd_auth import ROOT, EtcdAuth
from services.cluster.ca.records import MEMBER, WORKER, Enrollment, State
from services.cluster.ca.signer import Signer, SigningError
from services.etcd.client.gateway import GatewayClient
from services.fleet.api.routes import RequestError
from services.fleet.registry import Store, StoreError
from services.fleet.registry.gateway import GatewayStore
from services.lib.machine.identity import ADMIN_NAME, MACHINE_PREFIX, Identity

WORKER_ROLE = "worker"
"""The etcd role with the permissions that all workers share."""
_MAX_ATTEMPTS = 20


@dataclass(frozen=True, slots=True)
class Member:
    """This machine as a member. The methods may raise StoreError."""

    machine_id: str
    identity: Identity
    etcd: GatewayClient
    prefix: str
    """The registry's key prefix."""
    signer: Signer
    directory: Directory

    @property
    def store(self) -> Store:
        return GatewayStore(self.etcd, self.prefix)

    @property
    def auth(self) -> EtcdAuth:
        return EtcdAuth(self.etcd)

    async def attempts(self, *keys: str) -> AsyncIterator[State]:
        """Yield the current records, again and again, for a compare-and-swap loop.

        The caller leaves the loop once its transaction has succeeded. If it has not after
        `_MAX_ATTEMPTS` rounds, StoreError is raised. Without `keys`, all records are read.
        """
        for attempt in range(_MAX_ATTEMPTS):
            state = await records.read(self.store, *keys)
            yield state
            await asyncio.sleep(0.01 * attempt)
        raise StoreError("too many concurrent changes", "try again")

    async def issue(
        self, name: str, enrollment: Enrollment, lifetime: float
    ) -> tuple[str, Enrollment]:
        """Return a certificate, and the enrollment that records it. Raises RequestError."""
        directory = str(self.identity.paths.directory)
        try:
            result = await self.signer.call(
                "issue", directory, name, enrollment.public_key, lifetime
            )
        except SigningError as error:
            raise RequestError(400 if error.invalid else 503, error.message) from error
        expires = certificate.read(result["certificate"]).expires
        return result["certificate"], replace(enrollment, expires=expires, issuer=result["issuer"])

    async def update_etcd_user(self, name: str) -> None:
        """Make the etcd user for a common name, such as `machine:ID`, agree with its enrollment.

        A worker gets the roles of workers, and a member or an administrator gets `root`. Everybody
        else has no etcd user: viewers, operators, and those who are evicted or revoked.

        Another member may evict a machine just while this one creates the machine's user. The
        enrollment is therefore read again after the user was changed. If the enrollment now has
        another role, the user is changed again.
        """
        if name == ADMIN_NAME:  # The user `root` always exists, because the members use it too.
            return
        applied_role: str | None = None  # None before the first change, and "" for no user.
        async for state in self.attempts(records.enrollment_key(name)):
            enrollment = state.enrollment(name)
            role = enrollment.role if enrollment and not enrollment.revoked else ""
            if role == applied_role:
                return
            if role == WORKER:
                await self._ensure_worker_user(name, enrollment)
            elif role in (MEMBER, "admin"):
                await self.auth.ensure_user(name, (ROOT,))
            else:
                await self.auth.remove(name)
            applied_role = role

    async def _ensure_worker_user(self, name: str, enrollment: Enrollment | None) -> None:
        if enrollment and enrollment.demoted:  # It was a member, and had `root`.
            await self.auth.revoke_role(name, ROOT)
        own_permissions = permissions.own(self.prefix, name.removeprefix(MACHINE_PREFIX))
        await self.auth.ensure_role(name, own_permissions)
        # A worker has three roles: one for its own keys, which is named like the user, the one that
        # all workers share, and the one for the keys of applications.
        await self.auth.ensure_user(name, (name, WORKER_ROLE, grants.ROLE))
