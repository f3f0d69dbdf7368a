"""The top level of `fleetctl`: parse the command line, run the command, and report errors."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from services.fleet.client.errors import FleetError
from services.fleet.client.options import ASKPASS_PID_VARIABLE, Options
from services.fleet.ctl.command_table import COMMANDS, require_command
from services.fleet.ctl.flags import Arguments, UsageError, command_index, parse
from services.lib.cli.commands import Command
from services.lib.cli.exits import report_errors

OptionsHook = Callable[[Options], None]


def parse_command_line(
    argv: Sequence[str], commands: Sequence[Command] = COMMANDS
) -> tuple[Command, Arguments]:
    """Parse the command line into a command and its flags. Raises UsageError."""
    show_help = require_command("help", commands)
    selected = show_help
    table = commands
    words: list[str] = []
    rest = list(argv)
    # Take the command's words out of `rest`, such as `metadata` and then `set`.
    while table and (index := command_index(rest)) is not None:
        selected = require_command(rest.pop(index), table, words)
        words.append(selected.name)
        table = selected.load_subcommands()
    flags = parse(rest, selected.flags, selected.flags_end_after)
    flags.commands = commands
    if flags.help or selected.subcommands:  # A group without one of its commands shows its help.
        flags.args = words
        return show_help, flags
    if not flags.version:
        return selected, flags
    if flags.args and selected.name != "help":
        raise UsageError(f"-v is --version, which cannot be used with {' '.join(words)}")
    return require_command("version", commands), flags


def _run(selected: Command, flags: Arguments, before_connecting: OptionsHook | None) -> int:
    """Import and run a command, and return its exit status. Raises FleetError."""
    handler = selected.load_handler()
    if selected.standalone:
        return int(handler(flags))
    from services.fleet.client.endpoint import connect

    if before_connecting:
        before_connecting(flags.options)
    with _with_driver(flags.options) as options, connect(options) as client:
        client.say = partial(print, flush=True)
        client.warn = partial(print, file=sys.stderr)
        return int(handler(client, flags))


@contextmanager
def _with_driver(options: Options) -> Iterator[Options]:
    """Run the simulated cluster of `--driver=memory`, and yield the options that reach it."""
    if options.driver.lower() != "memory":
        yield options
        return
    from services.fleet.api.__main__ import fake_machines
    from services.fleet.api.handler import Api
    from services.fleet.api.inprocess import serving
    from services.fleet.api.memory_backend import MemoryBackend

    with serving(Api(MemoryBackend(fake_machines(3)))) as url:
        yield Options(url, request_timeout=options.request_timeout, debug=options.debug)


@report_errors()
def main(
    argv: Sequence[str] | None = None,
    commands: Sequence[Command] = COMMANDS,
    before_connecting: OptionsHook | None = None,
) -> int:
    """Run fleetctl and return its exit status. When ssh calls it as SSH_ASKPASS, prompt instead."""
    if argv is None and ASKPASS_PID_VARIABLE in os.environ:
        from services.fleet.client.ssh import askpass

        return askpass(" ".join(sys.argv[1:]))
    try:
        selected, flags = parse_command_line(sys.argv[1:] if argv is None else argv, commands)
        return _run(selected, flags, before_connecting)
    except UsageError as error:
        print(f"Error: {error.message}\n{error.hint}", file=sys.stderr)
        return 2
    except FleetError as error:  # fleet 1.0 prints no prefix.
        print(error.render().removeprefix("error: "), file=sys.stderr)
        return 1
