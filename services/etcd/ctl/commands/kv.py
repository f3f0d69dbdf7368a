"""The `get`, `put` and `del` commands. `txn` reuses their argument parsing."""

from __future__ import annotations

from services.etcd.client import methods
from services.etcd.client.ops import Delete, Get, Put, SortOrder, SortTarget
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands.arguments import arg_bytes, from_stdin, is_serializable
from services.etcd.ctl.errors import bad_args, bad_feature
from services.etcd.ctl.invocation import Invocation
from services.etcd.ctl.output import RenderContext
from services.lib.text.gotext import GoError, parse_int

_TOO_MANY = "too many arguments, only accept one argument when `--prefix` or `--from-key` is set"
_EXCLUSIVE = "`--{}` and `--{}` cannot be set at the same time, choose one"
_PUT_USAGE = "put command needs 1 argument and input from stdin or 2 arguments"


async def get(ctx: CommandContext) -> None:
    """Read keys."""
    op = get_op(ctx.invocation)
    async with ctx.client() as client:
        response = await client.call(methods.RANGE, op.message())
    if op.count_only and ctx.invocation.get_string("write-out") != "fields":
        raise bad_args("--count-only is only for `--write-out=fields`")
    values_only = ctx.invocation.get_bool("print-value-only")
    if values_only and not ctx.is_simple:
        raise bad_args("print-value-only is only for `--write-out=simple`")
    ctx.show(response, RenderContext(values_only=values_only))


async def put(ctx: CommandContext) -> None:
    """Set the value of a key."""
    op = put_op(ctx.invocation)
    await ctx.call_and_show(methods.PUT, op.message())


async def delete(ctx: CommandContext) -> None:
    """Delete keys."""
    op = delete_op(ctx.invocation)
    if op.range_end and not ctx.invocation.get_bool("range"):
        # This is upstream's text. The command does not pause.
        ctx.warn(
            "In etcd v3.6, the operation will be suspended for a few seconds to provide the "
            "user time to verify range."
        )
    await ctx.call_and_show(methods.DELETE_RANGE, op.message())


def get_op(invocation: Invocation) -> Get:
    """Build the operation for a `get` command line. Raises CtlError for invalid arguments."""
    if not invocation.args:
        raise bad_args(
            "get command needs one argument as key and an optional argument as range_end"
        )
    for one, other in (("prefix", "from-key"), ("keys-only", "count-only")):
        if invocation.get_bool(one) and invocation.get_bool(other):
            raise bad_args(_EXCLUSIVE.format(one, other))
    serializable = is_serializable(invocation)
    for kind in ("create", "mod"):
        least, most = (invocation.get_int(f"{end}-{kind}-rev") for end in ("min", "max"))
        if 0 < most < least:
            raise bad_feature(f"--min-{kind}-rev={least} is above --max-{kind}-rev={most}")
    return Get(
        arg_bytes(invocation.args[0]),
        _range_end(invocation),
        prefix=invocation.get_bool("prefix"),
        from_key=invocation.get_bool("from-key"),
        limit=invocation.get_int("limit"),
        revision=max(invocation.get_int("rev"), 0),
        order=_order(invocation.get_string("order")),
        target=_target(invocation.get_string("sort-by")),
        serializable=serializable,
        keys_only=invocation.get_bool("keys-only"),
        count_only=invocation.get_bool("count-only"),
        min_mod_revision=max(invocation.get_int("min-mod-rev"), 0),
        max_mod_revision=max(invocation.get_int("max-mod-rev"), 0),
        min_create_revision=max(invocation.get_int("min-create-rev"), 0),
        max_create_revision=max(invocation.get_int("max-create-rev"), 0),
    )


def _order(text: str) -> SortOrder:
    name = text.upper()
    if name not in ("", "ASCEND", "DESCEND"):
        raise bad_feature(f"bad sort order {text}")
    return SortOrder[name] if name else SortOrder.NONE


def _target(text: str) -> SortTarget:
    name = text.upper()
    if name and name not in SortTarget.__members__:
        raise bad_feature(f"bad sort target {text}")
    return SortTarget[name] if name else SortTarget.KEY


def put_op(invocation: Invocation) -> Put:
    """Build the operation for a `put` command line. Raises CtlError for invalid arguments."""
    ignore_value = invocation.get_bool("ignore-value")
    if not invocation.args:
        raise bad_args(_PUT_USAGE)
    if ignore_value and len(invocation.args) > 1:
        raise bad_args("put command needs only 1 argument when 'ignore-value' is set")
    value = b""
    if not ignore_value:
        value = arg_bytes(invocation.args[1]) if len(invocation.args) > 1 else from_stdin()
        if not value and len(invocation.args) == 1:
            raise bad_args(_PUT_USAGE)
    try:
        lease = parse_int(invocation.get_string("lease"), 16)
    except GoError as error:
        raise bad_args(f"bad lease ID ({error}), expecting ID in Hex") from error
    return Put(
        arg_bytes(invocation.args[0]),
        value,
        lease=lease,
        prev_kv=invocation.get_bool("prev-kv"),
        ignore_value=ignore_value,
        ignore_lease=invocation.get_bool("ignore-lease"),
    )


def delete_op(invocation: Invocation) -> Delete:
    """Build the operation for a `del` command line. Raises CtlError for invalid arguments."""
    if len(invocation.args) not in (1, 2):
        raise bad_args(
            "del command needs one argument as key and an optional argument as range_end"
        )
    if invocation.get_bool("prefix") and invocation.get_bool("from-key"):
        raise bad_args(_EXCLUSIVE.format("prefix", "from-key"))
    return Delete(
        arg_bytes(invocation.args[0]),
        _range_end(invocation),
        prefix=invocation.get_bool("prefix"),
        from_key=invocation.get_bool("from-key"),
        prev_kv=invocation.get_bool("prev-kv"),
    )


def _range_end(invocation: Invocation) -> bytes:
    if len(invocation.args) < 2:
        return b""
    if invocation.get_bool("prefix") or invocation.get_bool("from-key"):
        raise bad_args(_TOO_MANY)
    return arg_bytes(invocation.args[1])
