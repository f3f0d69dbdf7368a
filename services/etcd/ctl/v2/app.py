"""Top level of etcdctl for v2: parse the command line, run the command, and report errors."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from services.etcd.ctl.v2.command_table import ROOT
from services.etcd.ctl.v2.errors import CommandError, ExitCode
from services.etcd.ctl.v2.invocation import HelpRequest, Path, UsageError, parse_invocation
from services.etcd.ctl.v2.output import print_err, print_out
from services.lib.errors import StrakeError


def main(argv: Sequence[str], env: Mapping[str, str] = os.environ) -> int:
    """Run a v2 command and return the exit status."""
    try:
        return _run(argv, env)
    except StrakeError as error:
        if isinstance(error, UsageError):
            punctuation = "." if error.path[-1].subcommands else ":"
            print_out(f"Incorrect Usage{punctuation} {error.message}\n\n{_help(error.path)}")
        print_err(error.message)
        if error.hint:
            print_err(f"hint: {error.hint}")
        return error.code if isinstance(error, CommandError) else ExitCode.ERROR


def _run(argv: Sequence[str], env: Mapping[str, str]) -> int:
    invocation = parse_invocation(argv, env)
    if isinstance(invocation, HelpRequest):
        print_out(_help(invocation.path))
        return ExitCode.OK
    if invocation.command is ROOT:  # This is the result for --version.
        from services.etcd.ctl.v2.help import version

        print_out(version())
        return ExitCode.OK
    handler = invocation.command.load_handler()
    return handler(invocation) or ExitCode.OK


def _help(path: Path) -> str:
    from services.etcd.ctl.v2.help import render  # imports the v3 command table

    return render(path)
