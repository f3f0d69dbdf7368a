"""A model of useradd(8) and its sibling programs, as Debian builds them.

tests/machine/config_check_test.py compares it with the programs in the image.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from datetime import date
from itertools import chain

from services.config.desired import DEFAULT_USER
from services.config.errors import ConfigError
from services.config.machine import Node
from services.config.predict.accounts import Account, is_number
from services.config.predict.inventory import UNKNOWN
from services.config.predict.simulation import Simulation

Options = Mapping[str, str]

MAX_ID = 2**32 - 2
_NAME = re.compile(r"(?!\d+$|\.\.?$)[A-Za-z0-9_.][A-Za-z0-9_.-]*\$?")
_MAX_NAME = {"user": 255, "group": 32}
_WITH_VALUE = frozenset(
    "--uid --gid --groups --comment --home --shell --password --expiredate --inactive".split()
)
_FIELDS = {
    "--comment": "the comment (gecos)",
    "--home": "the home directory",
    "--shell": "the shell",
    "--password": "the password hash",
}
_RUNNING = frozenset({"root"})
"""The users that always own a process. usermod and userdel refuse to renumber or remove them."""
_USERS_GID = 100
_SYSTEM_IDS = range(100, 1000)
_REGULAR_IDS = range(1000, 60001)


def run(argv: Sequence[str], stdin: str, machine: Simulation) -> None:
    """Apply a command in `PROGRAMS`. Raises ConfigError if it would fail."""
    if argv[0] == "chpasswd":
        name, _, secret = stdin.removesuffix("\n").partition(":")
        # "$hash" stands in for the hash that chpasswd would compute from a plain password.
        argv = ("usermod", "--password", secret if "--encrypted" in argv else "$hash", name)
    program, *words, name = argv
    action, kind, function = _PROGRAMS[program]
    options = {}
    rest = iter(words)
    for word in rest:
        options[word] = next(rest) if word in _WITH_VALUE else ""
    try:
        if program.endswith("add"):
            _check_name(name, kind)
        _check_fields(options)
        function(name, options, machine)
    except ValueError as error:
        shown = name if _NAME.fullmatch(name) else f'"{name.encode("unicode_escape").decode()}"'
        raise ConfigError(f"cannot {action} the {kind} {shown}: {error}") from None


def add_system_account(name: str, machine: Simulation, *, user: bool) -> None:
    """Create a group, and optionally its user, as systemd-sysusers does."""
    accounts = machine.accounts
    gid = accounts.groups.setdefault(name, _free_id(accounts.groups.values(), system=True))
    if user and name not in accounts.users:
        uid = _free_id([other.uid for other in accounts.users.values()], system=True)
        accounts.users[name] = Account(name, uid, gid, "/", "/usr/sbin/nologin")


def _check_name(name: str, kind: str) -> None:
    if not _NAME.fullmatch(name):
        raise ValueError(
            f'invalid {kind} name: use letters, digits, "_", "." and "-", without spaces, '
            'and neither only digits nor a leading "-"'
        )
    if len(name) > _MAX_NAME[kind]:
        raise ValueError(f"a {kind} name has at most {_MAX_NAME[kind]} characters")


def _check_fields(options: Options) -> None:
    for option, title in _FIELDS.items():
        value = options.get(option, "")
        if re.search(r"[:\x00-\x1f\x7f]", value):
            raise ValueError(f"{title} contains a colon or a control character, such as a newline")
    if not options.get("--home", "/").startswith("/"):
        raise ValueError(f"the home directory {options['--home']} is not an absolute path")
    if not (options.get("--shell") or "/").startswith(("/", "*")):
        raise ValueError(f"the shell {options['--shell']} is not an absolute path")


def _new_id(text: str, kind: str, taken: Mapping[int, str]) -> int:
    if not is_number(text) or int(text) > MAX_ID:
        raise ValueError(f"{text} is not a valid {kind}")
    if taken.get(int(text)) == DEFAULT_USER:
        raise ValueError(
            f"the {kind} {text} already belongs to {DEFAULT_USER}: choose another; only the first "
            f"config of a new machine can take 1000 from {DEFAULT_USER}, with `variant: flatcar`"
        )
    if int(text) in taken:
        raise ValueError(f"the {kind} {text} already belongs to {taken[int(text)]}")
    return int(text)


def _free_id(taken: Collection[int], *, system: bool) -> int:
    """Allocate an ID: downwards from 999 for the system, else above the highest one in use."""
    used = set(taken)
    first = _REGULAR_IDS.start
    highest = max((number for number in used if number in _REGULAR_IDS), default=first - 1)
    candidates = _SYSTEM_IDS[::-1] if system else range(highest + 1, _REGULAR_IDS.stop)
    return next(n for n in chain(candidates, range(first, MAX_ID)) if n not in used)


def _group(text: str, machine: Simulation) -> str:
    """Return the name of the group with this name or GID."""
    groups = machine.accounts.groups
    if is_number(text):
        text = next((name for name, gid in groups.items() if gid == int(text)), text)
    if text not in groups:
        raise ValueError(f'the group "{text}" does not exist')
    return text


def _uids(machine: Simulation) -> dict[int, str]:
    return {user.uid: user.name for user in machine.accounts.users.values()}


def _gids(machine: Simulation) -> dict[int, str]:
    return {gid: name for name, gid in machine.accounts.groups.items()}


def _update(user: Account, options: Options, machine: Simulation) -> None:
    """Apply the options that useradd and usermod share."""
    accounts = machine.accounts
    joined = [_group(name, machine) for name in options.get("--groups", "").split(",") if name]
    if "--gid" in options:
        user.gid = accounts.groups[_group(options["--gid"], machine)]
    if "--uid" in options:
        user.uid = _new_id(options["--uid"], "UID", _uids(machine))
    if "--expiredate" in options:
        user.expires = _day(options["--expiredate"])
    user.home = options.get("--home", user.home)
    user.shell = options.get("--shell", user.shell)
    _update_password(user, options)
    if "--groups" in options and "--append" not in options:
        for members in accounts.members.values():
            members.discard(user.name)
    for name in joined:
        accounts.members.setdefault(name, set()).add(user.name)


def _update_password(user: Account, options: Options) -> None:
    user.password = options.get("--password", user.password)
    if "--lock" in options:
        user.password = "!" + user.password.removeprefix("!")
    elif "--unlock" in options and user.password != "!":  # that would leave it empty
        user.password = user.password.removeprefix("!")
    if "--password" in options or "--expire" in options:
        user.must_change_password = "--expire" in options


def _day(text: str) -> int | None:
    if text in ("", "-1"):
        return None
    try:
        return int(text) if is_number(text) else (date.fromisoformat(text) - date(1970, 1, 1)).days
    except ValueError:
        raise ValueError(f"the expiry date {text} is not of the form YYYY-MM-DD") from None


def _useradd(name: str, options: Options, machine: Simulation) -> None:
    accounts = machine.accounts
    system = "--system" in options
    if name in accounts.users:
        raise ValueError("the config creates it twice")
    if "--user-group" in options and name in accounts.groups:
        raise ValueError(f"the group {name} exists: set it as the user's primary group")
    uid = _free_id(_uids(machine), system=system)
    user = Account(name, uid, _USERS_GID, f"/home/{name}", "/bin/bash", "!")
    _update(user, options, machine)
    if "--user-group" in options:
        gids = _gids(machine)
        is_in_range = user.uid < _REGULAR_IDS.start if system else user.uid in _REGULAR_IDS
        is_usable_as_gid = is_in_range and user.uid not in gids
        user.gid = user.uid if is_usable_as_gid else _free_id(gids, system=system)
        accounts.groups[name] = user.gid
    accounts.users[name] = user
    if "--create-home" in options and not machine.stat(user.home):
        _create_home(user, machine)


def _create_home(user: Account, machine: Simulation) -> None:
    if machine.resolve(user.home) == "/dev/null":
        return
    try:
        machine.make_directories(user.home)
    except OSError as error:
        reason = (error.strerror or "").lower()
        raise ValueError(
            f"its home directory {user.home} cannot be created ({reason}): use one below /home"
        ) from None
    machine.put(machine.resolve(user.home), Node("directory", 0o700, user.uid, user.gid))
    for name in machine.listdir("/etc/skel"):
        if node := machine.stat(f"/etc/skel/{name}"):
            machine.put(f"{user.home}/{name}", replace(node, uid=user.uid, gid=user.gid), UNKNOWN)


def _usermod(name: str, options: Options, machine: Simulation) -> None:
    user = _existing(name, machine)
    moves = options.get("--home", user.home) != user.home
    if name in _RUNNING and (moves or "--uid" in options):
        raise ValueError("its UID and home directory cannot change while it runs processes")
    old_uid = user.uid
    old_home = machine.resolve(user.home)
    _update(user, options, machine)
    if moves and "--move-home" in options and (node := machine.stat(old_home)):
        if machine.node(user.home):
            raise ValueError(f"its home directory cannot move to {user.home}, which exists")
        _create_home(user, machine)
        machine.put(machine.resolve(user.home), node)
        machine.remove_tree(old_home)
    home = machine.stat(user.home)
    if user.uid != old_uid and home and home.uid == old_uid and not machine.is_read_only(user.home):
        machine.put(machine.resolve(user.home), replace(home, uid=user.uid))


def _userdel(name: str, options: Options, machine: Simulation) -> None:
    accounts = machine.accounts
    user = _existing(name, machine)
    if name in _RUNNING:
        raise ValueError("it runs processes")
    del accounts.users[name]
    if "--remove" in options and (home := machine.stat(user.home)):
        if home.uid != user.uid:
            raise ValueError(f"its home directory {user.home} belongs to another user")
        machine.remove_tree(user.home)
    for members in accounts.members.values():
        members.discard(name)
    in_use = any(other.gid == user.gid for other in accounts.users.values())
    has_members = any(accounts.members.get(name, ()))
    if accounts.groups.get(name) == user.gid and not in_use and not has_members:
        del accounts.groups[name]


def _existing(name: str, machine: Simulation) -> Account:
    if name not in machine.accounts.users:
        raise ValueError("it does not exist")
    return machine.accounts.users[name]


def _groupadd(name: str, options: Options, machine: Simulation) -> None:
    if name in machine.accounts.groups:
        raise ValueError("the config creates it twice")
    gids = _gids(machine)
    machine.accounts.groups[name] = (
        _new_id(options["--gid"], "GID", gids)
        if "--gid" in options
        else _free_id(gids, system="--system" in options)
    )


def _groupmod(name: str, options: Options, machine: Simulation) -> None:
    accounts = machine.accounts
    old_gid = accounts.groups[_group(name, machine)]
    if "--gid" in options:
        accounts.groups[name] = _new_id(options["--gid"], "GID", _gids(machine))
        for user in accounts.users.values():
            if user.gid == old_gid:
                user.gid = accounts.groups[name]


def _groupdel(name: str, options: Options, machine: Simulation) -> None:
    accounts = machine.accounts
    gid = accounts.groups[_group(name, machine)]
    for user in accounts.users.values():
        if user.gid == gid:
            raise ValueError(f"it is the primary group of {user.name}")
    del accounts.groups[name]
    accounts.members.pop(name, None)


_PROGRAMS: Mapping[str, tuple[str, str, Callable[[str, Options, Simulation], None]]] = {
    "useradd": ("create", "user", _useradd),
    "usermod": ("change", "user", _usermod),
    "passwd": ("change", "user", _usermod),
    "userdel": ("remove", "user", _userdel),
    "groupadd": ("create", "group", _groupadd),
    "groupmod": ("change", "group", _groupmod),
    "groupdel": ("remove", "group", _groupdel),
}
PROGRAMS = frozenset({*_PROGRAMS, "chpasswd"})
