"""The `help` and `version` commands, and the deprecated `verify` command."""

from __future__ import annotations

import sys
from collections.abc import Iterable

from services.fleet.ctl.command_table import require_command
from services.fleet.ctl.flags import GLOBAL, Arguments
from services.fleet.model import VERSION as FLEET_VERSION
from services.lib.cli.commands import Command
from services.lib.cli.help import columns, flag_lines, sections


def show(flags: Arguments) -> int:
    """Print the help for one command, or the overview of all commands."""
    if not flags.args:
        sys.stdout.write(overview(flags.commands))
        return 0
    command = require_command(flags.args[0], flags.commands)
    groups: list[str] = []
    for name in flags.args[1:]:
        if command.subcommands:
            groups.append(command.name)
            command = require_command(name, command.load_subcommands(), groups)
    sys.stdout.write(usage(command._replace(name=" ".join((*groups, command.name)))))
    return 0


def overview(commands: Iterable[Command]) -> str:
    """Return the list of commands and global flags."""
    return (
        f"fleetctl {FLEET_VERSION}: run and manage systemd units across a cluster\n\n"
        "USAGE: fleetctl [FLAGS] COMMAND [FLAGS] [ARGS]\n\n"
        f"{sections({'COMMANDS': _commands(commands), 'GLOBAL FLAGS': flag_lines(GLOBAL)})}\n"
    )


def usage(row: Command) -> str:
    """Return the help text of one command."""
    commands = _commands(row.load_subcommands())
    details = sections({"COMMANDS": commands, "FLAGS": flag_lines(row.flags)})
    head = f"fleetctl {row.name}: {row.summary}\n\nUSAGE: fleetctl {row.name} {row.usage}\n"
    return f"{head}\n{details}\n" if details else head


def version(flags: Arguments) -> int:
    """Print the fleet version that this client is compatible with."""
    print(f"fleetctl version {FLEET_VERSION}")
    return 0


def verify(flags: Arguments) -> int:
    """Print fleet 1.0's deprecation warning for signed units, and fail."""
    print(
        "WARNING: The signed/verified units feature is DEPRECATED and cannot be used.",
        file=sys.stderr,
    )
    return 2


def _commands(table: Iterable[Command]) -> list[str]:
    return columns(sorted((row.name, row.summary) for row in table if row.summary))
