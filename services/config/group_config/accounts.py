"""Brings users and groups to what the configs say, and back to what they were.

The planner says which commands to run. Comparing the account files around them shows what to
restore when a user's entries change or go away. Home directories are never deleted.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from services.config.apply import accounts as planner
from services.config.apply.steps import Run
from services.config.desired import DesiredState, User
from services.config.errors import ConfigError
from services.config.group_config.draft import KEYS
from services.config.machine import MachineView
from services.config.predict.simulation import Simulation

FILES = tuple(f"/etc/{name}" for name in "passwd shadow group gshadow subuid subgid".split())

_OPTIONS = ("password", "lastday", "inactive", "expiredate", "gid", "comment", "shell", "groups")
"""The fields of a user, named after their options of usermod and chage."""
_NEW_USER = {"password": "*", "inactive": "", "expiredate": "", "comment": "", "groups": ""}
"""What counts as the earlier values of a user that did not exist before."""
_GROUP_GID = 2
_GROUP_MEMBERS = 3
"""Columns of /etc/group."""

Fields = dict[str, str]


@dataclass(slots=True)
class Record:
    """What the configs have done to the accounts."""

    users: list[str] = field(default_factory=list)
    groups: list[str] = field(default_factory=list)
    """These two list the accounts that the configs have created."""
    originals: dict[str, Fields] = field(default_factory=dict)
    """The earlier values of the fields that they have changed."""
    fingerprints: dict[str, str] = field(default_factory=dict)
    """Identifies the entries of each user, and under "" those of all groups."""


def fingerprints(states: Sequence[DesiredState]) -> dict[str, str]:
    """Return the value for `Record.fingerprints`. SSH keys and sudo rules are files."""
    entries: dict[str, list[object]] = {}
    for state in states:
        for user in state.users:
            entries.setdefault(user.name, [])
            account = replace(user, keys=(), key_urls=(), sudo_rules=None)
            if account != User(user.name):
                entries[user.name].append((state.first_boot_only, account))
        for password in state.passwords:
            # The secret is listed separately, because `repr` of a `Password` omits it.
            entries.setdefault(password.user, []).append((password, password.secret))
        for group in state.groups:
            entries.setdefault("", []).append(group)
            for member in group.members:
                entries.setdefault(member, []).append(group.name)
    return {name: hashlib.sha256(repr(v).encode()).hexdigest() for name, v in entries.items()}


def new_homes(desired: DesiredState, machine: MachineView) -> list[str]:
    """Return the home directories that creating the users will create."""
    new = (user for user in desired.users if user.exists and machine.uid(user.name) is None)
    homes = (user.home or f"/home/{user.name}" for user in new)
    return [home for home in homes if machine.node(home) is None]


def converge(
    states: Sequence[DesiredState], old: Record, machine: MachineView, run: Callable[[Run], None]
) -> Record:
    """Change the accounts whose entries differ from those in `old`. Raises ConfigError."""
    new_fingerprints = fingerprints(states)
    changed = {
        name
        for name in (*new_fingerprints, *old.fingerprints)
        if new_fingerprints.get(name) != old.fingerprints.get(name)
    }
    for command in _taking_back(states, changed, old, machine):
        run(command)
    before = _users(machine)
    groups_before = _groups(machine)
    for state in states:
        for command in _commands(state, changed, old, machine):
            run(command)
    after = _users(machine)
    originals = {name: values for name, values in old.originals.items() if name not in changed}
    originals |= _overwritten(changed, before, after)
    created_users = [name for name in after if name in old.users or name not in before]
    created_groups = [
        name for name in _groups(machine) if name in old.groups or name not in groups_before
    ]
    for name in _unused(created_groups, states, machine):
        run(Run(("groupdel", name)))
        created_groups.remove(name)
    return Record(created_users, created_groups, originals, new_fingerprints)


def _overwritten(
    changed: set[str], before: dict[str, Fields], after: dict[str, Fields]
) -> dict[str, Fields]:
    """Return, for each changed user, the earlier values of the fields that differ now."""
    originals = {}
    for name in changed & after.keys():
        earlier = before.get(name, _NEW_USER)
        if different := {key: value for key, value in earlier.items() if after[name][key] != value}:
            originals[name] = different
    return originals


def _taking_back(
    states: Sequence[DesiredState], changed: set[str], old: Record, machine: MachineView
) -> Iterator[Run]:
    """Yield the commands that restore changed users, and delete created ones that are dropped."""
    present = _users(machine)
    for name in sorted(changed & old.originals.keys() & present.keys()):
        yield from _restoring(name, old.originals[name], machine)
    named = {user.name for state in states for user in state.users}
    for name in old.users:
        if name not in named and name in present:
            yield Run(("userdel", "--force", name))


def _commands(
    state: DesiredState, changed: set[str], old: Record, machine: MachineView
) -> Iterator[Run]:
    """Yield the planner's commands for one config.

    It is planned in three parts: the groups, the users that the configs have created earlier, and
    the rest. The second part has `first_boot_only`, with which the planner changes every field,
    and not only the password and the expiry.
    """
    users = [user for user in state.users if user.name in changed]
    for user in users:
        _check_reversible(user, machine, is_applied=state.first_boot_only or user.name in old.users)
    groups = [
        replace(group, members=tuple(name for name in group.members if name in changed))
        for group in state.groups
    ]
    for group in groups:
        if group.gid is not None and machine.gid(group.name) not in (None, group.gid):
            raise ConfigError(f"the GID of the existing group {group.name} cannot be changed")
    parts = (
        DesiredState(groups=tuple(replace(group, members=()) for group in groups)),
        DesiredState(first_boot_only=True, users=tuple(u for u in users if u.name in old.users)),
        DesiredState(
            first_boot_only=state.first_boot_only,
            users=tuple(user for user in users if user.name not in old.users),
            groups=tuple(group for group in groups if group.members),
            passwords=tuple(entry for entry in state.passwords if entry.user in changed),
        ),
    )
    for part in parts:
        yield from _planned_commands(part, machine)


def _planned_commands(part: DesiredState, machine: MachineView) -> Iterator[Run]:
    refusals: list[str] = []
    steps = list(planner.steps(part, _WithoutMarkers(machine), refusals, [], KEYS))
    if refusals:
        raise ConfigError(refusals[0])
    for step in steps:
        if isinstance(step, Run):
            is_deletion = step.argv[0] == "userdel"  # without --remove, which erases the home
            yield Run(("userdel", step.argv[-1])) if is_deletion else step


class _WithoutMarkers(Simulation):
    """Hides which passwords the platform's config has set, so that the planner sets them."""

    def __init__(self, machine: MachineView) -> None:
        super().__init__(machine)
        self.remove_tree("/var/lib/strake/config/once")


def _check_reversible(user: User, machine: MachineView, *, is_applied: bool) -> None:
    """Refuse a new UID or home, because usermod's changes to the user's files cannot be reverted.

    `is_applied` is False if the planner ignores those fields anyway.
    """
    row = _rows(machine, "/etc/passwd", width=7).get(user.name)
    if not row or not is_applied:
        return
    _, _, uid, _, _, home, _ = row
    if user.uid not in (None, int(uid)) or user.home not in (None, home):
        raise ConfigError(f"the UID and home of the existing user {user.name} cannot be changed")


def _restoring(name: str, values: Fields, machine: MachineView) -> Iterator[Run]:
    """Yield the commands that put back a user's earlier values. `-1` clears a number of days."""
    options = []
    for key, value in values.items():
        if key == "groups":
            value = ",".join(group for group in value.split(",") if group in _groups(machine))
        if key == "inactive":
            value = value or "-1"
        if key != "lastday":
            options += [f"--{key}", value]
    if options:
        yield Run(("usermod", *options, name))
    if "lastday" in values:
        yield Run(("chage", "--lastday", values["lastday"] or "-1", name))


def _unused(created: list[str], states: Sequence[DesiredState], machine: MachineView) -> list[str]:
    """Return the created groups that no config names and no user has as its primary group."""
    named = {group.name for state in states for group in state.groups}
    named |= {name for state in states for user in state.users for name in user.groups}
    primary = {user["gid"] for user in _users(machine).values()}
    groups = _groups(machine)
    return [
        name for name in created if name not in named and groups[name][_GROUP_GID] not in primary
    ]


def _rows(machine: MachineView, path: str, width: int) -> dict[str, list[str]]:
    lines = machine.content(path).decode(errors="surrogateescape").splitlines()
    rows = (line.split(":") for line in lines)
    return {row[0]: row for row in rows if len(row) == width}


def _groups(machine: MachineView) -> dict[str, list[str]]:
    return _rows(machine, "/etc/group", width=4)


def _users(machine: MachineView) -> dict[str, Fields]:
    shadow = _rows(machine, "/etc/shadow", width=9)
    groups = _groups(machine)
    users = {}
    for name, (_, _, _, gid, comment, _, shell) in _rows(machine, "/etc/passwd", width=7).items():
        _, password, lastday, _, _, _, inactive, expires, _ = shadow.get(name, [""] * 9)
        member_of = ",".join(
            group for group, row in groups.items() if name in row[_GROUP_MEMBERS].split(",")
        )
        values = (password, lastday, inactive, expires, gid, comment, shell, member_of)
        users[name] = dict(zip(_OPTIONS, values, strict=True))
    return users
