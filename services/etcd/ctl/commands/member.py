"""The `member` commands: add, remove, update, promote and list."""

from __future__ import annotations

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands.arguments import is_serializable, member_id, peer_urls
from services.etcd.ctl.errors import bad_args
from services.etcd.ctl.output import RenderContext
from services.lib.text.gotext import quote

_NO_ID = "member ID is not provided"
_NO_URLS = "member peer urls not provided"


async def add(ctx: CommandContext) -> None:
    """Add a member, and print the environment variables to start it with."""
    args = ctx.invocation.args
    urls_text = ctx.invocation.get_string("peer-urls")
    if not args:
        raise bad_args("member name not provided")
    if len(args) > 1:
        urls = [arg for arg in args if arg.lower().startswith("http")]
        suggestion = "".join(f", did you mean --peer-urls={url}" for url in urls)
        raise bad_args(f"too many arguments{suggestion}")
    if not urls_text:
        raise bad_args(_NO_URLS)
    request = pb.MemberAddRequest(
        peerURLs=peer_urls(urls_text), isLearner=ctx.invocation.get_bool("learner")
    )
    async with ctx.client() as client:
        response = await client.call(methods.MEMBER_ADD, request)
    ctx.show(response)
    if ctx.is_simple:
        _show_settings(ctx, response, args[0], urls_text)


def _show_settings(
    ctx: CommandContext, response: pb.MemberAddResponse, name: str, urls: str
) -> None:
    initial = ",".join(
        f"{name if member.ID == response.member.ID else member.name}={url}"
        for member in response.members
        for url in member.peerURLs
    )
    ctx.println("")
    ctx.println(f"ETCD_NAME={quote(name.encode(errors='surrogateescape'))}")
    ctx.println(f"ETCD_INITIAL_CLUSTER={quote(initial.encode(errors='surrogateescape'))}")
    ctx.println(f"ETCD_INITIAL_ADVERTISE_PEER_URLS={quote(urls.encode(errors='surrogateescape'))}")
    ctx.println('ETCD_INITIAL_CLUSTER_STATE="existing"')


async def remove(ctx: CommandContext) -> None:
    """Remove a member from the cluster."""
    member = member_id(*ctx.arguments(1, _NO_ID))
    await ctx.call_and_show(
        methods.MEMBER_REMOVE, pb.MemberRemoveRequest(ID=member), RenderContext(id=member)
    )


async def update(ctx: CommandContext) -> None:
    """Change a member's peer URLs."""
    member = member_id(*ctx.arguments(1, _NO_ID))
    text = ctx.invocation.get_string("peer-urls")
    if not text:
        raise bad_args(_NO_URLS)
    request = pb.MemberUpdateRequest(ID=member, peerURLs=peer_urls(text))
    await ctx.call_and_show(methods.MEMBER_UPDATE, request, RenderContext(id=member))


async def promote(ctx: CommandContext) -> None:
    """Promote a learner to a voting member."""
    member = member_id(*ctx.arguments(1, _NO_ID))
    await ctx.call_and_show(
        methods.MEMBER_PROMOTE, pb.MemberPromoteRequest(ID=member), RenderContext(id=member)
    )


async def members(ctx: CommandContext) -> None:
    """List all members."""
    request = pb.MemberListRequest(linearizable=not is_serializable(ctx.invocation))
    await ctx.call_and_show(methods.MEMBER_LIST, request)
