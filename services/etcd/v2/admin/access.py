"""What the sender of a v2 request may do with keys.

A request must pass two tests. As upstream, the roles must match the path as it is written in the
URL, where a trailing slash counts. As in v3, they must also cover every key that the request reads
or changes. Upstream's v2 omits the second test.

Every method consults the current users and roles. Asking again, after a read barrier or before
each event of a watch, therefore notices a revoked permission or a changed password.
"""

from __future__ import annotations

from services.etcd.auth.model import ANONYMOUS, GUEST, READ, ROOT, WRITE, AuthInfo, User
from services.etcd.state.state_machine import StateMachine
from services.etcd.v2.admin.patterns import FIRST_KEY, prefix_range


class Caller:
    """The sender of a request. All checks pass while authentication is disabled.

    `user` is the account whose credentials were verified. Without one, the caller is a guest if
    `guest` is set, and otherwise has sent wrong credentials. With `any_spelling`, the pattern
    `/a/*` also matches the path `/a`.
    """

    __slots__ = ("_any_spelling", "_guest", "_machine", "_user")

    def __init__(
        self,
        machine: StateMachine,
        user: User | None,
        guest: bool = False,
        any_spelling: bool = False,
    ) -> None:
        self._any_spelling = any_spelling
        self._machine = machine
        self._user = user
        self._guest = guest

    @property
    def name(self) -> str:
        """The user's name, or "" if the caller is not a user."""
        return self._user.name if self._user else ""

    @property
    def is_admin(self) -> bool:
        """Whether the caller may do everything, including changes to members, users and roles."""
        return not self._machine.auth.enabled or ROOT in self._roles()

    def proposer(self) -> AuthInfo:
        """Return the identity for the Raft entry of a write that was checked just now.

        The entry also touches metadata and parent directories, so it runs as root. If the auth
        store changes before the entry is applied, it fails with AUTH_OLD_REVISION or USER_EMPTY,
        and the request must be checked again.
        """
        auth = self._machine.auth
        return AuthInfo(ROOT, auth.revision) if auth.enabled else ANONYMOUS

    # --- requests; `written` is the path in the URL after /v2/keys, and `path` is its clean form

    def may_get(self, written: bytes, path: bytes, recursive: bool) -> bool:
        """Return whether the caller may start a read or a watch.

        Unless `may_read_tree(path)` holds, each node of the result needs `may_read` as well.
        """
        if not self._matches(READ, written, recursive):
            return False
        return not recursive or self._covers_children(READ, path)

    def may_change(self, written: bytes, path: bytes, recursive: bool, compares: bool) -> bool:
        """Return whether the caller may send a PUT or DELETE.

        `compares` is whether it has prevValue or prevIndex, whose outcome reveals the node.
        """
        if not self._matches(WRITE, written, recursive):
            return False
        may_write = self.may_write_tree(path) if recursive else self._covers(WRITE, path)
        if not may_write:
            return False
        return not compares or self.may_read(path)

    def may_append(self, written: bytes, path: bytes) -> bool:
        """Return whether the caller may POST, which creates a child with a name of digits."""
        directory = path.rstrip(b"/")
        if not self._matches(WRITE, written, recursive=False):
            return False
        return self._covers(WRITE, directory + b"/0", directory + b"/:")  # ":" follows "9"

    # --- nodes

    def may_read(self, path: bytes) -> bool:
        """Return whether the caller may see the value of this node."""
        return self._covers(READ, path)

    def may_read_tree(self, path: bytes) -> bool:
        """Return whether the caller may see this node and everything below it."""
        return self._covers(READ, path) and self._covers_children(READ, path)

    def may_write_tree(self, path: bytes) -> bool:
        """Return whether the caller may delete this node and everything below it.

        A change to the TTL of a directory needs this too.
        """
        return self._covers(WRITE, path) and self._covers_children(WRITE, path)

    def _matches(self, kind: int, written: bytes, recursive: bool) -> bool:
        """Apply upstream's test, in which a recursive request needs a pattern with `*`.

        `/a` and `/a/` name the same node, so accepting both for `/a/*` allows nothing more.
        """
        if self._any_spelling and self._covers_children(kind, written):
            return True
        if recursive:
            return self._covers(kind, *prefix_range(written))
        return self._covers(kind, written or FIRST_KEY)  # A v3 key cannot be empty.

    def _covers_children(self, kind: int, path: bytes) -> bool:
        return self._covers(kind, *prefix_range(path.rstrip(b"/") + b"/"))

    def _covers(self, kind: int, key: bytes, range_end: bytes = b"") -> bool:
        auth = self._machine.auth
        if not auth.enabled:
            return True
        roles = self._roles()
        return ROOT in roles or auth.keys(roles, kind).covers(key, range_end)

    def _roles(self) -> tuple[str, ...]:
        """Return the current roles. A user has none once it is deleted or has a new password."""
        auth = self._machine.auth
        if self._user is None:
            return (GUEST,) if self._guest and auth.v2_guests else ()
        current = auth.user(self._user.name)
        if current is None or current.password != self._user.password:
            return ()
        return current.roles
