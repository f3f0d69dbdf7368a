"""Netlink notifications about changes that may have undone the network's configuration.

Another program may delete a route of the container network, or flush its firewall rules. The
network's controller is woken by these notifications, and applies its configuration again.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

_NETLINK_NETFILTER = 12
_ROUTE_GROUPS = 0x1 | 0x10 | 0x40
"""Links, IPv4 addresses and IPv4 routes."""
_NFTABLES_GROUP = 1 << 6
_LINK_MESSAGES = (16, 17)
"""RTM_NEWLINK and RTM_DELLINK."""


def concerns_routing(data: bytes) -> bool:
    """Return whether a routing message may affect the network's configuration.

    Every message may, except those about veth devices, which come and go with each container.
    """
    (message_type,) = struct.unpack_from("=H", data, 4)  # It follows the 4 bytes of the length.
    return message_type not in _LINK_MESSAGES or b"veth" not in data


def concerns_firewall(data: bytes) -> bool:
    """Return whether a change of nftables names flannel's table or chain."""
    return b"flannel" in data.lower()


@contextmanager
def watching(changed: Callable[[], object]) -> Iterator[None]:
    """Call `changed` when links, addresses, routes or flannel's firewall rules change.

    The calls come from the running event loop. Raises OSError.
    """
    with (
        _listening(socket.NETLINK_ROUTE, _ROUTE_GROUPS, concerns_routing, changed),
        watching_firewall(concerns_firewall, changed),
    ):
        yield


def watching_firewall(
    concerns: Callable[[bytes], bool], changed: Callable[[], object]
) -> AbstractContextManager[None]:
    """Like `watching`, for the changes of nftables whose message `concerns` selects."""
    return _listening(_NETLINK_NETFILTER, _NFTABLES_GROUP, concerns, changed)


@contextmanager
def _listening(
    protocol: int, groups: int, concerns: Callable[[bytes], bool], changed: Callable[[], object]
) -> Iterator[None]:
    def receive() -> None:
        try:
            if not concerns(sock.recv(1 << 16)):
                return
        except BlockingIOError:
            return
        except OSError:
            pass  # The buffer has overflowed, so anything may have changed.
        changed()

    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol) as sock:
        sock.bind((0, groups))
        sock.setblocking(False)
        loop.add_reader(sock, receive)
        try:
            yield
        finally:
            loop.remove_reader(sock)
