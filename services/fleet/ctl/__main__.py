"""The entry point of `fleetctl`."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from services.fleet.client.errors import FleetError
from services.fleet.client.options import ASKPASS_PID_VARIABLE, Options
from services.fleet.ctl.command_table import COMMANDS, Command, require_command
from services.fleet.ctl.flags import Arguments, UsageError, command_index, parse
from services.lib.cli.exits import report_errors


def parse_command_line(argv: Sequence[str]) -> tuple[Command, Arguments]:
    """Parse the command line into a command and its flags. Raises UsageError."""
    words, rest, table, selected = list[str](), list(argv), COMMANDS, _command_named("help")
    while (index := command_index(rest)) is not None:
        selected = require_command(rest.pop(index), table, words)
        words.append(selected.name)
        if not selected.is_group:
            break
        table = selected.load()
    flags = parse(rest, selected.flags, selected.max_interspersed)
    if flags.help or selected.is_group:
        flags.args = words
        return _command_named("help"), flags
    if flags.version and flags.args and selected.name != "help":
        raise UsageError(f"-v is --version, which cannot be used with {' '.join(words)}")
    return (_command_named("version") if flags.version else selected), flags


def _command_named(name: str) -> Command:
    return next(row for row in COMMANDS if row.name == name)


def run(selected: Command, flags: Arguments) -> int:
    """Import and run a command, and return its exit status. Raises FleetError."""
    function = selected.load()
    if not selected.needs_api:
        return int(function(flags))
    from services.fleet.client.endpoint import connect

    if flags.options.cert_file:
        from services.fleet.ctl import expiry

        if warning := expiry.warning(flags.options.cert_file, time.time()):
            print(warning, file=sys.stderr)
    with _with_driver(flags.options) as options, connect(options) as client:
        client.say, client.warn = partial(print, flush=True), partial(print, file=sys.stderr)
        return int(function(client, flags))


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
def main(argv: Sequence[str] | None = None) -> int:
    """Run fleetctl and return its exit status. When ssh calls it as SSH_ASKPASS, prompt instead."""
    if argv is None and ASKPASS_PID_VARIABLE in os.environ:
        from services.fleet.client.ssh import askpass

        return askpass(" ".join(sys.argv[1:]))
    try:
        return run(*parse_command_line(sys.argv[1:] if argv is None else argv))
    except UsageError as error:
        print(f"Error: {error.message}\n{error.hint}", file=sys.stderr)
        return 2
    except FleetError as error:  # fleet 1.0 prints no prefix.
        print(error.render().removeprefix("error: "), file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
