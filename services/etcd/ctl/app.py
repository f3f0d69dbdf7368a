"""Top level of etcdctl for v3: parse the command line, run the command, and report errors."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Coroutine, Mapping, Sequence
from typing import Any

from services.etcd.ctl import help as help_text
from services.etcd.ctl.command_table import GLOBAL
from services.etcd.ctl.errors import AlreadyReportedError, CtlError, ExitCode, UsageError
from services.etcd.ctl.invocation import HelpRequest, Invocation, parse_invocation, resolve
from services.etcd.ctl.v2_hint import v2_hint
from services.lib.cli.durations import format_duration


def main(argv: Sequence[str], env: Mapping[str, str] = os.environ) -> int:
    """Run a v3 command and return the exit status."""
    try:
        return _main(argv, env)
    except UsageError as error:
        error.hint = v2_hint(argv, env) or error.hint
        print(error.render(), file=sys.stderr)
        if error.topic is not None:
            print(help_text.render(resolve(error.topic)[0]), end="")
        return error.code
    except AlreadyReportedError as error:
        return error.code
    except CtlError as error:
        print(error.render(), file=sys.stderr)
        return error.code


def _main(argv: Sequence[str], env: Mapping[str, str]) -> int:
    invocation = parse_invocation(argv, env)
    if isinstance(invocation, HelpRequest):
        print(help_text.render(invocation.node), end="")
        return ExitCode.OK
    for warning in invocation.warnings:
        print(f"warning: {warning}", file=sys.stderr)
    if invocation.get_bool("debug"):
        _show_settings(invocation)
    return _run(invocation)


def _run(invocation: Invocation) -> int:
    handler = invocation.command.load_handler()
    if invocation.command.standalone:
        handler(invocation)
        return ExitCode.OK
    # Importing gRPC and the protobuf modules takes 0.3 s, so only commands that need them do so.
    from services.etcd.client.errors import EtcdError
    from services.etcd.ctl.command_context import CommandContext
    from services.etcd.ctl.error_text import to_ctl_error

    try:
        return _run_async(handler(CommandContext(invocation)))
    except EtcdError as error:
        raise to_ctl_error(error) from error


def _run_async(work: Coroutine[Any, Any, int | None]) -> int:
    """Run a handler's coroutine and return its exit status. A result of None means success."""
    from services.lib.runtime import tasks

    if signal.getsignal(signal.SIGINT) is signal.SIG_DFL:
        # asyncio cancels the main task on SIGINT only if Python's default handler is installed.
        signal.signal(signal.SIGINT, signal.default_int_handler)
    return tasks.run(work) or ExitCode.OK


def _show_settings(invocation: Invocation) -> None:
    os.environ["GRPC_VERBOSITY"] = invocation.env.get("GRPC_VERBOSITY", "debug")
    for flag in sorted(GLOBAL, key=lambda each: each.name):
        name = f"ETCDCTL_{flag.field.upper()}"
        print(f"{name}={_format_go_value(invocation.values[flag.name])}", file=sys.stderr)


def _format_go_value(value: object) -> str:
    if isinstance(value, tuple):
        return f"[{','.join(value)}]"
    if isinstance(value, float):
        return format_duration(value)
    return str(value).lower() if isinstance(value, bool) else str(value)
