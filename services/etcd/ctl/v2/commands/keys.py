"""The commands that read and write keys and directories."""

from __future__ import annotations

from collections.abc import Iterator

from services.etcd.ctl.v2.commands.arguments import index_of, key_and_value, key_of, ttl_of
from services.etcd.ctl.v2.errors import CommandError, server_errors
from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_out, print_result
from services.etcd.ctl.v2.settings import connect
from services.etcd.v2.client.keys import Keys, Node, Result


def get(invocation: Invocation) -> None:
    """Print the value of a key."""
    keys = Keys(connect(invocation))
    with server_errors():
        result = keys.get(
            key_of(invocation),
            sort=invocation.get_bool("sort"),
            quorum=invocation.get_bool("quorum"),
        )
    if result.node.dir:
        raise CommandError(f"{result.node.key}: is a directory")
    _print(invocation, result)


def ls(invocation: Invocation) -> None:
    """List a directory, or print the name of a key."""
    keys = Keys(connect(invocation))
    with server_errors():
        result = keys.get(
            key_of(invocation) if invocation.args else "/",
            recursive=invocation.get_bool("recursive"),
            sort=invocation.get_bool("sort"),
            quorum=invocation.get_bool("quorum"),
        )
    if invocation.get_string("output") != "simple":
        _print(invocation, result)
    elif result.node.dir:
        print_out(*_listing(result.node, "/" if invocation.get_bool("p") else ""))
    else:
        print_out(result.node.key)


def _listing(directory: Node, suffix: str) -> Iterator[str]:
    for node in directory.nodes:
        yield node.key + suffix if node.dir else node.key
        yield from _listing(node, suffix)


def set_key(invocation: Invocation) -> None:
    """Set a key, optionally only if it has a given value or index."""
    keys = Keys(connect(invocation))
    with server_errors():
        result = keys.set(
            *key_and_value(invocation),
            ttl=ttl_of(invocation),
            prev_value=invocation.get_string("swap-with-value"),
            prev_index=index_of(invocation, "swap-with-index"),
        )
    _print(invocation, result)


def mk(invocation: Invocation) -> None:
    """Create a key, or an in-order key in a directory."""
    keys = Keys(connect(invocation))
    key, value = key_and_value(invocation)
    with server_errors():
        if invocation.get_bool("in-order"):
            result = keys.create_in_order(key, value, ttl=ttl_of(invocation))
        else:
            result = keys.set(key, value, ttl=ttl_of(invocation), prev_exist=False)
    _print(invocation, result)


def update(invocation: Invocation) -> None:
    """Set a key that exists."""
    keys = Keys(connect(invocation))
    with server_errors():
        result = keys.set(*key_and_value(invocation), ttl=ttl_of(invocation), prev_exist=True)
    _print(invocation, result)


def mkdir(invocation: Invocation) -> None:
    """Create a directory, unless its name is taken."""
    _write_directory(invocation, prev_exist=False)


def setdir(invocation: Invocation) -> None:
    """Create a directory, in place of a key if there is one."""
    _write_directory(invocation, prev_exist=None)


def updatedir(invocation: Invocation) -> None:
    """Set the TTL of a directory."""
    _write_directory(invocation, prev_exist=True)


def _write_directory(invocation: Invocation, prev_exist: bool | None) -> None:
    keys = Keys(connect(invocation))
    with server_errors():
        result = keys.set(key_of(invocation), None, ttl=ttl_of(invocation), prev_exist=prev_exist)
    _print(invocation, result, is_directory=True)


def rm(invocation: Invocation) -> None:
    """Delete a key or a directory."""
    keys = Keys(connect(invocation))
    with server_errors():
        result = keys.delete(
            key_of(invocation),
            directory=invocation.get_bool("dir"),
            recursive=invocation.get_bool("recursive"),
            prev_value=invocation.get_string("with-value"),
            prev_index=index_of(invocation, "with-index"),
        )
    _print(invocation, result, is_directory=result.node.dir)


def rmdir(invocation: Invocation) -> None:
    """Delete an empty directory or a key."""
    keys = Keys(connect(invocation))
    with server_errors():
        result = keys.delete(key_of(invocation), directory=True)
    _print(invocation, result, is_directory=result.node.dir)


def _print(invocation: Invocation, result: Result, *, is_directory: bool = False) -> None:
    """Print a result. The simple format has nothing to say about a directory."""
    output = invocation.get_string("output")
    if output != "simple" or not is_directory:
        print_result(result, output)
