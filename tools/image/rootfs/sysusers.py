"""An offline implementation of systemd-sysusers (see sysusers.d(5)) with fixed UIDs and GIDs.

It differs from systemd-sysusers in two ways. IDs are never allocated automatically: an ID of "-"
must be defined in the `ids` table, so that files on STATE keep their owners across updates. And the
result does not depend on the order of files that define different names.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from tools.image.errors import DataError

NOLOGIN = "/usr/sbin/nologin"
REGULAR_IDS = range(1000, 60001)
"""The UIDs and GIDs of accounts that are not system accounts (login.defs(5))."""
_DAY = 86400
_NAME = re.compile(r"[a-z_][a-z0-9_.-]{0,31}\Z", re.IGNORECASE)
_DEFINITION = re.compile(
    r"""(?:^[ \t]*|['"]|\\n)(u!?|g)[ \t]+([A-Za-z_][\w.-]*)[ \t]+(\d+)(:\S+)?""", re.MULTILINE
)
"""A `u` or `g` line with a numeric ID, at the start of a line or of a string in a script.

The groups are the type, the name, the ID, and `:GROUP` if the line names a primary group.
"""


@dataclass(frozen=True, slots=True)
class User:
    """An entry of passwd(5). The password is always locked, in shadow(5)."""

    name: str
    uid: int
    gid: int
    gecos: str = ""
    home: str = "/"
    shell: str = NOLOGIN
    expired: bool = False
    """Whether the account itself has expired, so that not even an SSH key can log in."""


@dataclass(slots=True)
class Accounts:
    """The user database: users by name, GIDs by group name, and members by group name."""

    users: dict[str, User] = field(default_factory=dict)
    groups: dict[str, int] = field(default_factory=dict)
    members: dict[str, set[str]] = field(default_factory=dict)

    def files(self, epoch: int) -> dict[str, tuple[str, int]]:
        """Return the content and mode of passwd, group, shadow and gshadow. Entries are sorted."""
        users = sorted(self.users.values(), key=lambda u: (u.uid, u.name))
        groups = sorted(self.groups.items(), key=lambda item: (item[1], item[0]))
        members = {name: ",".join(sorted(self.members.get(name, ()))) for name, _ in groups}
        day = epoch // _DAY
        return {
            "etc/passwd": (_text(_passwd(user) for user in users), 0o644),
            "etc/group": (_text(f"{n}:x:{gid}:{members[n]}" for n, gid in groups), 0o644),
            "etc/shadow": (_text(_shadow(user, day) for user in users), 0o640),
            "etc/gshadow": (_text(f"{n}:!*::{members[n]}" for n, _ in groups), 0o640),
        }


def _text(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines)


def _passwd(user: User) -> str:
    return f"{user.name}:x:{user.uid}:{user.gid}:{user.gecos}:{user.home}:{user.shell}"


def _shadow(user: User, day: int) -> str:
    expiry_day = "1" if user.expired else ""
    return f"{user.name}:!*:{day}:::::{expiry_day}:"


@dataclass(frozen=True, slots=True)
class _Line:
    """A line of a sysusers.d file. A field that is missing or `-` is "".

    `where` is the file and line number. `kind` is `u` (a user), `u!` (a fully locked user), `g` (a
    group) or `m` (a membership). `id` is an ID or `UID:GROUP`, and in an `m` line the group.
    """

    where: str
    kind: str
    name: str
    id: str
    gecos: str
    home: str
    shell: str


def apply(accounts: Accounts, files: Mapping[str, str], ids: Mapping[str, int]) -> None:
    """Add the users, groups and memberships that sysusers.d files define.

    Args:
        accounts: the database, which is modified in place.
        files: contents by file name. As in systemd, files are read in name order, and the first
            definition of a user or group wins.
        ids: IDs for the names whose line has "-". A user's UID is also the GID of its group.

    Raises:
        DataError: a line is invalid, or an ID is missing or already in use.
    """
    lines = [line for name in sorted(files) for line in _parse(name, files[name])]
    for line in lines:
        if line.kind == "g" and line.name not in accounts.groups:
            _add_group(accounts, line, _resolve_id(line, line.id, ids))
    for line in lines:
        if line.kind in ("u", "u!") and line.name not in accounts.users:
            _add_user(accounts, line, ids)
    for line in lines:
        if line.kind == "m":
            _add_member(accounts, line)


def defined(files: Mapping[str, str], ids: Mapping[str, int]) -> Accounts:
    """Return the names and IDs that sysusers.d files define, when further files are yet to come.

    A user's primary group may be in one of those further files. So for `u acme 300:adm`, the group
    is not looked up, and the user's `gid` is 0 as a placeholder. Memberships are ignored.

    Raises:
        DataError: a line is invalid, or an ID is missing or already in use.
    """
    accounts = Accounts()
    lines = [line for name in sorted(files) for line in _parse(name, files[name])]
    for line in lines:
        if line.kind == "g" and line.name not in accounts.groups:
            _add_group(accounts, line, _resolve_id(line, line.id, ids))
    for line in lines:
        if line.kind in ("u", "u!") and line.name not in accounts.users:
            uid, colon, _ = line.id.partition(":")
            _add_user(accounts, replace(line, id=f"{uid}:0") if colon else line, ids)
    return accounts


def for_machines(files: Mapping[str, str], accounts: Accounts) -> dict[str, str]:
    """Return the sysusers.d files with those lines commented out that machines must not apply.

    systemd-sysusers runs on machines too. It would restore the memberships and the regular
    accounts, such as `core`, that an administrator has removed. It would also warn about each line
    for a name that an earlier line has defined. So these three kinds of lines are commented out.
    """
    seen: set[tuple[str, str]] = set()

    def applies(line: _Line) -> bool:
        key = (line.kind.rstrip("!"), line.name)
        if line.kind == "m" or key in seen:
            return False
        seen.add(key)
        number = accounts.groups[line.name] if line.kind == "g" else accounts.users[line.name].uid
        return number not in REGULAR_IDS

    texts = dict.fromkeys(sorted(files), "")
    for name in texts:
        for raw in files[name].splitlines(keepends=True):
            parsed = _parse(name, raw)  # Nothing for a comment, which therefore stays as it is.
            is_kept = all(applies(line) for line in parsed)
            texts[name] += raw if is_kept else f"# Only for the build: {raw}"
    return texts


def user_line(user: User, uid: int, group: str) -> str:
    """Return the line that defines a user. `group` is the name or the ID of its primary group."""
    gecos = re.sub(r'["\\%]', "", user.gecos)
    return f'u {user.name} {uid}:{group} "{gecos}" {user.home or "-"} {user.shell or "-"}'


def of_base_passwd(passwd: str, group: str) -> str:
    """Return a sysusers.d file for Debian's static accounts, given base-passwd's master files."""
    groups = (text.split(":") for text in group.splitlines())
    lines = [f"g {name} {gid}" for name, _, gid, *_ in groups]
    for name, _, uid, gid, gecos, home, shell in (text.split(":") for text in passwd.splitlines()):
        lines.append(user_line(User(name, 0, 0, gecos, home, shell), int(uid), gid))
    return _text(lines)


def unclaimed(text: str, accounts: Accounts) -> list[str]:
    """Return the `u` and `g` lines of a file whose names and IDs are not in use."""
    uids = {name: user.uid for name, user in accounts.users.items()}
    lines = []
    for raw in text.splitlines():
        for entry in _parse("", raw):
            used = accounts.groups if entry.kind == "g" else uids
            id_field, _, _ = entry.id.partition(":")
            if entry.name not in used and int(id_field) not in used.values():
                lines.append(raw)
    return lines


def fixed_ids(text: str) -> tuple[dict[str, int], dict[str, int]]:
    """Return the UIDs and GIDs in whatever looks like a sysusers.d line, also inside a script.

    A user's line without a primary group, such as `u acme 300`, also defines the group acme with
    the GID 300, unless a `g` line gives that group another GID.
    """
    uids: dict[str, int] = {}
    gids: dict[str, int] = {}
    own_groups: dict[str, int] = {}
    for kind, name, number, group in _DEFINITION.findall(text):
        if kind == "g":
            gids.setdefault(name, int(number))
            continue
        uids.setdefault(name, int(number))
        if not group:
            own_groups.setdefault(name, int(number))
    return uids, own_groups | gids


def _parse(name: str, text: str) -> Iterable[_Line]:
    for line_number, raw in enumerate(text.splitlines(), 1):
        where = f"{name}:{line_number}"
        if not raw.strip() or raw.lstrip().startswith("#"):
            continue
        try:
            words = shlex.split(raw)
        except ValueError as error:
            raise DataError(f"{where}: {error}") from error
        # A line with only one word gets an empty name, which is refused below.
        kind, account, *rest = words + [""] * (2 - len(words))
        if kind == "r":  # A range for automatic IDs, which this module never allocates.
            continue
        if kind not in ("u", "u!", "g", "m") or not _NAME.match(account):
            raise DataError(f"{where}: invalid sysusers.d line: {raw.strip()}")
        fields = ["" if word == "-" else word for word in (*rest, "", "", "", "")]
        yield _Line(where, kind, account, *fields[:4])


def _resolve_id(line: _Line, id_field: str, ids: Mapping[str, int]) -> int:
    """Return the ID that a line states in `id_field`, or if that is empty, the one in `ids`."""
    if id_field.isdigit():
        return int(id_field)
    if id_field:
        raise DataError(f"{line.where}: cannot use {id_field} as a UID or GID")
    if line.name not in ids:
        raise DataError(
            f"{line.where}: {line.name} has no UID or GID",
            "give it an ID that never changes: in that line, or in a sysusers.d file whose name"
            " sorts earlier",
        )
    return ids[line.name]


def _add_group(accounts: Accounts, line: _Line, gid: int) -> None:
    holder = next((name for name, used_gid in accounts.groups.items() if used_gid == gid), None)
    if holder is not None:
        raise DataError(f"{line.where}: GID {gid} of {line.name} is already used by {holder}")
    accounts.groups[line.name] = gid
    accounts.members.setdefault(line.name, set())


def _add_user(accounts: Accounts, line: _Line, ids: Mapping[str, int]) -> None:
    """Add a user. Unless the line names a primary group, that is the group with the user's name."""
    id_field, colon, group = line.id.partition(":")
    uid = _resolve_id(line, "" if id_field == "-" else id_field, ids)
    holder = next((user.name for user in accounts.users.values() if user.uid == uid), None)
    if holder is not None:
        raise DataError(f"{line.where}: UID {uid} of {line.name} is already used by {holder}")
    gid = _named_gid(accounts, line, group) if colon else _own_gid(accounts, line, uid)
    accounts.users[line.name] = User(
        line.name,
        uid,
        gid,
        line.gecos,
        line.home or "/",
        line.shell or ("/bin/sh" if uid == 0 else NOLOGIN),
        expired=line.kind == "u!",
    )


def _named_gid(accounts: Accounts, line: _Line, group: str) -> int:
    gid = int(group) if group.isdigit() else accounts.groups.get(group, -1)
    if gid < 0:
        raise DataError(f"{line.where}: group {group} of user {line.name} does not exist")
    return gid


def _own_gid(accounts: Accounts, line: _Line, uid: int) -> int:
    """Return the GID of the group with the user's name. Create it with `uid` if it is missing."""
    if line.name not in accounts.groups:
        _add_group(accounts, line, uid)
    return accounts.groups[line.name]


def _add_member(accounts: Accounts, line: _Line) -> None:
    if line.name not in accounts.users or line.id not in accounts.groups:
        raise DataError(f"{line.where}: no user {line.name} or no group {line.id}")
    accounts.members.setdefault(line.id, set()).add(line.name)
