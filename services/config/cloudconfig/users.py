"""Parses `users`, `user`, `groups` and `ssh_authorized_keys`, as CoreOS and cloud-init have them.

An account is created only once, so a mistake in it would last. An entry with a misspelled or
malformed field, such as `homdir`, is therefore skipped. If the account exists already, it still
gets the entry's SSH keys. Such an entry becomes a `User` with `keys_only`.

The *default user* is `core`, unless the key `user` names another. It gets the top-level SSH keys,
and the entry `default` in `users` stands for it.

`report.budget` limits the work that a huge config can cause. Its `spend` raises at the limit.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import date

from services.config import ssh_keys
from services.config.cloudconfig import keys as schema
from services.config.cloudconfig import passwords, values
from services.config.cloudconfig.values import Record, Report
from services.config.desired import DEFAULT_USER, Finding, Group, Level, Password, User
from services.config.validators import path_length_problem
from services.lib.text import yamltext
from services.lib.text.yamltext import Entry, Mapping, Node, Scalar

_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,30}\$?")
_IMPORT_ID = re.compile(r"(?:(gh|lp):)?([\w.+-]+)", re.ASCII)
_KEY_SERVERS = {
    "gh": "https://api.github.com/users/{}/keys",
    "lp": "https://launchpad.net/~{}/+sshkeys",
}
_DEFAULT = "default"
_DEFAULT_GROUPS = ("adm", "docker", "sudo", "systemd-journal")
_DEFAULT_SUDO = ("ALL=(ALL:ALL) NOPASSWD: ALL",)
"""A default user with another name can administer the machine, as `core` can."""
_MAX_UID = (1 << 32) - 2
_WITHOUT_EFFECT = {
    "doas": "doas is not installed: use sudo",
    "selinux_user": "the SELinux policy does not confine logins",
}


@dataclass(frozen=True, slots=True)
class Accounts:
    """The account settings of a cloud-config."""

    users: tuple[User, ...]
    groups: tuple[Group, ...]
    passwords: tuple[Password, ...]
    default_user: str | None
    """The default user, if the config sets up one other than `core`."""


def read(config: Record, top_level_keys: tuple[str, ...], report: Report) -> Accounts:
    """Parse the accounts. `top_level_keys` are for `core` and for the default user."""
    default, records = _user_records(config, report)
    users: list[User] = []
    changes: list[Password] = []
    for name, record in records:
        if user := _user(name, record, report):
            users.append(user)
            if not user.keys_only:
                changes += passwords.of_user(user.name, record, report)
    changes += passwords.top_level(config, default, report)
    default_entries = [user for user in users if user.name == default]
    # If one of the default user's entries was skipped (`keys_only`), that user gets neither the
    # rights of an administrator nor the top-level keys. `core` gets those keys in any case.
    has_default_user = bool(default_entries) and not any(user.keys_only for user in default_entries)
    if has_default_user and default not in (DEFAULT_USER, "root"):
        users.append(_administrator(default_entries))
    recipients = [DEFAULT_USER, default] if has_default_user else [DEFAULT_USER]
    users += _key_recipients(config, recipients, top_level_keys, report)
    return Accounts(
        users=tuple(users),
        groups=tuple(group for node in config.nodes("groups") for group in _groups(node, report)),
        passwords=tuple(changes),
        default_user=default if has_default_user and default != DEFAULT_USER else None,
    )


def _key_recipients(
    config: Record, names: list[str], top_level_keys: tuple[str, ...], report: Report
) -> list[User]:
    """Return entries that give the top-level keys to `names`, and to root if the config asks."""
    if config.values.get("disable_root") is False:
        names = [*names, "root"]
    key_urls = tuple(_imported(config, report))
    if not (top_level_keys or key_urls):
        return []
    return [User(name, keys=top_level_keys, key_urls=key_urls) for name in dict.fromkeys(names)]


def _user_records(config: Record, report: Report) -> tuple[str, list[tuple[str, Record]]]:
    """Return the default user's name, and each entry of `user` and `users` with its user's name.

    The entry `default` gets the default user's name. If that user is `core`, and the entry has no
    other field, the entry is left out, because `core` exists already.
    """
    from_user_key = [
        _record(item, report) for node in config.nodes("user") for item in _user_entry(node, report)
    ]
    from_users_key = [
        _record(item, report) for node in config.nodes("users") for item in _entries(node, report)
    ]
    default = from_user_key[-1].text("name").strip() if from_user_key else ""
    if default in ("", _DEFAULT):
        default = DEFAULT_USER
    named = [(_DEFAULT, record) for record in from_user_key]
    named += [(record.text("name").strip(), record) for record in from_users_key]
    records = []
    for name, record in named:
        has_only_name = record.lines.keys() <= {"name"} and not record.unclear_fields
        if name != _DEFAULT:
            records.append((name, record))
        elif default != DEFAULT_USER or not has_only_name:
            records.append((default, record))
    return default, records


def _record(node: Mapping, report: Report) -> Record:
    return values.read(node, schema.USER, report)


def _named(line: int, name: str, entries: Sequence[Entry] = ()) -> Mapping:
    """Return an entry of `users` with this name, as if the config had `name: NAME`."""
    return Mapping(line, (Entry(line, "name", Scalar(line, name, plain=False)), *entries))


def _user_entry(node: Node, report: Report) -> Iterator[Mapping]:
    if isinstance(node, Mapping):
        yield node
    elif isinstance(node, Scalar):
        yield _named(node.line, node.text)
    else:
        report.skip(node.line, '"user"', 'want a name or one user, or a list under "users"')


def _entries(node: Node, report: Report) -> Iterator[Mapping]:
    """Yield the entries of `users`, in any of cloud-init's forms, as mappings.

    `users` may be a list of entries or names, one entry, a string such as "ann, bob", or a mapping
    from names to entries. The findings in `validate_only` are shown only by `coreos-cloudinit
    -validate`, because CoreOS accepted only a list of entries.
    """
    wrong_type = 'incorrect type for "users" (want []struct)'
    if isinstance(node, yamltext.Sequence):
        for index, item in enumerate(node.items):
            if isinstance(item, yamltext.Sequence):
                text = f'incorrect type for "users[{index}]" (want struct)'
                report.validate_only.append(Finding(Level.WARNING, item.line, text))
            if isinstance(item, Mapping):
                yield item
            else:
                yield from (_named(item.line, name) for name in _names(item, report))
    elif isinstance(node, Mapping) and isinstance(node.get("name"), Scalar):
        report.warning(node.line, f"{wrong_type}: read as a single-item list")
        yield node
    else:
        report.validate_only.append(Finding(Level.WARNING, node.line, wrong_type))
        if isinstance(node, Scalar):
            yield from (_named(node.line, name) for name in _names(node, report))
        else:
            yield from _entries_by_name(node, report)


def _entries_by_name(node: Mapping, report: Report) -> Iterator[Mapping]:
    """Yield the users of `users: {ann: {shell: /bin/sh}, bob: true}`. `false` omits a user."""
    for entry in node.entries:
        if isinstance(entry.value, Mapping):
            yield _named(entry.line, entry.key, entry.value.entries)
        elif (wanted := values.boolean(entry.value)) is None:
            report.skip(entry.line, f"the user {entry.key}", "want true, false or the user's keys")
        elif wanted:
            yield _named(entry.line, entry.key)


def _names(node: Node, report: Report) -> Iterator[str]:
    """Yield the names in a comma-separated string, in a list, or in the keys of a mapping."""
    if isinstance(node, Mapping):
        yield from (entry.key for entry in node.entries)
        return
    for item in node.items if isinstance(node, yamltext.Sequence) else (node,):
        if not isinstance(item, Scalar):
            report.skip(item.line, "an item", "want a name")
        elif not item.null:
            report.budget.values.spend(item.text.count(","), item.line)
            yield from filter(None, map(str.strip, item.text.split(",")))


def _groups(node: Node, report: Report) -> Iterator[Group]:
    """Yield the groups of the top-level `groups`: names, or mappings from names to members."""
    for item in node.items if isinstance(node, yamltext.Sequence) else (node,):
        for name, members in _names_and_members(item, report):
            if invalid := [word for word in (name, *members) if not _NAME.fullmatch(word)]:
                report.skip(item.line, f"the group {name}", f"{invalid[0]} is not a valid name")
            else:
                yield Group(name, members=members)


def _names_and_members(item: Node, report: Report) -> list[tuple[str, tuple[str, ...]]]:
    if not isinstance(item, Mapping):
        return [(name, ()) for name in _names(item, report)]
    if isinstance(item.get("name"), Scalar):
        report.skip(item.line, "a group", "want GROUP or GROUP: [USER, …], without `name`")
        return []
    return [(entry.key, tuple(_names(entry.value, report))) for entry in item.entries]


def _administrator(entries: Sequence[User]) -> User:
    """Return an extra entry that lets a default user other than `core` administer the machine.

    `entries` are the config's entries for that user. The user gets passwordless sudo, unless an
    entry has `sudo`. The user also joins `_DEFAULT_GROUPS`, unless an entry has `sudo` or `groups`.
    """
    has_groups = any(user.groups for user in entries)
    has_rules = any(user.sudo_rules is not None for user in entries)
    groups = _DEFAULT_GROUPS if not (has_groups or has_rules) else ()
    return User(entries[0].name, groups=groups, sudo_rules=None if has_rules else _DEFAULT_SUDO)


def _user(name: str, record: Record, report: Report) -> User | None:
    """Return an entry's user. For a skipped entry, return a user with only SSH keys, or None."""
    line = record.line_of("name")
    if not name:
        report.skip(line, "a user without a name")
        return None
    if not _NAME.fullmatch(name):
        report.remark(line, f"{name}: not a valid user name, so it is skipped", Level.ERROR)
        return None
    own_keys = tuple(keys(record.texts("ssh_authorized_keys"), report))
    key_urls = tuple(_key_urls(record, report))
    if problem := _problem(name, record, has_keys=bool(own_keys or key_urls)):
        report.skip(line, f"the user {name}", problem)
        if "name" in record.duplicates or record.flag("ssh_redirect_user"):
            # With two names, the keys may be those of another user. `ssh_redirect_user` says that
            # this user must not log in. Either way, installing the keys would be unsafe.
            return None
        return User(name, keys=own_keys, key_urls=key_urls, keys_only=True)
    _note_unsupported(name, record, report)
    return User(
        name,
        password=passwords.user_hash(record, report),
        keys=own_keys,
        uid=record.number("uid"),
        comment=re.sub(r"[:\n]", " ", record.text("gecos")).strip() or None,
        home=record.text("homedir") or None,
        create_home=not record.flag("no_create_home"),
        primary_group=record.text("primary_group") or None,
        groups=_memberships(record, report),
        create_user_group=not record.flag("no_user_group"),
        shell=record.text("shell") or None,
        system=record.flag("system"),
        key_urls=key_urls,
        expires=record.text("expiredate").strip() or None,
        inactive_days=record.number("inactive"),
        sudo_rules=_sudo_rules(record),
        create_groups=record.values.get("create_groups") is not False,
    )


def _note_unsupported(name: str, record: Record, report: Report) -> None:
    for key, reason in _WITHOUT_EFFECT.items():
        if key in record.values:
            report.remark(record.line_of(key), f'"{key}" has no effect: {reason}')
    if record.flag("ssh_redirect_user"):
        reason = f"{name} gets no SSH keys, but no message tells a client which user to use"
        report.remark(record.line_of("ssh_redirect_user"), reason, Level.INFO)


def _problem(name: str, record: Record, *, has_keys: bool) -> str:
    """Return why an entry cannot be carried out as it was meant, or ""."""
    for unclear in record.unclear_fields.values():
        # `intended` is the known field that was meant, as in `uid: abc` or `homdir: /srv`. An
        # unknown field that resembles no known one is no reason to skip the entry.
        if unclear.intended:
            return unclear.reason
    if "name" in record.duplicates:
        return '"name" is given twice: is a "-" missing before the second one?'
    if "snapuser" in record.values:
        return '"snapuser" needs snapd, which is not installed'
    if record.flag("ssh_redirect_user") and (has_keys or name == DEFAULT_USER):
        return '"ssh_redirect_user" cannot be used for a user who has SSH keys'
    return _value_problem(record)


def _value_problem(record: Record) -> str:
    if problem := path_length_problem(record.text("homedir")):
        return f'"homedir": {problem}'
    if not 0 <= (record.number("uid") or 0) <= _MAX_UID:
        return f'"uid" must be between 0 and {_MAX_UID}'
    if (record.number("inactive") or 0) < -1:
        return '"inactive" must be a number of days'
    if (expires := record.text("expiredate").strip()) and not _is_date(expires):
        return '"expiredate" must be a date in the form YYYY-MM-DD'
    if not all(_is_rule(item) or values.boolean(item) is False for item in record.texts("sudo")):
        return '"sudo" must be a rule such as ALL=(ALL) NOPASSWD:ALL, a list of rules, or false'
    return ""


def _is_date(text: str) -> bool:
    try:
        return date.fromisoformat(text).isoformat() == text
    except ValueError:
        return False


def _is_rule(item: Scalar) -> bool:
    return "=" in item.text or not item.text.strip()


def _sudo_rules(record: Record) -> tuple[str, ...] | None:
    """Return None if the entry has no `sudo`, and no rules for `sudo: false`."""
    if "sudo" not in record.lines:
        return None
    return tuple(item.text.strip() for item in record.texts("sudo") if "=" in item.text)


def _memberships(record: Record, report: Report) -> tuple[str, ...]:
    nodes = record.nodes("groups")
    names = tuple(name for node in nodes for name in _names(node, report))
    if len(names) > 1 and isinstance(nodes[0], Scalar):
        text = f'"groups" is read as a comma-separated list: {", ".join(names)}'
        report.remark(record.line_of("groups"), text, Level.INFO)
    return names


def _key_urls(record: Record, report: Report) -> Iterator[str]:
    accounts = [account.text for account in record.texts("coreos_ssh_import_github_users")]
    for account in filter(None, (record.text("coreos_ssh_import_github"), *accounts)):
        yield _KEY_SERVERS["gh"].format(account.strip())
    if url := record.text("coreos_ssh_import_url"):
        yield url
    yield from _imported(record, report)


def _imported(record: Record, report: Report) -> Iterator[str]:
    """Yield the URLs for `ssh_import_id`. A name without a prefix is a Launchpad account."""
    for item in record.texts("ssh_import_id"):
        for account in _names(item, report):
            if match := _IMPORT_ID.fullmatch(account):
                server, login = match.groups()
                yield _KEY_SERVERS[server or "lp"].format(login)
            else:
                report.skip(item.line, f"the SSH import ID {account}", "want gh:NAME or lp:NAME")


def keys(texts: Sequence[Scalar], report: Report) -> Iterator[str]:
    """Yield one authorized_keys line per key, and warn about lines that are not public keys."""
    for text in texts:
        report.budget.values.spend(text.text.count("\n"), text.line)
        for key in filter(None, map(str.strip, text.text.splitlines())):
            if not ssh_keys.is_public_key(key) and not key.startswith("#"):
                report.budget.unknown_keys.spend(line=text.line)  # This bounds the warnings too.
                shown = key if len(key) <= 40 else f"{key[:39]}…"
                report.remark(text.line, f"{shown} is not a public key")
            yield key
