"""Delete entries of the kernel's connection tracking, through its netlink interface.

The kernel chooses where a UDP flow goes at its first packet, and keeps that choice while packets
arrive. A client that keeps sending, as one of syslog does, would never reach a container that has
started since. The constants are those of linux/netfilter/nfnetlink_conntrack.h.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Collection, Iterator

from services.containers.host import network

_NETLINK_NETFILTER = 12
_ERROR = 2
_DONE = 3
_GET = 0x101
_DELETE = 0x102
_REQUEST = 0x1
_ACK = 0x4
_DUMP = 0x300
_HEADER = struct.Struct("=IHHII")
"""A netlink message's length, type, flags, sequence number and port ID."""
_ATTRIBUTE = struct.Struct("=HH")
"""An attribute's length, which includes this header, and its type."""
_FAMILY_BYTES = 4
"""The size of `struct nfgenmsg`, which precedes the attributes. Zeros mean all address families."""
# The types of nested attributes. An entry has the original direction of its flow, which has the
# addresses and the protocol. The protocol has its number and the ports.
_ORIGINAL = 1
_ADDRESSES = 1
_PROTOCOL = 2
_DESTINATIONS = {2: socket.AF_INET, 4: socket.AF_INET6}
"""The types of the attribute with the destination address, each with its address family."""
_NUMBER = 1
_DESTINATION_PORT = 3


def forget_udp_flows(ports: Collection[int]) -> None:
    """Delete the flows that were sent to these UDP ports of this host. Raises OSError."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER) as kernel:
        entries = _ask(kernel, _GET, _DUMP, bytes(_FAMILY_BYTES))
        flows = [
            (entry, address) for entry in entries if (address := udp_destination(entry, ports))
        ]
        own_addresses = set(filter(network.has_address, {address for _, address in flows}))
        for entry, destination in flows:
            if destination in own_addresses:
                list(_ask(kernel, _DELETE, _ACK, entry))  # `_ask` sends only when it is iterated.


def udp_destination(entry: bytes, ports: Collection[int]) -> str:
    """Return the address to which a flow was sent, if that was to one of these UDP ports."""
    original = _attributes(_attributes(entry[_FAMILY_BYTES:])[_ORIGINAL])
    addresses = _attributes(original[_ADDRESSES])
    protocol = _attributes(original[_PROTOCOL])
    if protocol[_NUMBER][0] != socket.IPPROTO_UDP:
        return ""
    if int.from_bytes(protocol[_DESTINATION_PORT], "big") not in ports:
        return ""
    (key,) = _DESTINATIONS.keys() & addresses.keys()
    return socket.inet_ntop(_DESTINATIONS[key], addresses[key])


def _ask(kernel: socket.socket, kind: int, flags: int, body: bytes) -> Iterator[bytes]:
    """Send a request, and yield the entries of its response.

    The response ends with a negated errno, or 0. ENOENT is ignored, because a flow may have ended
    before it is deleted.
    """
    kernel.send(_HEADER.pack(_HEADER.size + len(body), kind, _REQUEST | flags, 0, 0) + body)
    while True:
        data = kernel.recv(1 << 16)
        offset = 0
        while offset < len(data):
            length, reply_kind, *_ = _HEADER.unpack_from(data, offset)
            if reply_kind in (_ERROR, _DONE):
                code = -struct.unpack_from("=i", data, offset + _HEADER.size)[0]
                if code not in (0, errno.ENOENT):
                    raise OSError(code, os.strerror(code))
                return
            yield data[offset + _HEADER.size : offset + length]
            offset += _aligned(length)


def _attributes(data: bytes) -> dict[int, bytes]:
    found = {}
    offset = 0
    while offset < len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, offset)
        # The two highest bits are flags.
        found[kind & 0x3FFF] = data[offset + _ATTRIBUTE.size : offset + length]
        offset += _aligned(length)
    return found


def _aligned(length: int) -> int:
    return (length + 3) & ~3
