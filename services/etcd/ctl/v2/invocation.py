"""A command-line parser for the syntax of Go's `flag` package, as etcdctl for v2 extends it.

A flag has one or two dashes, and its value follows `=` or is the next word. Global flags come
before the command. The flags of a command may stand anywhere among its arguments, up to `--`. After
the first argument, a word that is not one of these flags is an argument, even if it has a dash.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple, TypeVar

from services.etcd.ctl.v2.command_table import ROOT, Command, Flag, Kind
from services.etcd.ctl.v2.errors import CommandError, ExitCode
from services.lib import gotext

T = TypeVar("T")
Value = str | bool | int | float | tuple[str, ...]
Path = tuple[Command, ...]
"""The commands from `ROOT` down to a command or a group."""

_HELP_COMMANDS = ("help", "h")

_ZERO: Mapping[Kind, Value] = {"bool": False, "string": "", "int": 0, "duration": 0.0, "list": ()}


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
    values: Mapping[str, Value]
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
    parser = _Parser(list(argv))
    while True:
        parser.read()
        path, command = parser.path, parser.path[-1]
        if parser.values.get("help"):
            return HelpRequest(path)
        if not command.subcommands or parser.values["version"]:
            return Invocation(command, tuple(parser.args), parser.values, parser.dash, env)
        if not parser.tokens:
            return HelpRequest(path)
        word = parser.tokens.pop(0)
        if word in _HELP_COMMANDS:
            return _help_on(path, parser.tokens)
        parser.path = _descend(path, word)


def _help_on(path: Path, words: Sequence[str]) -> HelpRequest:
    for word in words:
        if path[-1].subcommands and word not in _HELP_COMMANDS and not _is_flag(word):
            path = _descend(path, word)
    return HelpRequest(path)


def _descend(path: Path, word: str) -> Path:
    command = path[-1].subcommand(word)
    if command is None:
        raise CommandError(f"No help topic for '{word}'", ExitCode.UNKNOWN_COMMAND)
    return (*path, command)


def _is_flag(token: str) -> bool:
    return token.startswith("-") and token != "-"


def flag_name(token: str) -> str:
    """Return the name in a token such as `--ttl=5`, or an empty string if it is not a flag."""
    return token[1:].removeprefix("-").partition("=")[0] if _is_flag(token) else ""


class _Parser:
    """The mutable state of the parser."""

    def __init__(self, tokens: list[str]) -> None:
        self.tokens = tokens
        self.path: Path = (ROOT,)
        self.args: list[str] = []
        self.values: dict[str, Value] = {}
        self.dash: int | None = None
        self._spellings: dict[Flag, str] = {}

    def read(self) -> None:
        """Read the flags and arguments of the current command. Stop at a subcommand."""
        command = self.path[-1]
        for flag in command.flags:
            self.values[flag.name] = (
                _parse(flag, flag.default) if flag.default else _ZERO[flag.kind]
            )
        while self.tokens:
            if command.subcommands and not _is_flag(self.tokens[0]):
                return
            token = self.tokens.pop(0)
            if token == "--":
                if not command.subcommands:
                    self.dash = len(self.args)
                    self.args += self.tokens
                return
            known = command.flag(flag_name(token))
            if known is not None:
                self._set(known, token)
            elif _is_flag(token) and not self.args:
                raise self._unknown_flag(token)
            else:
                self.args.append(token)

    def _set(self, flag: Flag, token: str) -> None:
        name = flag_name(token)
        if self._spellings.setdefault(flag, name) != name:
            message = f"Cannot use two forms of the same flag: {flag.alias} {flag.name}"
            raise UsageError(message, self.path)
        if "=" in token:
            text = token.partition("=")[2]
        elif flag.kind == "bool":
            text = "true"
        elif self.tokens:
            text = self.tokens.pop(0)
        else:
            raise UsageError(f"flag needs an argument: -{name}", self.path)
        try:
            value = _parse(flag, text)
        except gotext.GoError as error:
            raise UsageError(_invalid_value(flag, name, text, error), self.path) from error
        before = self.values.get(flag.name)
        if isinstance(before, tuple) and isinstance(value, tuple):
            value = before + value
        self.values[flag.name] = value

    def _unknown_flag(self, token: str) -> UsageError:
        name = flag_name(token)
        if not name or name.startswith("-"):
            return UsageError(f"bad flag syntax: {token}", self.path)
        hint = "a global flag must come before the command" if ROOT.flag(name) else ""
        return UsageError(f"flag provided but not defined: -{name}", self.path, hint)


def _parse(flag: Flag, text: str) -> Value:
    match flag.kind:
        case "bool":
            return gotext.parse_bool(text)
        case "int":
            return gotext.parse_int(text, base=0)
        case "duration":
            return gotext.parse_duration(text)
        case "list":
            return (text,)
        case "string":
            return text


def _invalid_value(flag: Flag, name: str, text: str, error: gotext.GoError) -> str:
    quoted = gotext.quote(text.encode(errors="surrogateescape"))
    if flag.kind == "bool":
        return f"invalid boolean value {quoted} for -{name}: parse error"
    reason = gotext.TOO_BIG if str(error).endswith(gotext.TOO_BIG) else "parse error"
    return f"invalid value {quoted} for flag -{name}: {reason}"
