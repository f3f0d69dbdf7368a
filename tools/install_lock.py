"""A brand's `install.lock`: what `lock` learned by running the scripts of the brand's packages.

An account keeps its ID in every later release, because files on machines store that ID. So an entry
is never changed or removed, even if its package is gone. The system IDs are divided like this:

    100 to 299    the base, which counts up
    300 to 699    a brand's packages, in the order in which `lock` first saw their accounts
    700 to 999    a machine's owner, whose tools count down

For example, the first lock gives `postgres` 300. A later one adds `redis` as 301. If the brand then
drops PostgreSQL and adds Mosquitto, `mosquitto` gets 302, and 300 stays reserved.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.text import textfile, toml
from tools import optional_parts

FILE = "install.lock"
BRAND_IDS = range(300, 700)
OWNER_IDS = range(700, 1000)

_REPLACEABLE = toml.StringFormat(
    "|".join(optional_parts.PACKAGES), "an optional package of the base"
)
_HEADER = """\
# Written by the lock command. Commit this file. Never change or remove an ID that a release has
# had, because the files on your machines belong to these IDs.
"""


class InstallLockError(StrakeError):
    """install.lock is invalid, or cannot take an account."""


@dataclass(frozen=True, slots=True)
class InstallLock:
    """The contents of the file.

    Attributes:
        users, groups: the ID of each account that the brand has ever had.
        privileged: the files that packages may make setuid or setgid, or give capabilities.
        replaced: the base's packages that are left out, because a brand's package conflicts.
    """

    users: Mapping[str, int] = field(default_factory=dict)
    groups: Mapping[str, int] = field(default_factory=dict)
    privileged: tuple[str, ...] = ()
    replaced: tuple[str, ...] = ()

    def with_fixed(self, users: Mapping[str, int], groups: Mapping[str, int]) -> InstallLock:
        """Add accounts whose IDs were chosen elsewhere, such as in a sysusers.d file.

        Raises:
            InstallLockError: the lock has another ID for one of these accounts, or reserves its ID
                for another account.
        """
        return replace(
            self,
            users=_merged("user", self.users, users),
            groups=_merged("group", self.groups, groups),
        )

    def with_new(self, users: Iterable[str], groups: Iterable[str]) -> InstallLock:
        """Give each account that has no ID yet the lowest unused one.

        A new user and a new group of the same name get the same ID.

        Raises:
            InstallLockError: all IDs are used.
        """
        new_users = set(users) - self.users.keys()
        new_groups = set(groups) - self.groups.keys()
        used = {*self.users.values(), *self.groups.values()}
        free = (number for number in BRAND_IDS if number not in used)
        uids = dict(self.users)
        gids = dict(self.groups)
        for name in sorted(new_users | new_groups):
            if (number := next(free, None)) is None:
                raise InstallLockError(f"{FILE} has no ID left for the account {name}")
            if name in new_users:
                uids[name] = number
            if name in new_groups:
                gids[name] = number
        return replace(self, users=uids, groups=gids)


def _merged(kind: str, locked: Mapping[str, int], fixed: Mapping[str, int]) -> dict[str, int]:
    merged = dict(locked)
    for name, number in fixed.items():
        if merged.get(name, number) != number:
            raise InstallLockError(
                f"the {kind} {name} is {number} in sysusers.d, but {merged[name]} in {FILE}",
                f"use {merged[name]}; if no release had that ID, remove its line from {FILE}",
            )
        for other, taken in merged.items():
            if taken == number and other != name:
                raise InstallLockError(
                    f"the {kind} {name} has the ID {number}, which {FILE} reserves for {other}",
                    f"give {name} another ID in sysusers.d",
                )
        merged[name] = number
    return merged


def load(path: Path) -> InstallLock:
    """Read the file. A missing one counts as empty. Raises InstallLockError."""
    if not path.exists():
        return InstallLock()
    with toml.parse(textfile.read(path, InstallLockError), FILE, InstallLockError) as top:
        lock = InstallLock(
            privileged=top.strings("privileged", default=()),
            replaced=top.strings("replaced", _REPLACEABLE, ()),
        )
        users, groups = (
            top.table(key, required=False).integer_mapping(1, 65533) for key in ("users", "groups")
        )
    for kind, ids in (("users", users), ("groups", groups)):
        holders: dict[int, str] = {}
        for name, number in ids.items():
            first = holders.setdefault(number, name)
            if first != name:
                raise InstallLockError(
                    f"{FILE}: the {kind} {first} and {name} have the same ID, {number}",
                    "remove the line of the one that no release had, and lock again",
                )
    return replace(lock, users=users, groups=groups)


def dump(lock: InstallLock) -> str:
    """Serialize the lock, with one line for each entry."""
    parts = [_HEADER]
    for key, items in (("replaced", lock.replaced), ("privileged", lock.privileged)):
        if items:
            rows = "".join(f"  {toml.quote(item)},\n" for item in sorted(items))
            parts.append(f"{key} = [\n{rows}]\n")
    for key, ids in (("users", lock.users), ("groups", lock.groups)):
        rows = "".join(
            f"{toml.quote(name)} = {ids[name]}\n" for name in sorted(ids, key=ids.__getitem__)
        )
        parts.append(f"[{key}]\n{rows}")
    return "\n".join(parts)
