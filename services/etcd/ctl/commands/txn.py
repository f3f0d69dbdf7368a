"""The `txn` command. Its input has three sections: comparisons, success and failure requests."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import TypeVar

from services.etcd.client import methods
from services.etcd.client.ops import Compare, Delete, Get, Put, Relation, Txn
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands import kv, lines
from services.etcd.ctl.errors import UsageError, bad_input
from services.etcd.ctl.invocation import Invocation
from services.lib.text.gotext import GoError, parse_int, quote, unquote

T = TypeVar("T")

_TARGETS = {
    "ver": Compare.version,
    "version": Compare.version,
    "c": Compare.create_revision,
    "create": Compare.create_revision,
    "m": Compare.mod_revision,
    "mod": Compare.mod_revision,
    "val": Compare.value,
    "value": Compare.value,
    "lease": Compare.lease,
}
_RELATIONS = {
    "=": Relation.EQUAL,
    "!=": Relation.NOT_EQUAL,
    ">": Relation.GREATER,
    "<": Relation.LESS,
}

_REQUESTS: Mapping[str, Callable[[Invocation], Get | Put | Delete]] = {
    "get": kv.get_op,
    "put": kv.put_op,
    "del": kv.delete_op,
}


async def txn(ctx: CommandContext) -> None:
    """Read the three sections of a transaction from stdin, and commit it."""
    ctx.arguments(0, "txn command does not accept argument")
    config = ctx.config()
    conditions = _read_section(ctx, "compares:", compare)
    success = _read_section(ctx, "success requests (get, put, del):", request)
    failure = _read_section(ctx, "failure requests (get, put, del):", request)
    transaction = Txn(conditions, success, failure)
    async with ctx.client(config) as client:
        ctx.show(await client.call(methods.TXN, transaction.message()))


def _read_section(ctx: CommandContext, prompt: str, parse: Callable[[str], T]) -> tuple[T, ...]:
    """Read and parse lines up to an empty line. Each line is parsed before the next is read."""
    if ctx.invocation.get_bool("interactive"):
        ctx.println(prompt)
    parsed = []
    while line := lines.read_line().strip():
        parsed.append(parse(line))
    return tuple(parsed)


def request(line: str) -> Get | Put | Delete:
    """Parse a request such as `put key "a value"`. Raises CtlError if it is invalid."""
    tokens = lines.split_words(line)
    if len(tokens) < 2:
        raise bad_input(f"invalid txn compare request: {line}")
    try:
        invocation = lines.parse_command(tokens)
    except UsageError as error:
        raise bad_input(f"invalid txn request: {line}", error.message) from error
    build = _REQUESTS.get(invocation.command.name) if invocation is not None else None
    if invocation is None or build is None:
        raise bad_input(f"invalid txn request: {line}", "use get, put or del")
    return build(invocation)


def compare(line: str) -> Compare:
    """Parse a comparison such as `ver("key") = "1"`. Raises CtlError if it is invalid."""
    target, bracket, rest = line.partition("(")
    if not bracket:
        raise bad_input(f"malformed comparison: {line}")
    key, operator, value = _split_comparison(line, target, rest)
    if target not in _TARGETS:
        raise bad_input(f"malformed comparison: {line} (unknown target {target})")
    if operator not in _RELATIONS:
        raise bad_input(f"malformed comparison: {line} (unknown operator {operator})")
    condition = _TARGETS[target](key)
    if condition.field == "value":
        return condition.relates(_RELATIONS[operator], value)
    try:
        base = 16 if condition.field == "lease" else 10
        number = parse_int(value.decode(errors="surrogateescape"), base)
    except GoError as error:
        raise bad_input(f"invalid txn compare request: {line}", str(error)) from error
    return condition.relates(_RELATIONS[operator], number)


def _split_comparison(line: str, target: str, rest: str) -> tuple[bytes, str, bytes]:
    """Parse `"key") = "value"` into key, operator and value."""
    # The error message shows the parts that could be parsed.
    key = b""
    operator = ""
    value = b""
    try:
        key, after_key = unquote(rest.lstrip().encode(errors="surrogateescape"))
        match = re.match(rb"\)\s*(\S+)\s*", after_key)
        if match is not None:
            operator = match[1].decode(errors="surrogateescape")
            value, _ = unquote(after_key[match.end() :])
            return key, operator, value
    except GoError:
        pass
    raise bad_input(
        f"malformed comparison: {line}; got {target}({quote(key)}) {operator} {quote(value)}"
    )
