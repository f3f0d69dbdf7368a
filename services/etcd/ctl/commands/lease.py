"""The `lease` commands: grant, revoke, timetolive, list and keep-alive."""

from __future__ import annotations

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from services.etcd.client.errors import EtcdError, LeaseLostError
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands import wire
from services.etcd.ctl.commands.arguments import lease_id
from services.etcd.ctl.error_text import to_ctl_error
from services.etcd.ctl.errors import ExitCode, bad_args
from services.etcd.ctl.output import RenderContext
from services.lib.text.gotext import GoError, parse_int


async def grant(ctx: CommandContext) -> None:
    """Create a lease."""
    (text,) = ctx.arguments(1, "lease grant command needs TTL argument")
    try:
        ttl = parse_int(text)
    except GoError as error:
        raise bad_args(f"bad TTL ({error})") from error
    request = pb.LeaseGrantRequest(TTL=ttl)
    await ctx.call_and_show(methods.LEASE_GRANT, request, template="failed to grant lease ({})")


async def revoke(ctx: CommandContext) -> None:
    """Revoke a lease."""
    lease = lease_id(*ctx.arguments(1, "lease revoke command needs 1 argument"))
    request = pb.LeaseRevokeRequest(ID=lease)
    await ctx.call_and_show(
        methods.LEASE_REVOKE,
        request,
        RenderContext(id=lease),
        template="failed to revoke lease ({})",
    )


async def time_to_live(ctx: CommandContext) -> None:
    """Show the remaining TTL of a lease."""
    (text,) = ctx.arguments(1, "lease timetolive command needs lease ID as argument")
    config = ctx.config()
    keys = ctx.invocation.get_bool("keys")
    request = pb.LeaseTimeToLiveRequest(ID=lease_id(text), keys=keys)
    async with ctx.client(config) as client:
        try:
            response = await client.call(methods.LEASE_TIME_TO_LIVE, request)
        except EtcdError as error:
            raise to_ctl_error(error, ExitCode.BAD_CONNECTION) from error
    ctx.show(response, RenderContext(keys=keys))


async def leases(ctx: CommandContext) -> None:
    """List all leases."""
    await ctx.call_and_show(
        methods.LEASE_LEASES, pb.LeaseLeasesRequest(), code=ExitCode.BAD_CONNECTION
    )


async def keep_alive(ctx: CommandContext) -> None:
    """Renew a lease once, or repeatedly until it expires or is revoked."""
    lease = lease_id(*ctx.arguments(1, "lease keep-alive command needs lease ID as argument"))
    async with ctx.client() as client:
        try:
            if ctx.invocation.get_bool("once"):
                ctx.show(wire.keep_alive_response(await client.leases.keep_alive_once(lease)))
                return
            async for renewed in client.leases.keep_alive(lease):
                ctx.show(wire.keep_alive_response(renewed))
        except LeaseLostError as error:
            ctx.warn(error.render())
        except EtcdError as error:
            raise to_ctl_error(error, ExitCode.BAD_CONNECTION) from error
    if ctx.is_simple:
        ctx.println(f"lease {lease:016x} expired or revoked.")
