"""Help text, generated from the command table."""

from __future__ import annotations

from services.etcd.ctl.command_table import VERSION
from services.etcd.ctl.v2.command_table import HELP, ROOT
from services.etcd.ctl.v2.invocation import Path
from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag
from services.lib.cli.help import columns, sections


def version() -> str:
    """Return the output of `--version`."""
    return f"etcdctl version: {VERSION}\nAPI version: 2"


def render(path: Path) -> str:
    """Return the help text for a command, a group, or etcdctl itself."""
    command = path[-1]
    name = " ".join(each.name for each in path)
    options = columns(_option(flag) for flag in (*command.flags, HELP))
    parts = {
        "NAME": [f"{name} - {command.summary}"],
        "USAGE": [f"{name} {_usage(command)}".rstrip()],
        "VERSION": [VERSION] if command is ROOT else [],
        "DESCRIPTION": [command.details] if command.details else [],
        "COMMANDS": columns((each.name, each.summary) for each in command.load_subcommands()),
        "GLOBAL OPTIONS" if command is ROOT else "OPTIONS": options,
    }
    return sections(parts, "   ")


def _usage(command: Command) -> str:
    if not command.subcommands:
        return f"[options] {command.usage}"
    return f"{'[global options] ' if command is ROOT else ''}COMMAND [options] [ARG…]"


def spellings(flag: Flag) -> list[str]:
    """Return the name and the alias of a flag, with the usual number of dashes."""
    return [f"{'-' if len(name) == 1 else '--'}{name}" for name in (flag.name, flag.short) if name]


def _option(flag: Flag) -> tuple[str, str]:
    value = " value" if flag.takes_value else ""
    default = f" (default: {flag.default})" if flag.default else ""
    return ", ".join(name + value for name in spellings(flag)), flag.help + default
