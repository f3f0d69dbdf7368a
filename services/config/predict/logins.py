"""Finds what keeps a user of the config from logging in, or from using the account."""

from __future__ import annotations

import os
import re
import stat
import time
from collections.abc import Iterator
from dataclasses import dataclass

from services.config.apply.accounts import KEYS
from services.config.desired import DEFAULT_USER, Level
from services.config.notice import Notice, about_file, did_you_mean, misspelling_of
from services.config.predict import keys
from services.config.predict.accounts import Account, is_number
from services.config.predict.setup import ProvisionedMachine
from services.config.predict.sshd import allows
from services.config.predict.sshd_config import SshdConfig, matches

_KEYS_COMMAND = "/usr/lib/strake/authorized-keys"
"""It prints the keys from the platform and the config, whatever AuthorizedKeysFile says."""
_NO_LOGIN = ("nologin", "false", "true")
_TOKEN = re.compile("%.")
_MAX_USERS = 500
_FIRST_REGULAR_UID = 1000
_DAY_S = 86400
_ADMINISTRATORS = ("admin", "admins", "sudoers", "sudoer")
"""Group names with which a config probably means the group sudo."""


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of the config's users, and of those whose ~/.ssh the config writes to.

    The default user is also checked if no other user has a key, as it is then the only way in.
    """
    config = SshdConfig(setup.machine)
    users = setup.machine.accounts.users
    homes = {path.partition("/.ssh/")[0] for path in setup.intent.paths if "/.ssh/" in path}
    names = (*setup.intent.users, *(user.name for user in users.values() if user.home in homes))
    logins = [
        _Login(setup, config, users[n]) for n in dict.fromkeys(names[:_MAX_USERS]) if n in users
    ]
    others_have_keys = any(login.user.name != DEFAULT_USER and login.keys() for login in logins)
    if DEFAULT_USER in users and DEFAULT_USER not in names and not others_have_keys:
        logins.append(_Login(setup, config, users[DEFAULT_USER]))
    if DEFAULT_USER not in users and not others_have_keys:
        text = f"nobody can log in: {DEFAULT_USER} does not exist, and no other user has an SSH key"
        yield Notice(text, (DEFAULT_USER,))
    for login in logins:
        yield from login.check()
    yield from _groups(setup)


@dataclass(frozen=True, slots=True)
class _Login:
    setup: ProvisionedMachine
    config: SshdConfig
    user: Account

    def check(self) -> Iterator[Notice]:
        user = self.user
        yield from self._key_files()
        has_keys = bool(self.keys()) or self._has_other_keys()
        if not (has_keys or user.has_password):
            yield from self._without_credentials()
            return
        if reason := self._account_problem():
            yield Notice(f"{user.name} cannot log in: {reason}", (user.name, user.shell))
        elif reason := self._sshd_problem():
            yield Notice(f"{user.name} cannot log in over SSH: {reason}", self._clues(reason))
        elif not has_keys and not self._may_use_password():
            text = (
                f"{user.name} can log in only on the console: it has no SSH key, and sshd does "
                "not accept passwords"
            )
            yield Notice(text, (user.name,))

    def keys(self) -> list[str]:
        """Return the valid keys in the files that sshd reads for the user."""
        texts = (self.setup.machine.text(path) for path in self._paths())
        return [line for text in texts for line in keys.entries(text) if not keys.problem(line)]

    def _clues(self, reason: str) -> tuple[str, ...]:
        """Return the file and the keyword of the sshd setting that `reason` quotes, if any."""
        setting = re.search(r'"(\S+)[^"]*" in (\S+)', reason)
        return (setting[2], setting[1]) if setting else (self.user.name,)

    def _has_other_keys(self) -> bool:
        """Return whether keys can come from the platform, a download, a CA or a program."""
        machine = self.setup.machine
        command = self.config.value("authorizedkeyscommand", "none", self.user)
        return (
            self.user.name in (DEFAULT_USER, *self.setup.intent.imported_keys)
            # A key file has content but no text, as it has if it is yet to be downloaded.
            or any(machine.content(path) and not machine.text(path) for path in self._paths())
            # This process may not read a place where keys could be.
            or any(path.startswith((self.user.home, "/var/lib")) for path in machine.denied)
            or self.config.first("trustedusercakeys", self.user) is not None
            or not command.startswith((_KEYS_COMMAND, "none"))
            or "authorized_keys" in self.setup.scripts
        )

    def _configured_paths(self) -> list[str]:
        user = self.user
        setting = self.config.first("authorizedkeysfile", user)
        tokens = {"%h": user.home, "%u": user.name, "%U": str(user.uid), "%%": "%"}
        words = setting.words if setting else (".ssh/authorized_keys", ".ssh/authorized_keys2")
        paths = (_TOKEN.sub(lambda m: tokens.get(m[0], m[0]), word) for word in words)
        return [path if path.startswith("/") else f"{user.home}/{path}" for path in paths]

    def _stored_paths(self) -> list[str]:
        """Return the files in which the system stores the keys from the config and the platform."""
        machine = self.setup.machine
        stores = [f"{KEYS}/{store}" for store in machine.listdir(KEYS)]
        paths = [f"{directory}/{self.user.name}" for directory in (*stores, "/run/strake/ssh")]
        return [path for path in paths if machine.stat(path)]

    def _paths(self) -> list[str]:
        paths = [*self._configured_paths(), *self._stored_paths()]
        return [path for path in dict.fromkeys(paths) if self.setup.machine.stat(path)]

    def _key_files(self) -> Iterator[Notice]:
        name = self.user.name
        stored = self._stored_paths()
        for path in self._paths():
            yield from self._invalid_keys(path, is_stored=path in stored)
            if path not in stored and (reason := self._strict_modes_problem(path)):
                yield about_file(path, f"{name} cannot log in with the keys in {path}: {reason}")
        yield from self._unread_key_files()

    def _invalid_keys(self, path: str, *, is_stored: bool) -> Iterator[Notice]:
        lines = keys.entries(self.setup.machine.text(path))
        if private := [line for line in lines if "PRIVATE KEY" in line]:
            lines = private[:1]  # the other lines may be parts of the secret
        where = "" if is_stored else f" in {path}"
        for line in lines:
            reason = keys.problem(line)
            # The parser reports a line of the config that does not even look like a key.
            if not reason or (is_stored and reason == "is not a public key"):
                continue
            shown = "" if "PRIVATE KEY" in line else f' "{line[:40]}…"'
            text = f"{self.user.name} cannot log in with the SSH key{shown}{where}: it {reason}"
            # The line in the config is found by the file's path, or by the key's base64 text.
            yield Notice(text, (path if where else "", *line.split()[1:2]))

    def _unread_key_files(self) -> Iterator[Notice]:
        machine = self.setup.machine
        name = self.user.name
        read = {machine.resolve(path) for path in self._paths()}
        for path in machine.glob(f"{self.user.home}/.ssh/authori[sz]ed?key*"):
            if machine.resolve(path) not in read and self._is_from_config(path):
                text = f"sshd does not read {path}: list the keys of {name} in ssh_authorized_keys"
                yield about_file(path, text)

    def _is_from_config(self, path: str) -> bool:
        return any(other.startswith(path) for other in self.setup.intent.paths)

    def _strict_modes_problem(self, path: str) -> str:
        """Return why sshd does not use a key file. It opens the file with the user's rights."""
        machine = self.setup.machine
        user = self.user
        if obstacle := machine.obstacle(user, path, os.R_OK):
            return f"{user.name} may not read {obstacle}: make {user.name} its owner"
        file = machine.stat(path)
        if file is None or self.config.value("strictmodes", "yes") == "no":
            return ""
        for name, node in ((path, file), *machine.walk_up(path)):
            if node.uid not in (0, user.uid):
                owner = machine.accounts.user_name(node.uid)
                return f"{name} belongs to {owner}, which sshd's StrictModes rejects"
            world_may_write = node.mode & stat.S_IWOTH
            group_may_write = node.mode & stat.S_IWGRP
            if world_may_write or (group_may_write and not self._is_private_group(node.gid)):
                return (
                    f"others can write to {name} (mode {node.mode:04o}), which sshd's StrictModes "
                    f"rejects: use mode {node.mode & 0o700:04o}"
                )
            if name == machine.resolve(user.home):
                break
        return ""

    def _is_private_group(self, gid: int) -> bool:
        """Debian's sshd allows write access for a group whose only member is the user."""
        accounts = self.setup.machine.accounts
        members = [u for u in accounts.users.values() if gid in accounts.groups_of(u).values()]
        return members == [self.user]

    def _without_credentials(self) -> Iterator[Notice]:
        """Name an account that nobody can use, unless it is meant for a service."""
        user = self.user
        if user.uid < _FIRST_REGULAR_UID or user.shell.rpartition("/")[2] in _NO_LOGIN:
            return
        linger = self.setup.machine.node(f"/var/lib/systemd/linger/{user.name}")
        is_for_service = (
            linger or user.name in self.setup.words or str(user.uid) in self.setup.words
        )
        if is_for_service and not self._paths():
            return
        # Locking puts "!" before the hash, which begins with "$".
        password = "a locked password" if user.password.startswith("!$") else "no password"
        key = "no valid SSH key" if self._paths() else "no SSH key"
        text = f"{user.name} cannot log in: it has {key} and {password}"
        if self._paths() or user.name not in self._owners():
            yield Notice(f"{text}; for a service account, set `system: true`", (user.name,))
        else:
            yield Notice(text, (user.name,), Level.INFO)

    def _owners(self) -> set[str]:
        """Return the owners of the config's files. Such an account may exist only to own them."""
        machine = self.setup.machine
        intent = self.setup.intent
        nodes = (machine.node(path) for path in (*intent.paths, *intent.directories))
        return {machine.accounts.user_name(uid) for uid in {node.uid for node in nodes if node}}

    def _account_problem(self) -> str:
        user = self.user
        machine = self.setup.machine
        shell = user.shell or "/bin/sh"
        if shell.rpartition("/")[2] in _NO_LOGIN:
            return f"its shell is {shell}"
        if self.setup.lacks(shell):
            return f"its shell {shell} does not exist: use /bin/bash or /bin/sh"
        node = machine.stat(shell)
        if node and (node.kind != "file" or not node.mode & 0o111):
            return f"its shell {shell} is not executable"
        if user.expires is not None and 0 < user.expires <= time.time() // _DAY_S:
            day = time.strftime("%Y-%m-%d", time.gmtime(user.expires * _DAY_S))
            return f"the account expired on {day}"
        if user.must_change_password and not user.has_password:
            return "it must change its password first, but has no password to enter"
        return ""

    def _may_use_password(self) -> bool:
        config = self.config
        user = self.user
        if user.uid == 0 and config.value("permitrootlogin", "", user) != "yes":
            return False
        methods = ("passwordauthentication", "kbdinteractiveauthentication")
        return user.has_password and any(
            config.value(key, "yes", user) == "yes" or config.is_conditional(key) for key in methods
        )

    def _sshd_problem(self) -> str:
        """Return the setting of sshd that rejects the user, with the reason."""
        return (
            self._access_list_problem()
            or self._refusing_setting()
            or self._method_problem()
            or self._key_problem()
        )

    def _access_list_problem(self) -> str:
        config = self.config
        user = self.user
        groups = list(self.setup.machine.accounts.groups_of(user))
        # A pattern USER@HOST depends on the client, so it is taken to allow, but never to deny.
        for kind, names in (("users", [user.name]), ("groups", groups)):
            for setting in config.all(f"deny{kind}", user):
                if matches(names, [word for word in setting.words if "@" not in word]):
                    return f"{setting} rejects it"
            allowed = config.all(f"allow{kind}", user)
            patterns = [word.partition("@")[0] for setting in allowed for word in setting.words]
            if allowed and not matches(names, patterns):
                return f"{allowed[0]} does not include it"
        return ""

    def _refusing_setting(self) -> str:
        config = self.config
        user = self.user
        refusals = {"refuseconnection": "yes", "maxauthtries": "0", "maxsessions": "0"}
        if user.uid == 0:
            refusals["permitrootlogin"] = "no"
        if not self._may_use_password():
            refusals["pubkeyauthentication"] = "no"
        for key, value in refusals.items():
            if config.value(key, "", user) == value and not config.is_conditional(key):
                return f"{config.first(key, user)} rejects it"
        if config.value("usepam", "yes") == "no" and user.password.startswith("!"):
            return f"with {config.first('usepam')}, sshd treats it as locked, as it has no password"
        return ""

    def _method_problem(self) -> str:
        methods = self.config.first("authenticationmethods", self.user)
        usable = {"publickey", "any"}
        if self._may_use_password():
            usable |= {"password", "keyboard-interactive"}
        if methods and methods.words:
            # Each word is one way to log in, such as "publickey,keyboard-interactive:pam".
            ways = (
                {method.partition(":")[0] for method in word.split(",")} for word in methods.words
            )
            if not any(required <= usable for required in ways):
                return f"{methods} requires a method that it cannot use"
        return ""

    def _key_problem(self) -> str:
        """Return why sshd accepts none of the keys of a user who cannot use a password."""
        if self._may_use_password():
            return ""
        config = self.config
        user = self.user
        accepted = config.first("pubkeyacceptedalgorithms", user) or config.first(
            "pubkeyacceptedkeytypes", user
        )
        types = {keys.key_type(line) for line in self.keys()}
        if "ssh-rsa" in types:  # The setting lists signature algorithms, and RSA keys have three.
            types |= {"rsa-sha2-256", "rsa-sha2-512"}
        if accepted and types and not allows(accepted, *types):
            return f"{accepted} excludes all of its keys"
        command = config.first("authorizedkeyscommand", user)
        configured = set(self._configured_paths())
        has_no_command = command is not None and command.value == "none"
        if has_no_command and self._paths() and configured.isdisjoint(self._paths()):
            return f"with {command}, sshd does not read the keys from the config and the platform"
        return ""


def _groups(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Name the groups that exist only because a user is to join them."""
    machine = setup.machine
    files = (*machine.glob("/usr/lib/sysusers.d/*.conf"), *machine.glob("/etc/sysusers.d/*.conf"))
    defined = "\n".join(map(machine.text, files))
    known = set(re.findall(r"^[gu]!?\s+(\S+)", defined, re.MULTILINE))
    for name in setup.intent.groups:
        if name in known or is_number(name) or machine.gid(name) is None:
            continue
        others = machine.accounts.groups.keys() - set(setup.intent.groups)
        suggestion = "sudo" if name in _ADMINISTRATORS else misspelling_of(name, known | others)
        is_used = name in setup.words
        text = f"the image has no group {name}, so a new group without rights is created"
        if suggestion and not is_used:
            yield Notice(text + did_you_mean(suggestion), (name,))
        elif not is_used:
            yield Notice(text, (name,), Level.INFO)
