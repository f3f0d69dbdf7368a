"""The rules of `--strict-cert-auth`, under which a client is the user that its certificate names.

A member checks them before it serves or proposes a request, and never when it applies an entry.
Members with and without the flag therefore compute the same state.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.model import READ, ROOT, WRITE, AuthInfo
from services.etcd.state.lease_ids import granted_by_other, new_lease_id
from services.etcd.state.proposal_checks import leases_used
from services.etcd.state.state_machine import StateMachine
from services.lib.transport.peer import Peer

_ANY_REVISION = (1 << 63) - 1
"""The auth revision of a certificate, which is never old.

Unlike a token, a certificate says nothing about the auth store. The entry's permissions are checked
when it is applied, so a change to other users or roles need not reject it.
"""


class StrictAuth:
    """Decides what each certificate may do, and tells open calls when their user loses rights.

    With `deferred`, every client may do everything until authentication is enabled.
    """

    def __init__(self, machine: StateMachine, deferred: bool) -> None:
        self._machine = machine
        self._deferred = deferred
        self._rechecks: dict[str, set[Callable[[], None]]] = {}
        machine.restriction_listeners.append(self._restricted)

    # --- users

    def is_root(self, peer: Peer) -> bool:
        """Return whether the client may do everything."""
        auth = self._machine.auth
        name = peer.common_name
        # Before authentication is enabled, the name `root` suffices even without such a user.
        if not auth.enabled and (self._deferred or name == ROOT):
            return True
        user = auth.user(name)
        return user is not None and user.is_root

    def admits(self, peer: Peer) -> bool:
        """Return whether the client is a known user.

        While authentication is off, nothing would limit a user, so only `is_root` admits a client.
        """
        auth = self._machine.auth
        return auth.user(peer.common_name) is not None if auth.enabled else self.is_root(peer)

    def identify(self, peer: Peer) -> AuthInfo:
        """Return the client's identity for checks and proposals. Raises EtcdError."""
        require(self.admits(peer))
        return AuthInfo(peer.common_name, _ANY_REVISION)

    # --- leases

    def new_lease_id(self, peer: Peer) -> int:
        """Return an unused ID for a lease that the client grants."""
        while True:
            lease = new_lease_id(peer.common_name)
            if lease not in self._machine.store.lessor:
                return lease

    def may_use_lease(self, name: str, lease: int) -> bool:
        """Return whether a user may renew or revoke a lease, or attach a key to it."""
        lessor = self._machine.store.lessor
        return lease not in lessor or self._covers_lease(name, WRITE, lease, lessor.keys(lease))

    def may_view_lease(self, name: str, lease: int, keys: Collection[bytes]) -> bool:
        """Return whether a user may see a lease that has these keys."""
        return self._covers_lease(name, READ, lease, keys)

    def check_proposal(self, info: AuthInfo, field_number: int, payload: bytes) -> None:
        """Raise EtcdError if the request would use another user's lease."""
        if not self._machine.auth.is_admin(info):
            leases = leases_used(field_number, payload)
            require(all(self.may_use_lease(info.username, lease) for lease in leases))

    def _covers_lease(self, name: str, kind: int, lease: int, keys: Collection[bytes]) -> bool:
        """Return whether a user has the permission `kind`, READ or WRITE, for all keys of a lease.

        A lease without keys is open to the user unless its ID shows that another user granted it.
        """
        auth = self._machine.auth
        user = auth.user(name)
        if not auth.enabled:
            return True
        if user is None:
            return False
        if user.is_root:
            return True
        if not keys:
            return not granted_by_other(lease, name)
        permitted = auth.keys(user.roles, kind)
        return all(map(permitted.covers, keys))

    # --- open calls

    @contextmanager
    def rechecking(self, peer: Peer, recheck: Callable[[], None]) -> Iterator[None]:
        """During the block, call `recheck` whenever the client's user may have lost rights.

        The call happens before the next entry is applied, and must not raise.
        """
        name = peer.common_name
        self._rechecks.setdefault(name, set()).add(recheck)
        try:
            yield
        finally:
            self._rechecks[name].remove(recheck)
            if not self._rechecks[name]:
                del self._rechecks[name]

    def _restricted(self, names: Collection[str] | None) -> None:
        affected = list(self._rechecks) if names is None else names
        for name in affected:
            for recheck in list(self._rechecks.get(name, ())):
                recheck()


def require(permitted: bool) -> None:
    """Raise EtcdError (PERMISSION_DENIED) unless `permitted`."""
    if not permitted:
        raise EtcdError(ErrorCode.PERMISSION_DENIED)
