"""The user and group databases: passwd(5), shadow(5) and group(5)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field

FILES = ("/etc/passwd", "/etc/shadow", "/etc/group")


@dataclass(slots=True)
class Account:
    """A user."""

    name: str
    uid: int
    gid: int
    home: str
    shell: str
    password: str = "*"
    must_change_password: bool = False
    expires: int | None = None
    """The day on which the account expires, counted from 1970."""

    @property
    def has_password(self) -> bool:
        """Whether a password can be entered. PAM is configured to reject empty passwords."""
        return bool(self.password) and not self.password.startswith(("*", "!"))


@dataclass(slots=True)
class Accounts:
    """The users and groups of a machine."""

    users: dict[str, Account] = field(default_factory=dict)
    groups: dict[str, int] = field(default_factory=dict)
    members: dict[str, set[str]] = field(default_factory=dict)

    @classmethod
    def parse(cls, read: Callable[[str], str]) -> Accounts:
        """Parse the files that `read` returns. Like the C library, skip malformed lines."""
        accounts = cls()
        accounts._add_users(read("/etc/passwd"))
        accounts._add_passwords(read("/etc/shadow"))
        accounts._add_groups(read("/etc/group"))
        return accounts

    def _add_users(self, text: str) -> None:
        for name, _, uid, gid, _, home, shell in _rows(text, 7):
            if is_number(uid) and is_number(gid):
                self.users.setdefault(name, Account(name, int(uid), int(gid), home, shell))

    def _add_passwords(self, text: str) -> None:
        for name, password, changed, *_, expires, _ in _rows(text, 9):
            if user := self.users.get(name):
                user.password = password
                user.must_change_password = changed == "0"
                user.expires = int(expires) if is_number(expires) else None

    def _add_groups(self, text: str) -> None:
        for name, _, gid, members in _rows(text, 4):
            if is_number(gid):
                self.groups.setdefault(name, int(gid))
                self.members[name] = set(members.split(","))

    def uid(self, name: str) -> int | None:
        """Return the UID of a user, or None if the user does not exist."""
        return self.users[name].uid if name in self.users else None

    def gid(self, name: str) -> int | None:
        """Return the GID of a group, or None if the group does not exist."""
        return self.groups.get(name)

    def names(self, kind: str) -> Collection[str]:
        """Return the names of all accounts of the kind "user" or "group"."""
        return self.users.keys() if kind == "user" else self.groups.keys()

    def groups_of(self, user: Account) -> dict[str, int]:
        """Return the primary and supplementary groups of a user, with their GIDs."""
        return {
            name: gid
            for name, gid in self.groups.items()
            if gid == user.gid or user.name in self.members.get(name, ())
        }

    def user_name(self, uid: int) -> str:
        """Return the name of the user with this UID, or the number if there is none."""
        return next((user.name for user in self.users.values() if user.uid == uid), str(uid))


def _rows(text: str, field_count: int) -> Iterator[list[str]]:
    split = (line.split(":") for line in text.splitlines())
    return (row for row in split if len(row) == field_count)


def is_number(text: str) -> bool:
    """Return whether `text` is a decimal number of a size that an ID or a port could have."""
    return text.isascii() and text.isdigit() and len(text) < 20
