"""The `role` commands: add, delete, get, list, grant-permission and revoke-permission."""

from __future__ import annotations

from collections.abc import Sequence

from services.etcd.api import auth_pb2
from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from services.etcd.client.ops import ALL_FROM, prefix_end
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands.arguments import arg_bytes
from services.etcd.ctl.errors import bad_args
from services.etcd.ctl.output import RenderContext

_KINDS = {
    "read": auth_pb2.Permission.READ,
    "write": auth_pb2.Permission.WRITE,
    "readwrite": auth_pb2.Permission.READWRITE,
}


async def add(ctx: CommandContext) -> None:
    """Create a role."""
    (name,) = ctx.arguments(1, "role add command requires role name as its argument")
    await ctx.call_and_show(
        methods.ROLE_ADD, pb.AuthRoleAddRequest(name=name), RenderContext(name=name)
    )


async def delete(ctx: CommandContext) -> None:
    """Delete a role."""
    (name,) = ctx.arguments(1, "role delete command requires role name as its argument")
    await ctx.call_and_show(
        methods.ROLE_DELETE, pb.AuthRoleDeleteRequest(role=name), RenderContext(name=name)
    )


async def get(ctx: CommandContext) -> None:
    """Show the permissions of a role."""
    (name,) = ctx.arguments(1, "role get command requires role name as its argument")
    await ctx.call_and_show(
        methods.ROLE_GET, pb.AuthRoleGetRequest(role=name), RenderContext(name=name)
    )


async def roles(ctx: CommandContext) -> None:
    """List all roles."""
    ctx.arguments(0, "role list command requires no arguments")
    await ctx.call_and_show(methods.ROLE_LIST, pb.AuthRoleListRequest())


async def grant_permission(ctx: CommandContext) -> None:
    """Grant a role access to a key or key range."""
    args = ctx.invocation.args
    if len(args) < 3:
        raise bad_args(
            "role grant command requires role name, permission type, and key [endkey] as its "
            "argument"
        )
    kind = _KINDS.get(args[1].lower())
    if kind is None:
        raise bad_args(f"invalid permission type: {args[1]}", f"choose one of {', '.join(_KINDS)}")
    key, end = _range(ctx, args[2:])
    permission = auth_pb2.Permission(permType=kind, key=key, range_end=end)
    request = pb.AuthRoleGrantPermissionRequest(name=args[0], perm=permission)
    await ctx.call_and_show(methods.ROLE_GRANT_PERMISSION, request, RenderContext(name=args[0]))


async def revoke_permission(ctx: CommandContext) -> None:
    """Revoke a role's access to a key or key range."""
    args = ctx.invocation.args
    if len(args) < 2:
        raise bad_args(
            "role revoke-permission command requires role name and key [endkey] as its argument"
        )
    key, end = _range(ctx, args[1:])
    request = pb.AuthRoleRevokePermissionRequest(role=args[0], key=key, range_end=end)
    await ctx.call_and_show(
        methods.ROLE_REVOKE_PERMISSION,
        request,
        RenderContext(name=args[0], key=args[1], range_end=end),
    )


def _range(ctx: CommandContext, args: Sequence[str]) -> tuple[bytes, bytes]:
    """Return the key and range end of a permission.

    An empty key with `--prefix` or `--from-key` selects all keys. An empty range end means only
    the key itself, and the range end `ALL_FROM` means all keys from that one on.
    """
    prefix = ctx.invocation.get_bool("prefix")
    from_key = ctx.invocation.get_bool("from-key")
    key = arg_bytes(args[0])
    # A key with a range end gets the more specific error at the end of this function.
    if prefix and from_key and (not key or len(args) == 1):
        raise bad_args("--from-key and --prefix flags are mutually exclusive")
    if not key:
        end = ALL_FROM if prefix or from_key else b""
        return ALL_FROM, end  # As a key, ALL_FROM is the smallest one.
    if len(args) == 1:
        if prefix:
            return key, prefix_end(key)
        end = ALL_FROM if from_key else b""
        return key, end
    if prefix:
        raise bad_args("unexpected endkey argument with --prefix flag")
    if from_key:
        raise bad_args("unexpected endkey argument with --from-key flag")
    return key, arg_bytes(args[1])
