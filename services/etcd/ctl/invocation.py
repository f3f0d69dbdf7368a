"""Resolution of the command line and `ETCDCTL_*` variables into a command and its flag values."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType
from typing import TypeVar

from services.etcd.ctl.command_table import COMMANDS, GLOBAL, GROUPS, HELP, Group
from services.etcd.ctl.errors import CtlError, ExitCode, UsageError, bad_args
from services.etcd.ctl.variables import API_VARIABLE, ENV_PREFIX
from services.lib.cli.commands import Command, similar
from services.lib.cli.flags import PFLAG, Flag, FlagError, Parsed, first_argument, parse

T = TypeVar("T")

WATCH_VARIABLES = frozenset({"ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"})

Node = Command | Group | None
"""A node of the command tree. None is the root, etcdctl itself."""


@dataclass(frozen=True, slots=True)
class Invocation:
    """A parsed command line: the command, its arguments, and the values of all flags."""

    command: Command
    args: tuple[str, ...]
    values: Mapping[str, object]
    given: frozenset[str]
    """Flags that the user set, on the command line or in the environment."""
    dash: int | None
    """The number of arguments before `--`, or None if there was no `--`."""
    env: Mapping[str, str]
    warnings: tuple[str, ...] = ()

    def _value(self, name: str, kind: type[T]) -> T:
        value = self.values[name]
        assert isinstance(value, kind)
        return value

    def get_string(self, name: str) -> str:
        """Return the value of a string flag."""
        return self._value(name, str)

    def get_bool(self, name: str) -> bool:
        """Return the value of a boolean flag."""
        return self._value(name, bool)

    def get_int(self, name: str) -> int:
        """Return the value of an integer flag."""
        return self._value(name, int)

    def get_duration(self, name: str) -> float:
        """Return the value of a duration flag, in seconds."""
        return self._value(name, float)

    def get_list(self, name: str) -> tuple[str, ...]:
        """Return the value of a list flag, with whitespace stripped from each item."""
        return tuple(item.strip() for item in self._value(name, tuple))


@dataclass(frozen=True, slots=True)
class HelpRequest:
    """A request for help, either explicit or implied by a group name without a subcommand."""

    node: Node


def path_of(node: Node) -> tuple[str, ...]:
    """Return the command path of a node, such as `("lease", "grant")`."""
    if node is None:
        return ()
    return node.words if isinstance(node, Command) else (node.name,)


def flags_of(node: Node) -> tuple[Flag, ...]:
    """Return the flags of a node, including its group's flags but not the global flags."""
    if node is None:
        return (HELP,)
    if isinstance(node, Group):
        return (*node.flags, HELP)
    inherited = [group.flags for group in GROUPS if node.words[:-1] == (group.name,)]
    return (*node.flags, *(flag for flags in inherited for flag in flags), HELP)


def children(node: Node) -> Mapping[str, Command | Group]:
    """Return the subcommands of a node, by name."""
    if node is None:
        groups: dict[str, Command | Group] = {group.name: group for group in GROUPS}
        top_level = {command.words[0]: command for command in COMMANDS if len(command.words) == 1}
        return {**groups, **top_level}
    if isinstance(node, Group):
        return {
            command.words[1]: command
            for command in COMMANDS
            if command.words[0] == node.name and command.name != node.name
        }
    return {}


def resolve(tokens: Sequence[str]) -> tuple[Node, list[str]]:
    """Find the command or group that the tokens name. Return it and the remaining tokens.

    A command name may be abbreviated to any unambiguous prefix.

    Raises:
        UsageError: the first positional argument is not a command.
    """
    node: Node = None
    rest = list(tokens)
    while subcommands := children(node):
        index = first_argument(rest, (*GLOBAL, *flags_of(node)), PFLAG, greedy=True)
        if index is None:
            break
        child = _match_command(subcommands, rest[index])
        if child is None:
            if node is None and rest[index] != "help":
                raise _unknown_command(rest[index], subcommands)
            break
        node = child
        del rest[index]
    return node, rest


def _match_command(subcommands: Mapping[str, Node], word: str) -> Node:
    if word in subcommands:
        return subcommands[word]
    completions = [name for name in subcommands if word and name.startswith(word)]
    return subcommands[completions[0]] if len(completions) == 1 else None


def _unknown_command(word: str, subcommands: Mapping[str, Node]) -> UsageError:
    suggestions = similar(word, subcommands, limit=3)
    hint = f"did you mean {' or '.join(suggestions)}?" if suggestions else "see etcdctl --help"
    return UsageError(f'unknown command "{word}" for "etcdctl"', hint=hint)


def parse_invocation(argv: Sequence[str], env: Mapping[str, str]) -> Invocation | HelpRequest:
    """Parse a command line, excluding the program name.

    Raises:
        UsageError: the command line is invalid.
        CtlError: an environment variable is invalid or conflicts with a flag.
    """
    _check_api(env)
    node, rest = resolve(argv)
    flags = (*GLOBAL, *flags_of(node))
    try:
        parsed = parse_flags(flags, rest)
    except UsageError as error:
        error.topic = path_of(node)
        raise
    if node is None and parsed.args[:1] == ("help",):
        topic, _ = resolve(parsed.args[1:])
        return HelpRequest(topic)
    if parsed.values["help"] or not isinstance(node, Command):
        return HelpRequest(node)
    return _with_environment(node, flags, parsed, env)


def parse_flags(flags: Sequence[Flag], tokens: Sequence[str]) -> Parsed:
    """Parse the tokens that follow the name of a command. Raises UsageError."""
    try:
        return parse(tokens, flags, PFLAG)
    except FlagError as error:
        raise UsageError(error.message) from None


def _check_api(env: Mapping[str, str]) -> None:
    version = env.get(API_VARIABLE, "")
    if version not in ("", "3"):
        raise CtlError(
            f"unsupported API version: {version}",
            ExitCode.ERROR,
            f"set {API_VARIABLE} to 2 or 3, or unset it",
        )


def _with_environment(
    command: Command, flags: Sequence[Flag], parsed: Parsed, env: Mapping[str, str]
) -> Invocation:
    """Apply the `ETCDCTL_*` variables. Only global flags and those of groups have a variable."""
    inherited = {flag.name for flag in GLOBAL}
    inherited |= {flag.name for group in GROUPS for flag in group.flags}
    values = dict(parsed.values)
    given = set(parsed.origins)
    known_variables = {API_VARIABLE} | (WATCH_VARIABLES if command.name == "watch" else set())
    for flag in (flag for flag in flags if flag.name in inherited):
        variable = ENV_PREFIX + flag.field.upper()
        known_variables.add(variable)
        if text := env.get(variable, ""):
            values[flag.name] = _parse_variable(variable, text, flag, parsed)
            given.add(flag.name)
    unrecognized = sorted(
        name for name in env if name.startswith(ENV_PREFIX) and name not in known_variables
    )
    return Invocation(
        command,
        parsed.args,
        MappingProxyType(values),
        frozenset(given),
        parsed.dash,
        env,
        tuple(f"unrecognized environment variable {name}" for name in unrecognized),
    )


def _parse_variable(variable: str, text: str, flag: Flag, parsed: Parsed) -> object:
    if flag.name in parsed.origins:
        raise CtlError(
            f"conflicting environment variable {variable} is shadowed by "
            f"corresponding command-line flag",
            ExitCode.ERROR,
            "unset the variable or omit the flag",
        )
    try:
        return flag.parse(text)
    except ValueError as error:
        raise bad_args(f"invalid value {text!r} for {variable}: {error}") from None
