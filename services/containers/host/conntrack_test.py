import socket
import struct

import pytest

from services.containers.host.conntrack import udp_destination


def attribute(kind, *parts):
    data = b"".join(parts)
    return struct.pack("=HH", 4 + len(data), kind) + data + bytes(-len(data) % 4)


def entry(protocol, address, port):
    """Return a flow from port 514, in the kernel's format."""
    family, first = (socket.AF_INET6, 3) if ":" in address else (socket.AF_INET, 1)
    packed = socket.inet_pton(family, address)
    addresses = attribute(first, bytes(len(packed))), attribute(first + 1, packed)
    ports = attribute(2, struct.pack(">H", 514)), attribute(3, struct.pack(">H", port))
    numbers = attribute(0x8002, attribute(1, bytes([protocol])), *ports)
    return bytes([family, 0, 0, 0]) + attribute(0x8001, attribute(0x8001, *addresses), numbers)


@pytest.mark.parametrize("address", ["192.0.2.1", "2001:db8::1"])
def test_only_udp_flows_to_the_ports_are_chosen(address):
    assert udp_destination(entry(socket.IPPROTO_UDP, address, 514), [514]) == address
    assert not udp_destination(entry(socket.IPPROTO_UDP, address, 53), [514])
    assert not udp_destination(entry(socket.IPPROTO_TCP, address, 514), [514])
