"""The arguments and flags that the key commands have in common."""

from __future__ import annotations

import sys

from services.etcd.ctl.v2.errors import bad_args
from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_err


def key_of(invocation: Invocation) -> str:
    """Return the key of a command that takes no other argument."""
    warn_of_ignored_flags(invocation, 1)
    return _key(invocation)


def key_and_value(invocation: Invocation) -> tuple[str, str]:
    """Return the key and the value. If the value is not an argument, it is all of stdin."""
    warn_of_ignored_flags(invocation, 2)
    key = _key(invocation)
    if len(invocation.args) > 1:
        return key, invocation.args[1]
    data = sys.stdin.buffer.read() if sys.stdin else b""
    if not data:
        raise bad_args("value required")
    return key, data.decode(errors="surrogateescape")


def _key(invocation: Invocation) -> str:
    if not invocation.args:
        raise bad_args("key required")
    return invocation.args[0]


def warn_of_ignored_flags(invocation: Invocation, used: int) -> None:
    """Warn of unknown flags after the first `used` arguments.

    Upstream ignores all further arguments, and scripts rely on that when they do not quote a value.
    """
    for word in invocation.args[used : invocation.dash]:
        # Only a word such as --ttl or -p looks like a flag. A negative number does not.
        if word.startswith("-") and word.lstrip("-")[:1].islower():
            name = word.partition("=")[0]
            print_err(f"warning: ignoring {name}, which is not a flag of {invocation.command.name}")


def ttl_of(invocation: Invocation) -> int:
    """Return `--ttl`, or 0 for no expiration."""
    ttl = invocation.get_int("ttl")
    if ttl < 0:
        print_err(f"warning: ignoring the negative TTL {ttl}")
    return max(ttl, 0)


def index_of(invocation: Invocation, flag: str) -> int:
    """Return an index flag. A negative value wraps around, as it does upstream."""
    return invocation.get_int(flag) % (1 << 64)
