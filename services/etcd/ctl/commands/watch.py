"""The `watch` command, which prints events and optionally runs a program for each event."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Coroutine, Mapping, Sequence
from dataclasses import dataclass
from threading import Thread
from typing import Any

from services.etcd.client.client import Client
from services.etcd.client.results import WatchBatch
from services.etcd.client.watch import Watch
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands import lines, wire
from services.etcd.ctl.commands.arguments import arg_bytes
from services.etcd.ctl.error_text import cancel_reason
from services.etcd.ctl.errors import (
    AlreadyReportedError,
    CtlError,
    ExitCode,
    UsageError,
    bad_args,
    bad_input,
)
from services.etcd.ctl.invocation import Invocation
from services.etcd.ctl.programs import describe_exit, run_program
from services.lib.runtime import tasks
from services.lib.text.gotext import quote

ENV_KEY = "ETCDCTL_WATCH_KEY"
ENV_RANGE_END = "ETCDCTL_WATCH_RANGE_END"
BAD_COUNT = "bad number of arguments"


@dataclass(frozen=True, slots=True)
class WatchArgs:
    """The parameters of a watch, and the program to run for each event."""

    key: bytes
    range_end: bytes
    prefix: bool
    start_revision: int
    prev_kv: bool
    progress_notify: bool
    program: tuple[str, ...]

    @property
    def conflict(self) -> str:
        """The error message if the parameters conflict, otherwise an empty string."""
        both = self.range_end and self.prefix
        return "`range_end` and `--prefix` are mutually exclusive" if both else ""

    def start(self, client: Client) -> Watch:
        """Start the watch."""
        return client.watch(
            self.key,
            range_end=self.range_end,
            prefix=self.prefix,
            start_revision=self.start_revision,
            prev_kv=self.prev_kv,
            progress_notify=self.progress_notify,
        )


def parse_watch_args(invocation: Invocation, env: Mapping[str, str]) -> WatchArgs:
    """Build the parameters for a `watch` command line. Raises CtlError for invalid arguments."""
    key = env.get(ENV_KEY, "")
    range_end = env.get(ENV_RANGE_END, "")
    program_start = len(invocation.args) if invocation.dash is None else invocation.dash
    keys = invocation.args[:program_start]
    program = invocation.args[program_start:]
    if invocation.dash is not None and not program:
        raise bad_args(f"{BAD_COUNT} (found separator --, but no commands)")
    if key and keys:
        raise bad_args(f"{BAD_COUNT} (found conflicting environment key)")
    if key:
        keys = (key, range_end) if range_end else (key,)
    if not keys:
        raise bad_args(BAD_COUNT)
    return WatchArgs(
        key=arg_bytes(keys[0]),
        range_end=arg_bytes(keys[1]) if len(keys) == 2 else b"",
        prefix=invocation.get_bool("prefix"),
        start_revision=invocation.get_int("rev"),
        prev_kv=invocation.get_bool("prev-kv"),
        progress_notify=invocation.get_bool("progress-notify"),
        program=program,
    )


async def watch(ctx: CommandContext) -> None:
    """Watch until interrupted, or until the server cancels the watch."""
    env = ctx.invocation.env
    if not env.get(ENV_KEY) and env.get(ENV_RANGE_END):
        shown = quote(os.fsencode(env[ENV_RANGE_END]))
        raise bad_args(f"{ENV_KEY} is empty but got {ENV_RANGE_END}={shown}")
    if ctx.invocation.get_bool("interactive"):
        await _interactive(ctx)
        return
    args = parse_watch_args(ctx.invocation, env)
    if args.conflict:
        raise bad_args(args.conflict)
    async with ctx.client_without_timeout() as client:
        await _print(ctx, args.start(client), args.program)
    raise CtlError("watch is canceled by the server", ExitCode.INTERRUPTED)


async def _interactive(ctx: CommandContext) -> None:
    """Execute commands from stdin until EOF, or until a program fails."""
    inbox: asyncio.Queue[str | CtlError] = asyncio.Queue()
    loop = asyncio.get_running_loop()
    # Use a daemon thread, because a blocking read from the terminal cannot be interrupted.
    Thread(target=_read_lines, args=(loop, inbox), daemon=True).start()
    printers: list[asyncio.Task[None]] = []
    async with ctx.client_without_timeout() as client:
        try:
            while True:
                line = await inbox.get()
                if isinstance(line, CtlError):  # The input has ended, or a program has failed.
                    raise line
                args = _command(ctx, client, line)
                if args is not None:
                    printing = _print(ctx, args.start(client), args.program)
                    printers.append(asyncio.create_task(_reporting_errors(inbox, printing)))
        finally:
            await tasks.cancel(*printers)


def _read_lines(loop: asyncio.AbstractEventLoop, inbox: asyncio.Queue[str | CtlError]) -> None:
    line: str | CtlError = ""
    while not isinstance(line, CtlError):
        try:
            line = lines.read_line()
        except CtlError as error:
            line = bad_input(f"error reading watch request line: {error.message}")
        if loop.is_closed():
            return
        loop.call_soon_threadsafe(inbox.put_nowait, line)


async def _reporting_errors(
    inbox: asyncio.Queue[str | CtlError], work: Coroutine[Any, Any, None]
) -> None:
    try:
        await work
    except CtlError as error:
        inbox.put_nowait(error)


def _command(ctx: CommandContext, client: Client, line: str) -> WatchArgs | None:
    """Handle one interactive command.

    For `watch`, return the parameters for the caller to start.
    """
    tokens = lines.split_words(line)
    if not tokens:
        ctx.warn(f"Invalid command: {line} (watch and progress supported)")
        return None
    if tokens[0] == "progress":
        client.watches.request_progress()
        return None
    if tokens[0] != "watch":
        ctx.warn(f"Invalid command {line} (only support watch)")
        return None
    if len(tokens) < 2 and not ctx.invocation.env.get(ENV_KEY):
        ctx.warn(f"Invalid command {line} (command type or key is not provided)")
        return None
    try:
        invocation = lines.parse_command(tokens)
    except UsageError as error:
        raise bad_args(error.message) from error
    assert invocation is not None, "watch is a command"
    args = parse_watch_args(invocation, ctx.invocation.env)
    if args.conflict:
        ctx.warn(f"Invalid command {line} ({args.conflict})")
        return None
    return args


async def _print(ctx: CommandContext, watch: Watch, program: Sequence[str]) -> None:
    async with watch:
        while (batch := await watch.next()) is not None:
            if batch.error is not None:
                ctx.warn(f"watch was canceled ({cancel_reason(batch.error)})")
            elif not batch.events:
                ctx.println(f"progress notify: {batch.header.revision}")
            ctx.show(wire.watch(batch))
            if program:
                await _run_for_each(ctx, batch, program)


async def _run_for_each(ctx: CommandContext, batch: WatchBatch, program: Sequence[str]) -> None:
    """Run a program for each event, one after the other, until one fails."""
    for event in batch.events:
        env = {
            "ETCD_WATCH_REVISION": str(batch.header.revision),
            "ETCD_WATCH_EVENT_TYPE": quote(event.type.value.encode()),
            "ETCD_WATCH_KEY": quote(event.kv.key),
            "ETCD_WATCH_VALUE": quote(event.kv.value),
        }
        try:
            status = await run_program(program, env)
            failure = describe_exit(status) if status else ""
        except CtlError as error:
            failure = error.message
        if failure:
            shown = " ".join(quote(os.fsencode(word)) for word in program)
            ctx.warn(f"command [{shown}] error ({failure})")
            raise AlreadyReportedError
