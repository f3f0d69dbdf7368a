"""Help text, generated from the command table."""

from __future__ import annotations

from collections.abc import Iterable

from services.etcd.ctl.command_table import VERSION
from services.etcd.ctl.v2.command_table import HELP, ROOT, Command, Flag
from services.etcd.ctl.v2.invocation import Path


def version() -> str:
    """Return the output of `--version`."""
    return f"etcdctl version: {VERSION}\nAPI version: 2"


def render(path: Path) -> str:
    """Return the help text for a command, a group, or etcdctl itself."""
    command, name = path[-1], " ".join(each.name for each in path)
    options = _columns(_option(flag) for flag in (*command.flags, HELP))
    sections = {
        "NAME": [f"{name} - {command.summary}"],
        "USAGE": [f"{name} {_usage(command)}".rstrip()],
        "VERSION": [VERSION] if command is ROOT else [],
        "DESCRIPTION": [command.details] if command.details else [],
        "COMMANDS": _columns((each.name, each.summary) for each in command.subcommands),
        "GLOBAL OPTIONS" if command is ROOT else "OPTIONS": options,
    }
    return "\n\n".join(
        "\n   ".join([f"{title}:", *lines]) for title, lines in sections.items() if lines
    )


def _usage(command: Command) -> str:
    if not command.subcommands:
        return f"[options] {command.usage}"
    return f"{'[global options] ' if command is ROOT else ''}COMMAND [options] [ARG…]"


def spellings(flag: Flag) -> list[str]:
    """Return the name and the alias of a flag, with the usual number of dashes."""
    return [f"{'-' if len(name) == 1 else '--'}{name}" for name in (flag.name, flag.alias) if name]


def _option(flag: Flag) -> tuple[str, str]:
    value = "" if flag.kind == "bool" else " value"
    default = f" (default: {flag.default})" if flag.default else ""
    return ", ".join(name + value for name in spellings(flag)), flag.help + default


def _columns(rows: Iterable[tuple[str, str]]) -> list[str]:
    pairs = list(rows)
    width = max((len(left) for left, _ in pairs), default=0)
    return [f"{left:<{width}}  {right}" for left, right in pairs]
