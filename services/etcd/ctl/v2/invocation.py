"""Resolution of a command line, in the syntax of Go's `flag` package as etcdctl for v2 extends it.

A flag has one or two dashes, and its value follows `=` or is the next word. Global flags come
before the command. The flags of a command may stand anywhere among its arguments, up to `--`. After
the first argument, a word that is not one of these flags is an argument, even if it has a dash.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple, TypeVar

from services.etcd.ctl.v2.command_table import HELP, ROOT, flag_of
from services.etcd.ctl.v2.errors import CommandError, ExitCode
from services.lib.cli.commands import Command
from services.lib.cli.flags import Dialect, FlagError, Parsed, UnknownFlagError, is_flag, parse

T = TypeVar("T")
Path = tuple[Command, ...]
"""The commands from `ROOT` down to a command or a group."""

_HELP_COMMANDS = ("help", "h")


class UsageError(CommandError):
    """A flag is invalid. `path` names the command whose help should be printed."""

    def __init__(self, message: str, path: Path, hint: str = "") -> None:
        super().__init__(message, hint=hint)
        self.path = path


class HelpRequest(NamedTuple):
    """A request for help, either explicit or implied by a missing command."""

    path: Path


class Invocation(NamedTuple):
    """A parsed command line: the command, its arguments, and the values of all flags."""

    command: Command
    args: tuple[str, ...]
    values: Mapping[str, object]
    dash: int | None
    """The number of arguments before `--`, or None if there was no `--`."""
    env: Mapping[str, str]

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
        """Return the values of a flag that can be repeated."""
        return self._value(name, tuple)

    def expect_args(self, count: int, message: str = "No arguments accepted") -> tuple[str, ...]:
        """Return the arguments. Raise CommandError with `message` unless there are `count`."""
        if len(self.args) != count:
            raise CommandError(message)
        return self.args


def parse_invocation(argv: Sequence[str], env: Mapping[str, str]) -> Invocation | HelpRequest:
    """Parse a command line, excluding the program name. For `--version`, the command is `ROOT`.

    Raises:
        CommandError: the command is unknown. UsageError, a subclass: a flag is invalid.
    """
    path: Path = (ROOT,)
    values: dict[str, object] = {}
    while True:
        command = path[-1]
        parsed = _parse_flags(argv, path)
        values |= parsed.values
        if values["help"]:
            return HelpRequest(path)
        if not command.subcommands or values["version"]:
            return Invocation(command, parsed.args, values, parsed.dash, env)
        if not parsed.args:
            return HelpRequest(path)
        word, *argv = parsed.args
        if word in _HELP_COMMANDS:
            return _help_on(path, argv)
        path = _descend(path, word)


def _parse_flags(argv: Sequence[str], path: Path) -> Parsed:
    """Parse the flags of the last command in `path`. Those of a group end at its subcommand."""
    ends_after = 1 if path[-1].subcommands else 0
    dialect = Dialect(flags_end_after=ends_after, unknown_after=1, one_spelling=True)
    try:
        return parse(argv, (*path[-1].flags, HELP), dialect)
    except FlagError as error:
        is_global = isinstance(error, UnknownFlagError) and flag_of(ROOT, error.name)
        hint = "a global flag must come before the command" if is_global else ""
        raise UsageError(error.message, path, hint) from None


def _help_on(path: Path, words: Sequence[str]) -> HelpRequest:
    for word in words:
        if path[-1].subcommands and word not in _HELP_COMMANDS and not is_flag(word):
            path = _descend(path, word)
    return HelpRequest(path)


def _descend(path: Path, word: str) -> Path:
    command = path[-1].subcommand(word)
    if command is None:
        raise CommandError(f"No help topic for '{word}'", ExitCode.UNKNOWN_COMMAND)
    return (*path, command)


def flag_name(token: str) -> str:
    """Return the name in a token such as `--ttl=5`, or an empty string if it is not a flag."""
    return token[1:].removeprefix("-").partition("=")[0] if is_flag(token) else ""
