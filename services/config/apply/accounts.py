"""Users, groups and keys."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from services.config.apply.machine import Machine
from services.config.apply.steps import Remove, Run, Step, Write
from services.config.desired import Desired, Group, User

KEYS = "/var/lib/strake/keys"
"""Keys that sshd reads beside a user's own: a directory for each origin, a file for each user."""

SHELL = "/bin/bash"
"""Of people, as on CoreOS."""


@dataclass(frozen=True, slots=True)
class KeyStore:
    """A directory below `KEYS`. With `prune`, users who are no longer named lose their keys."""

    name: str
    prune: bool = False

    @property
    def directory(self) -> str:
        """Its path."""
        return f"{KEYS}/{self.name}"


EVERY_BOOT = KeyStore("each", prune=True)
FIRST_BOOT = KeyStore("first")
BY_HAND = KeyStore("manual")


def steps(
    desired: Desired, machine: Machine, refusals: list[str], store: KeyStore
) -> Iterator[Step]:
    """Groups first, those that users name among them; then users and their keys."""
    wanted = {group.name for group in desired.groups}
    for group in desired.groups:
        yield from _group(group, machine)
    for name in _named(desired, machine):
        if name not in wanted and not name.isdigit() and machine.group(name) is None:
            wanted.add(name)
            yield Run(("groupadd", "--system", name), undo=("groupdel", name))
    for user in desired.users:
        yield from _user(user, machine, once=desired.once)
    keys: dict[str, list[str]] = {}
    for user in desired.users:
        if user.exists and user.keys:
            keys.setdefault(user.name, []).extend(user.keys)
    directory = store.directory
    for name, lines in keys.items():
        content = "".join(f"{line}\n" for line in dict.fromkeys(lines)).encode()
        path = f"{directory}/{name}"
        if "/" in name:
            refusals.append(f"{name} is no name of a user")
        elif machine.node(path) is None or machine.content(path) != content:
            yield Write(path, content, 0o644)
    if store.prune:
        for name in machine.names(directory):
            if name not in keys:
                yield Remove(f"{directory}/{name}")


def _named(desired: Desired, machine: Machine) -> Iterator[str]:
    """Groups that users shall be in, each once."""
    seen = {user.name for user in desired.users if user.own_group and not user.primary_group}
    for user in desired.users:
        if not desired.once and machine.user(user.name) is not None:
            continue
        for name in (*filter(None, [user.primary_group]), *user.groups):
            if user.exists and name not in seen:
                seen.add(name)
                yield name


def _group(group: Group, machine: Machine) -> Iterator[Step]:
    there = machine.group(group.name)
    if not group.exists:
        if there is not None:
            yield Run(("groupdel", group.name))
        return
    argv = ["groupadd" if there is None else "groupmod"]
    if group.number not in (None, there):
        argv += ["--gid", str(group.number)]
    if group.password is not None:
        argv += ["--password", group.password]
    if there is None and group.system:
        argv.append("--system")
    if there is None or len(argv) > 1:
        undo = ("groupdel", group.name) if there is None else ()
        yield Run((*argv, group.name), secret=group.password is not None, undo=undo)


def _user(user: User, machine: Machine, *, once: bool) -> Iterator[Step]:
    there = machine.user(user.name)
    if not user.exists:
        if there is not None:
            yield Run(("userdel", user.name))
        return
    if there is not None and not once:
        # As upstream: of a user who is there, the password changes, and nothing else.
        if user.password is not None:
            yield Run(("usermod", "--password", user.password, user.name), secret=True)
        return
    if there is None and not user.primary_group and machine.group(user.name) is not None:
        user = replace(user, primary_group=user.name)  # useradd would refuse to make it again
    options = _options(user, there)
    if there is None:
        home = () if machine.node(user.home or f"/home/{user.name}") else ("--remove",)
        undo = ("userdel", *home, user.name)
        yield Run(("useradd", *options, user.name), secret=True, undo=undo)
        if "sudo" in (user.primary_group, *user.groups):
            # As on CoreOS. The group alone grants the right; sudo skips files with a dot.
            path = f"/etc/sudoers.d/00-{user.name.replace('.', '+')}"
            yield Write(path, f'Defaults:"{user.name}" !authenticate\n'.encode(), 0o440)
    elif options:
        yield Run(("usermod", *options, user.name), secret=True)


def _options(user: User, there: int | None) -> list[str]:
    """Those that useradd and usermod share, then useradd's own."""
    shell = user.shell or (None if user.system or there is not None else SHELL)
    options: list[str] = []
    for option, value in (
        ("--uid", None if user.number in (None, there) else str(user.number)),
        ("--comment", user.comment),
        ("--home", user.home),
        ("--gid", user.primary_group),
        ("--shell", shell),
        ("--password", user.password if user.password is not None or there is not None else "*"),
    ):
        if value is not None:
            options += [option, value]
    if user.groups:
        options += ["--groups", ",".join(user.groups), *(["--append"] if there is not None else [])]
    if there is not None:
        return options
    options.append("--create-home" if user.create_home else "--no-create-home")
    if user.system:
        options.append("--system")
    if not user.primary_group:
        options.append("--user-group" if user.own_group else "--no-user-group")
    return [*options, "--no-log-init"]
