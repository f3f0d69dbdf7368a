"""The command line of `etcdutl`."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Sequence
from types import SimpleNamespace

from services.etcd.utl.commands import COMMANDS, GLOBAL_FLAGS
from services.lib.cli.commands import Command, find
from services.lib.cli.exits import report_errors
from services.lib.cli.flags import PFLAG, FlagError, first_argument, parse
from services.lib.cli.help import columns, flag_lines, sections

_DESCRIPTION = "Inspect, back up and restore etcd data directories and snapshots."


def _commands_below(group: str) -> list[Command]:
    return [command for command in COMMANDS if not group or command.name.startswith(f"{group} ")]


def _split(argv: Sequence[str]) -> tuple[str, list[str]]:
    """Return the name of the command or group that `argv` names, and the other words."""
    name = ""
    rest = list(argv)
    while (index := first_argument(rest, GLOBAL_FLAGS, PFLAG)) is not None:
        name = f"{name} {rest.pop(index)}".strip()
        if find(name, COMMANDS):
            break
        if not _commands_below(name):
            raise FlagError(f'unknown command "{name}"', command="etcdutl --help")
    return name, rest


def _help(name: str) -> str:
    command = find(name, COMMANDS)
    usage = ("etcdutl", name, command.usage if command else "COMMAND", "[flags]")
    listed = _commands_below(name)
    return sections(
        {
            "Usage": " ".join(filter(None, usage)),
            "Description": (inspect.getdoc(command.handler) or "") if command else _DESCRIPTION,
            "Commands": columns((below.name, below.summary) for below in listed),
            "Options": flag_lines(command.flags if command else ()),
            "Global options": flag_lines(GLOBAL_FLAGS),
        }
    )


@report_errors(usage=FlagError)
def main(argv: Sequence[str] | None = None) -> int:
    """Run etcdutl and return the exit status: 0 on success, 1 on failure, 2 for a usage error."""
    name, rest = _split(sys.argv[1:] if argv is None else argv)
    command = find(name, COMMANDS)
    parsed = parse(rest, (*GLOBAL_FLAGS, *(command.flags if command else ())), PFLAG)
    if parsed.values["help"] or command is None:
        print(_help(name))
        return 0 if parsed.values["help"] else 2
    show_help = f"etcdutl {name} --help"
    if parsed.missing:
        raise FlagError(f"{name} needs {' and '.join(parsed.missing)}", command=show_help)
    if len(parsed.args) != len(command.usage.split()):
        expected = f"one {command.usage}" if command.usage else "no argument"
        raise FlagError(f"{name} takes {expected}", command=show_help)
    command.load_handler()(SimpleNamespace(**parsed.fields, argument="".join(parsed.args)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
