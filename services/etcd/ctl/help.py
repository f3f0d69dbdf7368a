"""Help text, generated from the command table."""

from __future__ import annotations

from collections.abc import Iterable

from services.etcd.ctl.api_version import V2_ONLY_COMMANDS
from services.etcd.ctl.command_table import API_VERSION, COMMANDS, GLOBAL, VERSION, Command, Group
from services.etcd.ctl.flags import Flag, FlagType
from services.etcd.ctl.invocation import Node, flags_of

_V2_NOTE = "Set ETCDCTL_API=2 to use the v2 API for get, watch, member, user, role and auth too."


def render(node: Node) -> str:
    """Return the help text for a command, a command group, or etcdctl itself (None)."""
    lines = ["NAME:", f"\t{_title(node)}", "", "USAGE:", f"\tetcdctl {_usage(node)}", ""]
    if node is None:
        lines += ["VERSION:", f"\t{VERSION}", "", "API VERSION:", f"\t{API_VERSION}", ""]
    if isinstance(node, Command) and node.details:
        lines += ["DESCRIPTION:", f"\t{node.details}", ""]
    if not isinstance(node, Command):
        lines += ["COMMANDS:", *_columns(_commands(node)), ""]
    if node is None:
        lines += ["V2 COMMANDS:", *_columns(_v2_commands()), "", f"\t{_V2_NOTE}", ""]
    own = flags_of(node) if node is not None else (*GLOBAL, *flags_of(None))
    lines += ["OPTIONS:", *_columns(_options(own)), ""]
    if node is not None:
        lines += ["GLOBAL OPTIONS:", *_columns(_options(GLOBAL)), ""]
    return "\n".join(lines) + "\n"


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
        elif command.path[0] == node.name and len(command.path) > 1:
            yield command.path[1], command.summary


def _v2_commands() -> Iterable[tuple[str, str]]:
    return sorted((command.name, command.summary) for command in V2_ONLY_COMMANDS)


def _options(flags: Iterable[Flag]) -> Iterable[tuple[str, str]]:
    for flag in sorted(flags, key=lambda each: each.name):
        short = f"-{flag.short}, " if flag.short else "    "
        yield f"{short}--{flag.name}{_default(flag)}", flag.help


def _default(flag: Flag) -> str:
    if flag.kind is FlagType.BOOL:
        return f"[={flag.default or 'false'}]"
    if flag.kind is FlagType.STRING:
        return f'="{flag.default}"'
    return f"={flag.default or 0}"


def _columns(rows: Iterable[tuple[str, str]]) -> list[str]:
    pairs = list(rows)
    width = max(len(left) for left, _ in pairs)
    return [f"\t{left:<{width}}  {right}" for left, right in pairs]
