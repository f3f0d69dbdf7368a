"""The `run` group, with one pass-through command per program, and fleetctl's ssh callback."""

from __future__ import annotations

import os
from collections.abc import Callable
from importlib import import_module
from typing import Any

import click

from cli.exit_status import open_standard_streams
from cli.groups import SuggestingGroup
from services.fleet.client.options import ASKPASS_PID_VARIABLE
from services.programs import PROGRAMS, Program


class ProgramGroup(SuggestingGroup):
    """A click group with one command per program. Arguments are passed on unchanged."""

    def __init__(self, *, start: Callable[[Program, list[str]], None], **options: Any) -> None:
        super().__init__(**options)
        self._start = start

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the program names in table order."""
        return list(PROGRAMS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Return the command for a program, or None if the name is unknown."""
        program = PROGRAMS.get(cmd_name)
        if program is None:
            return None
        return passthrough_command(
            cmd_name, program.summary, lambda args: self._start(program, args)
        )


def passthrough_command(
    name: str, summary: str, start: Callable[[list[str]], None]
) -> click.Command:
    """Return a command that passes all of its arguments to `start` without parsing them."""
    return click.Command(
        name,
        params=[click.Argument(["arguments"], nargs=-1, type=click.UNPROCESSED)],
        callback=lambda arguments: start([*arguments]),
        add_help_option=False,
        context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
        short_help=summary,
    )


def is_ssh_askpass() -> bool:
    """Return whether ssh started this process as its SSH_ASKPASS program.

    `run fleetctl` registers its own launcher for that. ssh then calls the launcher with a prompt
    in place of a command, so entry points must check this before they parse their arguments.
    """
    return ASKPASS_PID_VARIABLE in os.environ


def run_ssh_askpass() -> int:
    """Let fleetctl answer the ssh prompt in `sys.argv`, and return the exit status."""
    open_standard_streams()
    return int(import_module(PROGRAMS["fleetctl"].module).main())
