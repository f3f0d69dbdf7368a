"""Finds broken sudoers(5) files, and users who are meant to use sudo but cannot."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from services.config.desired import DEFAULT_USER
from services.config.notice import Notice, about_file, did_you_mean, misspelling_of
from services.config.predict.accounts import Account
from services.config.predict.setup import ProvisionedMachine

MAIN = "/etc/sudoers"
DIRECTORY = "/etc/sudoers.d"

_ITEM = r'(?:!\s*)*(?:"[^"]*"|(?:\\.|[^\s,=()"!\\])+)'
_LIST = rf"{_ITEM}(?:\s*,\s*{_ITEM})*"
_TAGS = r"(?:NO)?(?:PASSWD|EXEC|SETENV|FOLLOW|LOG_INPUT|LOG_OUTPUT|MAIL|INTERCEPT)"
_RULE = re.compile(rf"(?P<users>{_LIST})\s+{_LIST}\s*=\s*(?P<commands>.+)")
"""A rule such as `ann, %ops ALL = (ALL) NOPASSWD: ALL`."""
_COMMAND = re.compile(
    rf"""(?:\([^()]*\)\s*)?(?:[A-Z_]+=\S+\s+)*(?:{_TAGS}\s*:\s*)*(?:sha\d+:\S+\s+)?(?:!\s*)*
    (?:(?:[/^]|sudoedit\b).*|list|(?!{_TAGS}$)[A-Z][A-Z0-9_]*)""",
    re.VERBOSE,
)
"""One of a rule's commands, such as `(root) NOPASSWD: /usr/bin/podman`, or an alias like ALL."""
_COMMA = re.compile(r"(?<!\\),(?![^()]*\))")
"""A comma between commands. It is neither escaped nor in parentheses, as in `(ann, bob)`."""
_DEFAULTS = re.compile(rf"Defaults(?:(?P<scope>[:@!>])\s*(?P<names>{_LIST}))?\s+(?P<flags>\S.*)")
"""A line such as `Defaults:ann !authenticate`, in which the scope `:` selects users."""
_OTHER = re.compile(r"(?:User|Runas|Host|Cmnd|Cmd)_Alias\s+[A-Z][A-Z0-9_]*\s*=.+|[@#]include.*")


@dataclass(frozen=True, slots=True)
class _Line:
    path: str
    text: str


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of sudo's configuration."""
    machine = setup.machine
    paths = [MAIN]
    if re.search(rf"^[@#]includedir {DIRECTORY}", machine.text(MAIN), re.MULTILINE):
        paths += machine.glob(f"{DIRECTORY}/*")
    lines: list[_Line] = []
    for path in paths:
        if reason := _why_ignored(path, setup):
            yield about_file(path, f"sudo ignores {path}: {reason}")
            continue
        for text in logical_lines(machine.text(path)):
            if is_valid(text):
                lines.append(_Line(path, text))
            else:
                shown = text[:80]
                yield about_file(path, f'sudo rejects "{shown}" in {path}: syntax error', shown)
    # A file that has content but no text, such as a download, may hold any rule.
    has_unknown_text = any(machine.content(path) and not machine.text(path) for path in paths)
    if not has_unknown_text:
        yield from _unknown_names(lines, setup)
        yield from _denied_users(lines, setup)


def is_valid(line: str) -> bool:
    """Return whether a logical line has the form of a rule, a default, an alias or an include."""
    if line.startswith("Defaults"):
        return _DEFAULTS.fullmatch(line) is not None
    if _OTHER.fullmatch(line):
        return True
    rule = _RULE.fullmatch(line)
    if rule is None:
        return False
    # A rule may go on with `: HOST = COMMANDS`. Only the commands before that are checked.
    first_host = re.split(r"\s:\s*[\w., ]+=", rule["commands"])[0]
    return all(_COMMAND.fullmatch(command.strip()) for command in _COMMA.split(first_host))


def _why_ignored(path: str, setup: ProvisionedMachine) -> str:
    node = setup.machine.stat(path)
    name = path.rpartition("/")[2]
    if node is None or path not in setup.texts:
        return ""
    if "." in name or name.endswith("~"):
        return 'its name contains "." or ends in "~"'
    if node.uid:
        return "it does not belong to root"
    world_may_write = node.mode & 0o002
    group_may_write = node.mode & 0o020
    if world_may_write or (group_may_write and node.gid != 0):
        return f"others can write to it (mode {node.mode:04o}): use mode 0440"
    return ""


def logical_lines(text: str) -> Iterator[str]:
    """Yield the lines of a sudoers file, joined at backslashes and without comments."""
    for line in text.replace("\r\n", "\n").replace("\\\n", " ").split("\n"):
        # `#1000` is a UID and `#include` is a directive, so neither begins a comment.
        if code := re.sub(r"(?:^|\s)#(?!\d|include).*", "", line).strip():
            yield code[:2000]


def _names(text: str) -> list[str]:
    return [name.strip().strip('"') for name in text.split(",")]


def _unknown_names(lines: list[_Line], setup: ProvisionedMachine) -> Iterator[Notice]:
    accounts = setup.machine.accounts
    for line in lines:
        rule = _RULE.fullmatch(line.text)
        is_default_or_alias = re.match(r"Defaults|[A-Z]\w+_Alias", line.text)
        if not rule or is_default_or_alias or line.path not in setup.texts:
            continue
        for word in _names(rule["users"]):
            name = word.lstrip("%")
            known = accounts.names("group" if word[:1] == "%" else "user")
            if name not in known and (suggestion := misspelling_of(name, known)) and name.islower():
                text = f"{line.path} has a rule for {word}, which does not exist"
                yield about_file(line.path, text + did_you_mean(suggestion), name)


def _denied_users(lines: list[_Line], setup: ProvisionedMachine) -> Iterator[Notice]:
    for name in dict.fromkeys((DEFAULT_USER, *setup.intent.users)):
        user = setup.machine.accounts.users.get(name)
        if user and user.uid and (reason := _why_denied(user, lines, setup)):
            yield Notice(f"{name} cannot use sudo: {reason}", (name,))


def _why_denied(user: Account, lines: list[_Line], setup: ProvisionedMachine) -> str:
    """Return why a user has no usable rule, if the config means it to have one."""
    groups = setup.machine.accounts.groups_of(user)
    rules, authenticate = _rules_for(user, groups, lines)
    if not rules:
        return f"no rule in {MAIN} or {DIRECTORY} names it" if user.name == DEFAULT_USER else ""
    # The last rule that matches a command wins, and a rule for ALL matches every command.
    last = max((n for n, (_, rule) in enumerate(rules) if rule.endswith("ALL")), default=0)
    if user.has_password or not authenticate or any("NOPASSWD" in rule for _, rule in rules[last:]):
        return ""
    return (
        f"its rule in {rules[last][0]} asks for a password, and it has none: "
        f"set a password, or add a rule with NOPASSWD to {DIRECTORY}"
    )


def _rules_for(
    user: Account, groups: Iterable[str], lines: list[_Line]
) -> tuple[list[tuple[str, str]], bool]:
    """Return the path and the commands of each rule for a user, and its `authenticate` flag."""
    own = {user.name, f"#{user.uid}", "ALL", *(f"%{group}" for group in groups)}  # its names
    authenticate = True
    rules = []
    for line in lines:
        if line.text.startswith("User_Alias") and own & set(_names(line.text.partition("=")[2])):
            own.add(re.split(r"[\s=]+", line.text)[1])
        elif defaults := _DEFAULTS.fullmatch(line.text):
            is_for_all = not defaults["scope"]
            is_for_user = defaults["scope"] == ":" and own & set(_names(defaults["names"]))
            if (is_for_all or is_for_user) and "authenticate" in defaults["flags"]:
                authenticate = "!authenticate" not in defaults["flags"]
        elif (rule := _RULE.fullmatch(line.text)) and own & set(_names(rule["users"])):
            rules.append((line.path, rule["commands"]))
    return rules, authenticate
