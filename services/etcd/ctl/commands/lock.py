"""The `lock` and `elect` commands, which hold a lock or leadership until they exit."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Coroutine, Sequence
from typing import Any

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from services.etcd.client.client import Client
from services.etcd.client.lock import Lock
from services.etcd.client.session import Session
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands import wire
from services.etcd.ctl.commands.arguments import arg_bytes
from services.etcd.ctl.errors import CtlError, ExitCode, bad_args
from services.etcd.ctl.programs import describe_exit, run_program
from services.lib.runtime import tasks
from services.lib.runtime.tasks import stop_signal

ELECTION_TTL_S = 60


async def lock(ctx: CommandContext) -> None:
    """Hold a lock until SIGINT or SIGTERM or, if a program is given, until the program exits."""
    args = ctx.invocation.args
    if not args:
        raise bad_args("lock takes a lock name argument and an optional command to execute")
    async with (
        stop_signal() as stopped,
        ctx.client_without_timeout() as client,
        client.session(ctx.invocation.get_int("ttl")) as session,
    ):
        held = client.lock(session, arg_bytes(args[0]))
        if not await _run_unless_stopped(stopped, held.acquire()):
            raise CtlError("context canceled")
        try:
            if len(args) > 1:
                await _run_program(args[1:], held)
                return
            await _show(ctx, client, held.key, "lock lost on init")
            await _wait_for_stop(stopped, session, "session expired")
        finally:
            if not session.lost:
                await held.release()


async def elect(ctx: CommandContext) -> None:
    """Campaign and stay leader until SIGINT or SIGTERM. With `--listen`, print each leader."""
    args = ctx.invocation.args
    listen = ctx.invocation.get_bool("listen")
    if len(args) not in (1, 2):
        raise bad_args("elect takes one election name argument and an optional proposal argument")
    if len(args) == 1 and not listen:
        raise bad_args("no proposal argument but -l not set")
    if len(args) == 2 and listen:
        raise bad_args("proposal given but -l is set")
    async with stop_signal() as stopped, ctx.client_without_timeout() as client:
        if listen:
            await _run_unless_stopped(stopped, _observe(ctx, client, arg_bytes(args[0])))
            return
        async with client.session(ELECTION_TTL_S) as session:
            election = client.election(arg_bytes(args[0]), session)
            if not await _run_unless_stopped(stopped, election.campaign(arg_bytes(args[1]))):
                raise CtlError("context canceled")
            await _show(ctx, client, election.key, "elect: session expired")
            await _wait_for_stop(stopped, session, "elect: session expired")
            await election.resign()


async def _observe(ctx: CommandContext, client: Client, name: bytes) -> None:
    async for leader in client.election(name).observe():
        # Upstream's client library reports only the header and the key, so omit the other fields.
        kvs = map(wire.key_value, leader.kvs)
        ctx.show(pb.RangeResponse(header=wire.header(leader.header), kvs=kvs))


async def _show(ctx: CommandContext, client: Client, key: bytes, message: str) -> None:
    """Print the lock or leader key. Raises CtlError with `message` if it no longer exists."""
    response = await client.call(methods.RANGE, pb.RangeRequest(key=key))
    if not response.kvs:
        raise CtlError(message)
    ctx.show(response)


async def _wait_for_stop(stopped: asyncio.Event, session: Session, message: str) -> None:
    """Wait for a stop signal. Raises CtlError if the session is lost first."""
    session_lost = asyncio.ensure_future(session.wait_lost())
    if await _run_unless_stopped(stopped, session_lost):
        raise CtlError(message, hint=session_lost.result().hint)


async def _run_unless_stopped(
    stopped: asyncio.Event, work: Coroutine[Any, Any, Any] | asyncio.Future[Any]
) -> bool:
    """Run `work`, and cancel it if `stopped` is set first. Return whether it completed."""
    work_task = asyncio.ensure_future(work)
    stop_task = asyncio.ensure_future(stopped.wait())
    try:
        await asyncio.wait({work_task, stop_task}, return_when=asyncio.FIRST_COMPLETED)
        if work_task.done():
            work_task.result()
            return True
        return False
    finally:
        await tasks.cancel(work_task, stop_task)


async def _run_program(argv: Sequence[str], held: Lock) -> None:
    """Run the user's program while the lock is held; raises CtlError when it fails."""
    env = {"ETCD_LOCK_KEY": os.fsdecode(held.key), "ETCD_LOCK_REV": str(held.header.revision)}
    status = await run_program(argv, env)
    if status:
        raise CtlError(describe_exit(status), status if status > 0 else ExitCode.ERROR)
