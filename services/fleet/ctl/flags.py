"""The syntax of fleetctl's command line, compatible with fleet 1.0.

Flags may come before or after the command, with one dash or two. Global flags default to
environment variables: for example, `--ssh-username` defaults to FLEETCTL_SSH_USERNAME.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from types import SimpleNamespace
from typing import TYPE_CHECKING

from services.fleet.client import options
from services.fleet.client.errors import FleetError
from services.lib.cli import flags as go_flags
from services.lib.cli.flags import HELP, Dialect, Flag, FlagError
from services.lib.cli.values import boolean

if TYPE_CHECKING:
    from services.fleet.client.waiting import Wait
    from services.lib.cli.commands import Command

GLOBAL = (*options.FLAGS, HELP, Flag("version", "Print the version", boolean, short="v"))


class UsageError(FleetError):
    """An invalid command line. The exit status is 2."""

    def __init__(self, message: str, hint: str = "Run 'fleetctl help' for usage.") -> None:
        super().__init__(message, hint)


class Arguments(SimpleNamespace):
    """A parsed command line. Each flag is an attribute."""

    args: list[str]
    options: options.Options
    """The global flags that select the API."""
    commands: Sequence[Command]
    """The program's table of commands, for `help`."""


def command_index(argv: Sequence[str]) -> int | None:
    """Return the index of the word that names a command, which may follow `--`."""
    index = go_flags.first_argument(argv, GLOBAL)
    if index is None and "--" in argv[:-1]:
        return argv.index("--") + 1
    return index


def parse(
    argv: Sequence[str],
    flags: Sequence[Flag],
    flags_end_after: int = 0,
    environment: Mapping[str, str] = os.environ,
) -> Arguments:
    """Parse a command's flags and the global ones. Raises UsageError."""
    dialect = Dialect(combined=True, flags_end_after=flags_end_after)
    try:
        # A later flag wins, so `-v` is `--volume` in a command that has it.
        parsed = go_flags.parse(argv, (*GLOBAL, *flags), dialect, environment)
    except FlagError as error:
        raise UsageError(error.message) from None
    fields = parsed.fields
    return Arguments(**fields, args=list(parsed.args), options=options.from_fields(fields))


def wait_of(flags: Arguments) -> Wait:
    """Return what `--block-attempts` and `--no-block` ask for, if the command has them."""
    from services.fleet.client.waiting import Wait  # Most commands do not need it.

    attempts = getattr(flags, "block_attempts", 0)
    parallel = getattr(flags, "parallel", 1)
    no_block = getattr(flags, "no_block", False)
    return Wait(attempts, block=not no_block, parallel=parallel)
