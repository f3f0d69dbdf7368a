"""Reservation of TCP ports for the servers that tests and scenarios start."""

import contextlib
import itertools
import os
import socket

from services.lib.errors import StrakeError

# Stay below Linux's ephemeral port range. Otherwise an outgoing connection could take a server's
# port while the server restarts.
_FIRST = 12_000
_LAST = 32_000
_next = itertools.count(os.getpid() * 37)
_claims: list[socket.socket] = []


class NoPortError(StrakeError):
    """Every port of the range is in use."""


def reserve(count: int = 1) -> list[int]:
    """Reserve unused TCP ports on 127.0.0.1.

    A reservation lasts until this process exits. No other caller in this network namespace gets the
    same port, even while nothing listens on it.

    Raises:
        NoPortError: fewer than `count` ports are free.
    """
    return [reserve_one() for _ in range(count)]


def reserve_one() -> int:
    """Reserve a single port. See `reserve`."""
    for _ in range(_LAST - _FIRST):
        port = _FIRST + next(_next) % (_LAST - _FIRST)
        if _claim(port):
            return port
    raise NoPortError(f"no free port between {_FIRST} and {_LAST}")


def _claim(port: int) -> bool:
    """Claim a free port by binding an abstract socket, which is released when the process exits."""
    with contextlib.ExitStack() as stack:
        claim = stack.enter_context(socket.socket(socket.AF_UNIX))
        probe = stack.enter_context(socket.socket())
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            claim.bind(f"\0strake-port-{port}")
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        probe.close()
        _claims.append(claim)
        stack.pop_all()
        return True
