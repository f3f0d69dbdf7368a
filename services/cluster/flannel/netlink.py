"""Requests over generic netlink (see netlink(7) and linux/genetlink.h)."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator

_HEADER = struct.Struct("=IHHII")
"""Length, type, flags, sequence number and port."""
_COMMAND = struct.Struct("=BBxx")
"""Command and version."""
_ATTRIBUTE = struct.Struct("=HH")
"""Length and type."""
_NETLINK_GENERIC = 16
_REQUEST = 0x1
_ACK = 0x4
_DUMP = 0x300
_ERROR = 2
_DONE = 3
_NESTED = 0x8000
_TYPE_MASK = 0x3FFF
_CONTROLLER = 16
_GET_FAMILY = 3
_FAMILY_ID = 1
_FAMILY_NAME = 2
_TIMEOUT_S = 30.0


def _padding(length: int) -> int:
    """Return the number of bytes from `length` to the next multiple of 4."""
    return -length % 4


def attribute(kind: int, payload: bytes) -> bytes:
    """Encode an attribute."""
    length = _ATTRIBUTE.size + len(payload)
    return _ATTRIBUTE.pack(length, kind) + payload + bytes(_padding(length))


def nested(kind: int, *children: bytes) -> bytes:
    """Encode an attribute that contains others."""
    return attribute(kind | _NESTED, b"".join(children))


def attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and the payload of each attribute."""
    offset = 0
    while offset + _ATTRIBUTE.size <= len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, offset)
        yield kind & _TYPE_MASK, data[offset + _ATTRIBUTE.size : offset + length]
        offset += max(_ATTRIBUTE.size, length + _padding(length))


def call(family: str, command: int, payload: bytes, *, dump: bool = False) -> list[bytes]:
    """Send a command of version 1, and return the attributes of each reply. Raises OSError."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_GENERIC) as sock:
        sock.settimeout(_TIMEOUT_S)
        # A family's number is assigned at run time, so first ask the controller for it.
        name = attribute(_FAMILY_NAME, family.encode() + b"\0")
        (description,) = _exchange(sock, _CONTROLLER, _GET_FAMILY, name, _ACK)
        (number,) = struct.unpack("=H", dict(attributes(description))[_FAMILY_ID])
        return _exchange(sock, number, command, payload, _DUMP if dump else _ACK)


def _exchange(
    sock: socket.socket, family: int, command: int, payload: bytes, flags: int
) -> list[bytes]:
    """Send one request, and collect the replies until its acknowledgement or the end of a dump."""
    body = _COMMAND.pack(command, 1) + payload
    sock.send(_HEADER.pack(_HEADER.size + len(body), family, _REQUEST | flags, 1, 0) + body)
    replies: list[bytes] = []
    while True:
        data = sock.recv(1 << 16)
        offset = 0
        while offset < len(data):
            length, kind, *_ = _HEADER.unpack_from(data, offset)
            message = data[offset + _HEADER.size : offset + length]
            if kind in (_ERROR, _DONE):  # An acknowledgement is an error with the code 0.
                (negated_errno,) = struct.unpack_from("=i", message)
                if negated_errno:
                    raise OSError(-negated_errno, os.strerror(-negated_errno))
                return replies
            replies.append(message[_COMMAND.size :])
            offset += length + _padding(length)
