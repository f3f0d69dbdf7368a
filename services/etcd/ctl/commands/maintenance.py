"""The `alarm`, `compaction`, `defrag`, `downgrade` and `move-leader` commands."""

from __future__ import annotations

from pathlib import Path

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from services.etcd.client.errors import EtcdError
from services.etcd.ctl import settings
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands.endpoints import selected_endpoints
from services.etcd.ctl.error_text import error_message
from services.etcd.ctl.errors import CtlError, ExitCode, bad_args
from services.etcd.ctl.output import RenderContext
from services.lib.errors import StrakeError
from services.lib.text.gotext import GoError, parse_int

_LIST_ALARMS = pb.AlarmRequest(action=pb.AlarmRequest.GET)


async def alarm_list(ctx: CommandContext) -> None:
    """List alarms."""
    ctx.arguments(0, "alarm list command accepts no arguments")
    await ctx.call_and_show(methods.ALARM_LIST, _LIST_ALARMS)


async def alarm_disarm(ctx: CommandContext) -> None:
    """Clear all alarms."""
    ctx.arguments(0, "alarm disarm command accepts no arguments")
    async with ctx.client() as client:
        active = await client.call(methods.ALARM_LIST, _LIST_ALARMS)
        cleared = pb.AlarmResponse()
        for alarm in active.alarms:
            request = pb.AlarmRequest(
                action=pb.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm
            )
            cleared.alarms.extend((await client.call(methods.ALARM, request)).alarms)
    ctx.show(cleared)


async def compaction(ctx: CommandContext) -> None:
    """Compact the key history up to a revision."""
    ctx.arguments(1, "compaction command needs 1 argument")
    try:
        revision = parse_int(ctx.invocation.args[0])
    except GoError as error:
        raise CtlError(str(error)) from error
    request = pb.CompactionRequest(revision=revision, physical=ctx.invocation.get_bool("physical"))
    async with ctx.client() as client:
        await client.call(methods.COMPACT, request)
    ctx.println(f"compacted revision {revision}")


async def defrag(ctx: CommandContext) -> int:
    """Defragment each endpoint, one after the other."""
    if directory := ctx.invocation.get_string("data-dir"):
        from services.etcd.offline.inspect import defragment

        ctx.warn("Use `etcdutl defrag` instead.\n")
        try:
            ctx.warn(defragment(Path(directory)))
        except StrakeError as error:
            raise CtlError(
                f"Failed to defragment etcd data[{directory}] ({error.message})",
                hint=error.advice,
                command=error.command,
            ) from error
        return ExitCode.OK
    code = ExitCode.OK
    async with ctx.client() as client:
        for endpoint in await selected_endpoints(ctx):
            try:
                await client.call(methods.DEFRAGMENT, pb.DefragmentRequest(), endpoint=endpoint)
            except EtcdError as error:
                code = ExitCode.ERROR
                ctx.warn(f"Failed to defragment etcd member[{endpoint}] ({error_message(error)})")
            else:
                ctx.println(f"Finished defragmenting etcd member[{endpoint}]")
    return code


async def move_leader(ctx: CommandContext) -> None:
    """Find the leader among the endpoints and request a leadership transfer."""
    ctx.arguments(1, "move-leader command needs 1 argument")
    try:
        target = parse_int(ctx.invocation.args[0], 16, signed=False)
    except GoError as error:
        raise bad_args(str(error)) from error
    endpoints = settings.endpoints_of(ctx.invocation)
    async with ctx.client() as client:
        for endpoint in endpoints:
            status = await client.call(methods.STATUS, pb.StatusRequest(), endpoint=endpoint)
            if status.leader != status.header.member_id:
                continue
            request = pb.MoveLeaderRequest(targetID=target)
            response = await client.call(methods.MOVE_LEADER, request, endpoint=endpoint)
            ctx.show(response, RenderContext(leader=status.leader, id=target))
            return
    raise bad_args(f"no leader endpoint given at [{' '.join(endpoints)}]")


async def downgrade(ctx: CommandContext) -> None:
    """Validate, enable or cancel a downgrade."""
    action = ctx.invocation.command.words[-1]
    if action == "cancel":
        ctx.arguments(0, "downgrade cancel accepts no arguments")
    else:
        ctx.arguments(1, f"downgrade {action} needs the target version as its only argument")
    number = pb.DowngradeRequest.DowngradeAction.Value(action.upper())
    request = pb.DowngradeRequest(action=number, version="".join(ctx.invocation.args))
    await ctx.call_and_show(methods.DOWNGRADE, request, RenderContext(name=action))
