"""The command line and its help. Global flags may follow the command.

"The original" is CoreOS's tool of the same name, which takes them only before the command.

A command's handler takes a `Call`, and a heading that only has subcommands has none. A last word
with `...` in its `usage` takes all that follows, flags included. A `standalone` command gets all
but the global flags as arguments, and prints its own help.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from services.lib.cli import durations, flags
from services.lib.cli.commands import Command
from services.lib.cli.flags import HELP, Dialect, Flag, FlagError
from services.lib.cli.help import columns, flag_lines, sections
from services.lib.cli.values import boolean, number
from services.lib.errors import StrakeError

PROGRAM = "updateservicectl"
VERSION = "2.1.0"
"""The version of the original that this command is compatible with."""


class UsageError(StrakeError):
    """The command line is invalid."""

    status = 2


class UnknownCommandError(UsageError):
    """There is no such command."""

    status = 3


def percent(text: str) -> float:
    value = number(text.removesuffix("%").strip())
    if value > 100:
        raise ValueError("expected 0 to 100")
    return value


duration = partial(durations.duration, bare_seconds=True, maximum=math.inf)

CLEAR = object()
"""The value of a flag that is given as `none`. The API gets null."""


def or_none(parse: Callable[[str], Any]) -> Callable[[str], Any]:
    """Return a parser that also takes `none`, or an empty value, to remove a setting."""
    return lambda text: CLEAR if text.strip() in ("none", "") else parse(text)


_SETTINGS = (
    Flag("server", "URL of the update server", default="http://localhost:8000"),
    Flag("key", "API token", default=""),
    Flag("user", "Refuse to act unless the token belongs to this user", default=""),
    Flag("ca-file", "CA certificate for verifying the server", default=""),
)
GLOBAL = (
    *flags.with_variables("UPDATECTL_", _SETTINGS),
    Flag("skip-ssl-verify", "Do not verify the server's certificate", boolean, False),
    Flag("json", "Print the result as JSON", boolean, False),
    Flag("debug", "Print requests and responses to stderr", boolean, False),
    HELP._replace(default=False),
)
_VERSION = Flag("version", "Print the version and exit", boolean, False)
_WIDTH = 98
ROOT = Command("", "", "Control an update server.", flags=(_VERSION,))


def parse(
    argv: Sequence[str], commands: Mapping[str, Command], environment: Mapping[str, str]
) -> tuple[Command, dict[str, Any], list[str]]:
    """Return the command, the values of all its flags, and its arguments. Raises UsageError."""
    command = ROOT
    rest = list(argv)
    variables = {name: text.strip() for name, text in environment.items()}
    try:
        while (subcommand := _subcommand(command, rest, commands)) is not None:
            command = subcommand
        takes_all = command.usage.endswith("...")
        dialect = Dialect(
            flags_end_after=1 if takes_all else 0, unknown_after=0 if command.standalone else None
        )
        parsed = flags.parse(rest, (*GLOBAL, *command.flags), dialect, variables)
    except FlagError as error:
        raise UsageError(error.message, command=_help(command)) from None
    # A flag that is not given leaves the server's setting alone, also if it is a switch.
    unset = [
        flag.name
        for flag in command.flags
        if flag.default is None and flag.name not in parsed.origins
    ]
    if command.handler and not (parsed.values["help"] or command.standalone):
        _check(command, parsed)
    return command, parsed.values | dict.fromkeys(unset), list(parsed.args)


def _subcommand(
    parent: Command, rest: list[str], commands: Mapping[str, Command]
) -> Command | None:
    """Remove a subcommand's name from `rest`, and return that command. Its flags may come first."""
    if not children(parent, commands):
        return None
    descendants = (
        command for name, command in commands.items() if name.startswith(f"{parent.name} ")
    )
    known_flags = (
        *(flag for command in descendants for flag in command.flags),
        *GLOBAL,
        *parent.flags,
    )
    index = flags.first_argument(rest, known_flags)
    if index is None:
        return None
    # This raises for an unknown flag, whose value would otherwise pass for an unknown command.
    list(flags.scan(rest[:index], known_flags))
    name = f"{parent.name} {rest[index]}".strip()
    if name in commands:
        del rest[index]
    elif not parent.usage:  # If the parent takes arguments, the word is one of those.
        raise UnknownCommandError(f'unknown subcommand: "{name}"', command=_help(parent))
    return commands.get(name)


def children(parent: Command, commands: Mapping[str, Command]) -> list[Command]:
    """Return the direct subcommands of a command."""
    return [command for name, command in commands.items() if name.rpartition(" ")[0] == parent.name]


def _help(command: Command) -> str:
    return " ".join(filter(None, (PROGRAM, command.name, "--help")))


def _check(command: Command, parsed: flags.Parsed) -> None:
    names = command.usage.split()
    arguments = parsed.args
    if len(arguments) > len(names) and not command.usage.endswith("..."):
        extra = arguments[len(names)]
        if extra in ("true", "false"):
            raise UsageError(f"unexpected argument {extra!r}", f"write --FLAG={extra}")
        raise UsageError(f"unexpected argument {extra!r}", command=_help(command))
    not_given = names[len(arguments) :]
    missing = [*parsed.missing, *(name for name in not_given if not name.startswith("["))]
    if missing:
        raise UsageError(f"{command.name} requires {', '.join(missing)}", command=_help(command))


def usage(command: Command, commands: Mapping[str, Command]) -> str:
    """Return the help of a command, or of the program for `ROOT`."""
    subcommands = children(command, commands)
    name = f"{PROGRAM} {command.name}".strip()
    lines = [" ".join((name, "[OPTION]...", *command.usage.split()))] if command.handler else []
    if subcommands:
        lines.append(f"{name} COMMAND [OPTION]...")
    parts = {
        "NAME": [f"{name} - {command.summary}"],
        "USAGE": lines,
        "COMMANDS": columns(
            (
                (subcommand.name.rpartition(" ")[2], subcommand.summary)
                for subcommand in subcommands
            ),
            _WIDTH,
        ),
    }
    if command.name:
        text = sections(parts | {"OPTIONS": flag_lines(command.flags, _WIDTH)})
        return f'{text}\n\nFor the global options, run "{PROGRAM} --help".'
    text = sections(parts | {"GLOBAL OPTIONS": flag_lines((*GLOBAL, _VERSION), _WIDTH)})
    return f'{text}\n\nFor the options of a command, run "{PROGRAM} COMMAND --help".'
