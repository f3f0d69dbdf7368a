"""The `user` commands: add, delete, get, list, passwd, grant-role and revoke-role."""

from __future__ import annotations

from services.etcd.api import auth_pb2
from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands.arguments import word_from_stdin
from services.etcd.ctl.errors import bad_args
from services.etcd.ctl.output import RenderContext
from services.etcd.ctl.prompt import prompt_password


async def add(ctx: CommandContext) -> None:
    """Create a user."""
    ctx.arguments(1, "user add command requires user name as its argument")
    name = ctx.invocation.args[0]
    password = ctx.invocation.get_string("new-user-password")
    no_password = ctx.invocation.get_bool("no-password")
    if not no_password and not password:
        name, colon, password = name.partition(":")
        if not colon:
            password = _read_new_password(ctx, name)
        elif not name:
            raise bad_args("empty user name is not allowed")
    request = pb.AuthUserAddRequest(
        name=name,
        password="" if no_password else password,
        options=auth_pb2.UserAddOptions(no_password=no_password),
    )
    await ctx.call_and_show(methods.USER_ADD, request, RenderContext(name=name))


def _read_new_password(ctx: CommandContext, name: str) -> str:
    if not ctx.invocation.get_bool("interactive"):
        return word_from_stdin()
    password = prompt_password(f"Password of {name}: ")
    if not password:
        raise bad_args("empty password")
    if password != prompt_password(f"Type password of {name} again for confirmation: "):
        raise bad_args("given passwords are different")
    return password


async def delete(ctx: CommandContext) -> None:
    """Delete a user."""
    (name,) = ctx.arguments(1, "user delete command requires user name as its argument")
    request = pb.AuthUserDeleteRequest(name=name)
    await ctx.call_and_show(methods.USER_DELETE, request, RenderContext(name=name))


async def get(ctx: CommandContext) -> None:
    """Show the roles of a user and, with `--detail`, their permissions."""
    (name,) = ctx.arguments(1, "user get command requires user name as its argument")
    async with ctx.client() as client:
        response = await client.call(methods.USER_GET, pb.AuthUserGetRequest(name=name))
        if not ctx.invocation.get_bool("detail"):
            ctx.show(response, RenderContext(name=name))
            return
        ctx.println(f"User: {name}")
        for role in response.roles:
            ctx.println("")
            request = pb.AuthRoleGetRequest(role=role)
            ctx.show(await client.call(methods.ROLE_GET, request), RenderContext(name=role))


async def users(ctx: CommandContext) -> None:
    """List all users."""
    ctx.arguments(0, "user list command requires no arguments")
    await ctx.call_and_show(methods.USER_LIST, pb.AuthUserListRequest())


async def passwd(ctx: CommandContext) -> None:
    """Change a password."""
    (name,) = ctx.arguments(1, "user passwd command requires user name as its argument")
    password = _read_new_password(ctx, name)
    request = pb.AuthUserChangePasswordRequest(name=name, password=password)
    await ctx.call_and_show(methods.USER_CHANGE_PASSWORD, request)


async def grant_role(ctx: CommandContext) -> None:
    """Grant a role to a user."""
    name, role = ctx.arguments(
        2, "user grant command requires user name and role name as its argument"
    )
    request = pb.AuthUserGrantRoleRequest(user=name, role=role)
    await ctx.call_and_show(methods.USER_GRANT_ROLE, request, RenderContext(name=name, role=role))


async def revoke_role(ctx: CommandContext) -> None:
    """Revoke a role from a user."""
    name, role = ctx.arguments(
        2, "user revoke-role requires user name and role name as its argument"
    )
    request = pb.AuthUserRevokeRoleRequest(name=name, role=role)
    await ctx.call_and_show(methods.USER_REVOKE_ROLE, request, RenderContext(name=name, role=role))
