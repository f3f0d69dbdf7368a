"""The entry point of `updateservicectl`."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence

from services.lib.cli.commands import Command
from services.lib.cli.exits import report_errors
from services.lib.cli.flags import Flag
from services.lib.errors import StrakeError
from services.update_server.ctl import (
    admin,
    catalog,
    flags,
    groups,
    instances,
    packages,
    rollouts,
    vulnerabilities,
)
from services.update_server.ctl.call import APP, GROUP, Call, text
from services.update_server.ctl.flags import PROGRAM, UsageError, duration


def _watch(call: Call) -> None:
    from services.update_server.ctl.watch import watch

    watch(call)


def _init_database(call: Call) -> None:
    with call.client.open("GET", f"{call.client.url}/healthz", {}):
        call.report({"status": "ok"}, "ok")


def _unsupported(name: str, reason: str, hint: str) -> Command:
    def refuse(call: Call) -> None:
        raise UsageError(f"{name} is not supported, because {reason}", hint)

    return Command(name, "", f"Not supported: {hint}.", refuse, standalone=True)


_WATCH_FLAGS = (
    APP,
    GROUP,
    Flag("version", "The version to start with", default="0.0.0"),
    Flag("interval", "Time between two checks", duration, 1),
    Flag("client-id", "The machine ID to report (default: a random UUID)"),
    Flag("machine-token", "The group's machine credential"),
)
_ALL = (
    *catalog.COMMANDS,
    *packages.COMMANDS,
    _unsupported(
        "package upload",
        "the server stores no payloads",
        "serve the file from a web server, and pass its URL to `package create`",
    ),
    *groups.COMMANDS,
    *rollouts.COMMANDS,
    *instances.COMMANDS,
    *vulnerabilities.COMMANDS,
    *admin.COMMANDS,
    Command("watch", "PROGRAM...", "Run a program for each new version.", _watch, _WATCH_FLAGS),
    Command("database", "", "Check the server's database."),
    Command(
        "database init", "", "Check the database, which the server sets up itself.", _init_database
    ),
    _unsupported(
        "database backup",
        "a backup holds secrets that the API never gives out",
        "run `update-server backup FILE` beside the server, or use pg_dump",
    ),
    _unsupported(
        "upstream",
        "releases come from a signed repository",
        "start update-server with --repository",
    ),
)
COMMANDS = {command.name: command for command in _ALL}


def _run(argv: list[str]) -> int:
    if argv[:1] == ["help"]:
        argv = [*argv[1:], "--help"]
    command, values, arguments = flags.parse(argv, COMMANDS, os.environ)
    if command is flags.ROOT and values["version"]:
        print(f"{PROGRAM} version {flags.VERSION}")
    elif values["help"] and not command.standalone:
        print(flags.usage(command, COMMANDS))
    elif not command.handler:
        print(flags.usage(command, COMMANDS), file=sys.stderr)
        return UsageError.status
    else:
        command.load_handler()(Call(values, arguments))
    sys.stdout.flush()
    return 0


@report_errors()
def main(argv: Sequence[str] | None = None) -> int:
    """Run one command. Return 0, 1 if it failed, 2 for invalid usage, or 3 if it is unknown."""
    try:
        return _run(list(sys.argv[1:] if argv is None else argv))
    except StrakeError as error:
        print(f"error: {text(error.message)}", file=sys.stderr)
        if error.hint:
            print(f"hint: {text(error.hint)}", file=sys.stderr)
        return error.status if isinstance(error, UsageError) else 1


if __name__ == "__main__":
    sys.exit(main())
