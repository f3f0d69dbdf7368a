"""help, version, and what is no more."""

from __future__ import annotations

import sys
from argparse import Namespace
from collections.abc import Iterable

from services.fleet.ctl.command_table import COMMANDS, Command, command
from services.fleet.ctl.errors import UsageError
from services.fleet.ctl.flags import GLOBAL, HELP, VERSION, Flag
from services.fleet.model import VERSION as FLEET


def show(flags: Namespace) -> int:
    """The usage of one command, or of all."""
    if not flags.words:
        sys.stdout.write(everything())
        return 0
    found = command(flags.words[0])
    if found is None:
        raise UsageError(f'unknown command "{flags.words[0]}" for "fleetctl"')
    sys.stdout.write(usage(found))
    return 0


def everything() -> str:
    """All commands, and the flags that they share."""
    rows = [(row.name, row.about) for row in COMMANDS if row.about]
    return (
        f"fleetctl {FLEET}: one init system for all machines of a cluster\n\n"
        "USAGE: fleetctl [FLAGS] COMMAND [FLAGS] [WORDS]\n\n"
        f"COMMANDS:\n{_aligned(rows)}\n"
        "FLAGS OF ALL COMMANDS (or FLEETCTL_ENDPOINT and so on):\n"
        f"{_flags((*GLOBAL, HELP, VERSION))}"
    )


def usage(row: Command) -> str:
    """One command with its flags."""
    flags = f"\nFLAGS:\n{_flags(row.flags)}" if any(flag.about for flag in row.flags) else ""
    return f"fleetctl {row.name}: {row.about}\n\nUSAGE: fleetctl {row.name} {row.usage}\n{flags}"


def version(flags: Namespace) -> int:
    """The fleet whose commands these are."""
    print(f"fleetctl version {FLEET}")
    return 0


def verify(flags: Namespace) -> int:
    """Signed units were given up before fleet 1.0."""
    print(
        "WARNING: The signed/verified units feature is DEPRECATED and cannot be used.",
        file=sys.stderr,
    )
    return 2


def _flags(flags: Iterable[Flag]) -> str:
    return _aligned([(_shown(flag), _about(flag)) for flag in flags if flag.about])


def _shown(flag: Flag) -> str:
    short = f"-{flag.short}, " if flag.short else ""
    return f"{short}--{flag.name}{'=…' if flag.takes_value else ''}"


def _about(flag: Flag) -> str:
    return f"{flag.about} ({flag.default})" if flag.default and flag.takes_value else flag.about


def _aligned(rows: Iterable[tuple[str, str]]) -> str:
    rows = list(rows)
    width = max(len(name) for name, _ in rows)
    return "".join(f"  {name:{width}}  {about}\n" for name, about in rows)
