"""Plans the changes to users, groups and authorized SSH keys."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, fields, replace
from typing import Any

from services.config.apply import core_ids, privileges
from services.config.apply.steps import MakeDirectory, Remove, Run, Step, Write
from services.config.desired import DesiredState, Group, User
from services.config.machine import MachineView

KEYS = "/var/lib/strake/keys"
"""Extra authorized keys for sshd, with one directory per source and one file per user."""

SHELL = "/bin/bash"
"""The default shell of non-system users, as on CoreOS."""


@dataclass(frozen=True, slots=True)
class KeyStore:
    """A directory of authorized keys under `KEYS`.

    With `prune`, the keys of users who are no longer in the config are removed.
    """

    name: str
    prune: bool = False

    @property
    def directory(self) -> str:
        return f"{KEYS}/{self.name}"


EVERY_BOOT = KeyStore("each", prune=True)
FIRST_BOOT = KeyStore("first")
MANUAL = KeyStore("manual")
"""The three stores are for a cloud-config at boot, an Ignition config, and a run by hand."""


def steps(
    desired: DesiredState,
    machine: MachineView,
    refusals: list[str],
    notes: list[str],
    store: KeyStore,
) -> Iterator[Step]:
    """Yield the steps for groups, users, memberships, passwords, sudo rules and keys.

    The `exists` field of a user or a group says whether the config wants it to exist.
    """
    users = _folded(desired.users)
    new_groups: set[str] = set()
    new_users: set[str] = set()

    def has_account(name: str) -> bool:
        return name in new_users or machine.uid(name) is not None

    yield from core_ids.steps(desired, machine)
    for group in desired.groups:
        if group.name not in new_groups:
            yield from _group_steps(group, machine)
        if group.exists:
            new_groups.add(group.name)
    for user in users:
        is_new = not has_account(user.name)
        if user.keys_only or (is_new and not user.exists):
            continue
        # A cloud-config does not change an existing user's groups, so it need not create them.
        if user.exists and (is_new or desired.first_boot_only):
            missing = _missing_groups(user, machine, new_groups)
            if missing and not user.create_groups:
                refusals.append(f"cannot create {user.name}: no group {missing[0]}")
                continue
            yield from (Run(("groupadd", "--system", n), undo=("groupdel", n)) for n in missing)
            new_groups.update(missing)
        if is_new:
            yield from _creation_steps(user, machine, new_groups)
            new_users.add(user.name)
        else:
            yield from _change_steps(user, machine, first_boot_only=desired.first_boot_only)
    for group in desired.groups:
        yield from _membership_steps(group, has_account, refusals)
    users = [user for user in users if user.exists and has_account(user.name)]
    yield from privileges.password_steps(desired, machine, has_account, refusals, notes)
    yield from privileges.sudo_steps(users, machine, store.name, prune=store.prune)
    yield from _key_steps(users, machine, refusals, store)


def _membership_steps(
    group: Group, has_account: Callable[[str], bool], refusals: list[str]
) -> Iterator[Step]:
    for member in group.members:
        if has_account(member):
            yield Run(("usermod", "--append", "--groups", group.name, member))
        else:
            refusals.append(f"{member} is not added to {group.name}: no such user")


def _folded(users: Iterable[User]) -> list[User]:
    """Return one entry for each user."""
    result: dict[str, User] = {}
    for user in users:
        earlier = result.get(user.name)
        result[user.name] = _merged(earlier, user) if earlier else user
    return list(result.values())


def _merged(earlier: User, later: User) -> User:
    """Merge two entries. Lists are concatenated, and otherwise the later value wins."""
    changes: dict[str, Any] = {}
    for field in fields(User):
        old = getattr(earlier, field.name)
        new = getattr(later, field.name)
        if new != field.default:
            changes[field.name] = (*(old or ()), *new) if isinstance(new, tuple) else new
    changes["keys_only"] = earlier.keys_only or later.keys_only
    return replace(earlier, **changes)


def _key_steps(
    users: Sequence[User], machine: MachineView, refusals: list[str], store: KeyStore
) -> Iterator[Step]:
    keys = {user.name: user.keys for user in users if user.keys}
    directory = store.directory
    for name, lines in keys.items():
        content = "".join(f"{line}\n" for line in dict.fromkeys(lines)).encode()
        path = f"{directory}/{name}"
        if "/" in name:
            refusals.append(f"{name} is not a valid user name")
        elif machine.node(path) is None or machine.content(path) != content:
            yield Write(path, content, 0o644)
    if store.prune:
        for name in machine.listdir(directory):
            if name not in keys:
                yield Remove(f"{directory}/{name}")


def _missing_groups(user: User, machine: MachineView, new_groups: set[str]) -> list[str]:
    """Return the groups that a user is to belong to, but that do not exist yet."""
    names = dict.fromkeys(filter(None, (user.primary_group, *user.groups)))
    return [
        name
        for name in names
        if name not in new_groups and not name.isdigit() and machine.gid(name) is None
    ]


def _group_steps(group: Group, machine: MachineView) -> Iterator[Step]:
    current_gid = machine.gid(group.name)
    is_new = current_gid is None
    if not group.exists:
        if not is_new:
            yield Run(("groupdel", group.name))
        return
    options: list[str] = []
    if group.gid not in (None, current_gid):
        options += ["--gid", str(group.gid)]
    if group.password is not None:
        options += ["--password", group.password]
    if is_new and group.system:
        options.append("--system")
    if is_new or options:
        program = "groupadd" if is_new else "groupmod"
        undo = ("groupdel", group.name) if is_new else ()
        yield Run((program, *options, group.name), secret=group.password is not None, undo=undo)


def _creation_steps(user: User, machine: MachineView, new_groups: set[str]) -> Iterator[Step]:
    if not user.primary_group and (user.name in new_groups or machine.gid(user.name) is not None):
        user = replace(user, primary_group=user.name)  # useradd fails if the group exists
    elif not user.primary_group and user.create_user_group:
        new_groups.add(user.name)
    home_exists = machine.node(user.home or f"/home/{user.name}")
    undo = ("userdel", user.name) if home_exists else ("userdel", "--remove", user.name)
    yield Run(("useradd", *_options(user, current_uid=None), user.name), secret=True, undo=undo)
    if "sudo" in (user.primary_group, *user.groups) and user.sudo_rules is None:
        # As on CoreOS, sudo needs no password. This file grants no rights; the group does.
        path = f"{privileges.SUDOERS}/00-{privileges.sudoers_name(user.name)}"
        yield Write(path, f'Defaults:"{user.name}" !authenticate\n'.encode(), 0o440)


def _change_steps(user: User, machine: MachineView, *, first_boot_only: bool) -> Iterator[Step]:
    """Change or delete an existing user.

    Ignition can change every field. A cloud-config changes only the password and the expiry.
    """
    if not user.exists:
        yield Run(("userdel", "--remove", user.name))
        return
    if not first_boot_only:
        user = User(
            user.name, user.password, expires=user.expires, inactive_days=user.inactive_days
        )
    options = _options(user, machine.uid(user.name))
    if user.home and machine.node(user.home) is None:  # usermod fails if the new home exists
        options.append("--move-home")
        parent = posixpath.dirname(user.home.rstrip("/"))
        if machine.node(parent) is None:
            yield MakeDirectory(parent)
    if options:
        yield Run(("usermod", *options, user.name), secret=True)


def _options(user: User, current_uid: int | None) -> list[str]:
    """Return the options for useradd, or for usermod if the user exists."""
    is_new = current_uid is None
    default_shell = SHELL if is_new and not user.system else None
    default_password = "*" if is_new else None  # No password matches this hash.
    options: list[str] = []
    for option, value in (
        ("--uid", None if user.uid in (None, current_uid) else str(user.uid)),
        ("--comment", user.comment),
        ("--home", user.home),
        ("--gid", user.primary_group),
        ("--groups", ",".join(dict.fromkeys(user.groups)) or None),
        ("--shell", user.shell or default_shell),
        ("--expiredate", user.expires),
        ("--inactive", None if user.inactive_days is None else str(user.inactive_days)),
        ("--password", default_password if user.password is None else user.password),
    ):
        if value is not None:
            options += [option, value]
    return [*options, *_creation_options(user)] if is_new else options


def _creation_options(user: User) -> list[str]:
    options = ["--create-home" if user.create_home else "--no-create-home"]
    if user.system:
        options.append("--system")
    if not user.primary_group:
        options.append("--user-group" if user.create_user_group else "--no-user-group")
    return [*options, "--no-log-init"]
