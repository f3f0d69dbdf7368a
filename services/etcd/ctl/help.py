"""Help text, generated from the command table."""

from __future__ import annotations

from collections.abc import Iterable

from services.etcd.ctl.api_version import V2_ONLY_COMMANDS
from services.etcd.ctl.command_table import API_VERSION, COMMANDS, GLOBAL, VERSION, Group
from services.etcd.ctl.invocation import Node, flags_of
from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag
from services.lib.cli.help import columns, sections

_V2_NOTE = "Set ETCDCTL_API=2 to use the v2 API for get, watch, member, user, role and auth too."


def render(node: Node) -> str:
    """Return the help text for a command, a command group, or etcdctl itself (None)."""
    is_root = node is None
    parts: dict[str, str | list[str]] = {
        "NAME": _title(node),
        "USAGE": f"etcdctl {_usage(node)}",
        "VERSION": VERSION if is_root else "",
        "API VERSION": API_VERSION if is_root else "",
        "DESCRIPTION": node.details if isinstance(node, Command) else "",
        "COMMANDS": "" if isinstance(node, Command) else columns(_commands(node)),
        "V2 COMMANDS": [*columns(_v2_commands()), "", _V2_NOTE] if is_root else "",
        "OPTIONS": columns(_options((*GLOBAL, *flags_of(None)) if is_root else flags_of(node))),
        "GLOBAL OPTIONS": "" if is_root else columns(_options(GLOBAL)),
    }
    return sections(parts, "\t") + "\n\n"


def _title(node: Node) -> str:
    if node is None:
        return "etcdctl - A command-line client for etcd."
    return f"{node.name} - {node.summary}"


def _usage(node: Node) -> str:
    if isinstance(node, Command):
        return " ".join(part for part in (node.name, node.usage, "[flags]") if part)
    return f"{node.name} COMMAND [flags]" if node is not None else "COMMAND [flags]"


def _commands(node: Group | None) -> Iterable[tuple[str, str]]:
    for command in COMMANDS:
        if node is None:
            yield command.name, command.summary
        elif command.words[0] == node.name and len(command.words) > 1:
            yield command.words[1], command.summary


def _v2_commands() -> Iterable[tuple[str, str]]:
    return sorted((command.name, command.summary) for command in V2_ONLY_COMMANDS)


def _options(flags: Iterable[Flag]) -> Iterable[tuple[str, str]]:
    for flag in sorted(flags, key=lambda each: each.name):
        short = f"-{flag.short}, " if flag.short else "    "
        yield f"{short}--{flag.name}{_default(flag)}", flag.help


def _default(flag: Flag) -> str:
    if not flag.takes_value:
        return f"[={flag.default_text}]"
    return f'="{flag.default}"' if flag.parse is str else f"={flag.default}"
