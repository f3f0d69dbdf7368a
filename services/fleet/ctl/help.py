"""The `help` and `version` commands, and the deprecated `verify` command."""

from __future__ import annotations

import sys
from argparse import Namespace
from collections.abc import Iterable

from services.fleet.ctl.command_table import COMMANDS, Command, require_command
from services.fleet.ctl.flags import GLOBAL, HELP, VERSION, Flag
from services.fleet.model import VERSION as FLEET_VERSION


def show(flags: Namespace) -> int:
    """Print the help for one command, or the overview of all commands."""
    if not flags.args:
        sys.stdout.write(overview())
        return 0
    found, words = require_command(flags.args[0], COMMANDS, ()), list[str]()
    for name in flags.args[1:]:
        if found.is_group:
            words.append(found.name)
            found = require_command(name, found.load(), words)
    sys.stdout.write(usage(found._replace(name=" ".join((*words, found.name)))))
    return 0


def overview() -> str:
    """Return the list of commands and global flags."""
    return (
        f"fleetctl {FLEET_VERSION}: run and manage systemd units across a cluster\n\n"
        "USAGE: fleetctl [FLAGS] COMMAND [FLAGS] [ARGS]\n\n"
        f"COMMANDS:\n{_commands(COMMANDS)}\n"
        "GLOBAL FLAGS (also read from environment variables such as FLEETCTL_ENDPOINT):\n"
        f"{_flags((*GLOBAL, HELP, VERSION))}"
    )


def usage(row: Command) -> str:
    """Return the help text of one command."""
    flags = f"\nFLAGS:\n{_flags(row.flags)}" if any(flag.help for flag in row.flags) else ""
    details = f"\nCOMMANDS:\n{_commands(row.load())}" if row.is_group else flags
    return f"fleetctl {row.name}: {row.help}\n\nUSAGE: fleetctl {row.name} {row.usage}\n{details}"


def version(flags: Namespace) -> int:
    """Print the fleet version that this client is compatible with."""
    print(f"fleetctl version {FLEET_VERSION}")
    return 0


def verify(flags: Namespace) -> int:
    """Print fleet 1.0's deprecation warning for signed units, and fail."""
    print(
        "WARNING: The signed/verified units feature is DEPRECATED and cannot be used.",
        file=sys.stderr,
    )
    return 2


def _commands(table: Iterable[Command]) -> str:
    return _aligned(sorted((row.name, row.help) for row in table if row.help))


def _flags(flags: Iterable[Flag]) -> str:
    return _aligned([(_flag_syntax(flag), _flag_help(flag)) for flag in flags if flag.help])


def _flag_syntax(flag: Flag) -> str:
    short = f"-{flag.short}, " if flag.short else ""
    return f"{short}--{flag.name}{'=…' if flag.takes_value else ''}"


def _flag_help(flag: Flag) -> str:
    show_default = flag.default and flag.takes_value
    return f"{flag.help} (default: {flag.default})" if show_default else flag.help


def _aligned(rows: Iterable[tuple[str, str]]) -> str:
    rows = list(rows)
    width = max(len(name) for name, _ in rows)
    return "".join(f"  {name:{width}}  {description}\n" for name, description in rows)
