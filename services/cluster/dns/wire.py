"""The DNS message format of RFC 1035 and RFC 6891 (EDNS), as far as a server needs it. No I/O."""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

Name = tuple[bytes, ...]
"""The labels of a name, in lowercase."""

_HEADER = struct.Struct("!6H")  # ID, flags, and the number of entries in each of four sections
_QUESTION = struct.Struct("!HH")  # type, class
_RECORD = struct.Struct("!HHIH")  # type, class, TTL, length of the data
_RESPONSE = 0x8000
_OPCODE = 0x7800
_AUTHORITATIVE = 0x0400
_TRUNCATED = 0x0200
_ECHOED_FLAGS = _OPCODE | 0x0100 | 0x0010
"""The opcode, Recursion Desired and Checking Disabled."""
_DNSSEC_OK = 0x8000
_POINTER = 0xC000
_MAX_LABEL_BYTES = 63
_MAX_NAME_BYTES = 255
_UDP_BYTES = 512
_EDNS_BYTES = 4096
_TCP_BYTES = 65535
_IN = 1
_ANY_CLASS = 255
_TTL_S = 0
"""No record may be cached, because any of them may change at once."""


class Type(IntEnum):
    A = 1
    NS = 2
    SOA = 6
    AAAA = 28
    SRV = 33
    OPT = 41
    IXFR = 251
    AXFR = 252
    ANY = 255


class Code(IntEnum):
    NOERROR = 0
    FORMERR = 1
    SERVFAIL = 2
    NXDOMAIN = 3
    NOTIMP = 4
    REFUSED = 5
    BADVERS = 16


class ResourceRecord(NamedTuple):
    """A record of the class IN."""

    name: Name
    type: Type
    data: bytes


@dataclass(frozen=True, slots=True)
class Answer:
    """The content of a response."""

    code: Code = Code.NOERROR
    records: Sequence[ResourceRecord] = ()
    authority: Sequence[ResourceRecord] = ()
    additional: Sequence[ResourceRecord] = ()


class _Edns(NamedTuple):
    """The fields of a query's OPT record."""

    udp_bytes: int
    """The size of the largest UDP response that the client accepts."""
    ttl: int
    """The TTL field, which here has 8 bits of response code, 8 of EDNS version and 16 of flags."""


@dataclass(frozen=True, slots=True)
class _Query:
    name: Name = ()
    type: int = 0
    class_: int = _IN
    question: bytes = b""
    """The question section as it was sent, because the response must keep its case."""
    edns: _Edns | None = None


def encode_name(name: Name) -> bytes:
    """Encode a name without compression, which RFC 2782 forbids for the target of SRV."""
    return b"".join(bytes((len(label),)) + label for label in name) + b"\0"


def respond(message: bytes, look_up: Callable[[Name, int], Answer], *, tcp: bool) -> bytes:
    """Return the response to a message, or nothing if the message is not a request."""
    if len(message) < _HEADER.size:
        return b""
    identifier, flags = _HEADER.unpack_from(message)[:2]
    if flags & _RESPONSE:
        return b""
    try:
        query = _parse(message)
    except (ValueError, IndexError, struct.error):
        query = _Query()
        answer = Answer(Code.NOTIMP if flags & _OPCODE else Code.FORMERR)
    else:
        code = _error_code(query, flags)
        answer = Answer(code) if code else look_up(query.name, query.type)
    udp_bytes = _UDP_BYTES
    if query.edns:
        udp_bytes = min(max(query.edns.udp_bytes, _UDP_BYTES), _EDNS_BYTES)
    return _encode(identifier, flags, query, answer, _TCP_BYTES if tcp else udp_bytes)


def _error_code(query: _Query, flags: int) -> Code:
    """Return the code with which to refuse a query, or NOERROR."""
    edns_version = (query.edns.ttl >> 16) & 0xFF if query.edns else 0
    if edns_version != 0:
        return Code.BADVERS
    if flags & _OPCODE:
        return Code.NOTIMP
    if query.class_ not in (_IN, _ANY_CLASS) or query.type in (Type.AXFR, Type.IXFR):
        return Code.REFUSED
    return Code.NOERROR


def _parse(message: bytes) -> _Query:
    _, _, questions, answers, authorities, additionals = _HEADER.unpack_from(message)
    if questions != 1:
        raise ValueError("not exactly one question")
    name, offset = _read_name(message, _HEADER.size, may_point=False)
    type_, class_ = _QUESTION.unpack_from(message, offset)
    offset += _QUESTION.size
    question = message[_HEADER.size : offset]
    edns = None
    # Go through all records. Those of the answer and authority sections have a negative index.
    for index in range(-answers - authorities, additionals):
        start = offset
        _, offset = _read_name(message, offset, may_point=True)
        kind, size, ttl, length = _RECORD.unpack_from(message, offset)
        offset += _RECORD.size + length
        if kind == Type.OPT:
            # There may be only one, in the additional section, and with the root as its name.
            is_additional = index >= 0
            has_root_name = message[start] == 0
            if edns or not is_additional or not has_root_name:
                raise ValueError("a misplaced OPT record")
            edns = _Edns(size, ttl)
    if offset != len(message):
        raise ValueError("the length does not match the content")
    return _Query(name, type_, class_, question, edns)


def _read_name(message: bytes, start: int, *, may_point: bool) -> tuple[Name, int]:
    """Return a name's labels up to a pointer, which is not followed, and the offset after it."""
    labels: list[bytes] = []
    offset = start
    while length := message[offset]:
        is_pointer = length << 8 >= _POINTER  # The two high bits of the byte are set.
        if may_point and is_pointer:
            return tuple(labels), offset + 2
        labels.append(message[offset + 1 : offset + 1 + length].lower())
        offset += 1 + length
        if length > _MAX_LABEL_BYTES or offset - start >= _MAX_NAME_BYTES:
            raise ValueError("an invalid name")
    return tuple(labels), offset + 1


def _encode(identifier: int, flags: int, query: _Query, answer: Answer, limit: int) -> bytes:
    """Encode a response of at most `limit` bytes. `identifier` and `flags` are the query's."""
    opt = b""
    if query.edns:
        # The header has only the low 4 bits of the response code. The others go into this field.
        ttl = (answer.code >> 4 << 24) | (query.edns.ttl & _DNSSEC_OK)
        opt = b"\0" + _RECORD.pack(Type.OPT, _EDNS_BYTES, ttl, 0)
    writer = _Writer(query, limit - len(opt))
    answers = writer.add(answer.records)
    authorities = writer.add(answer.authority)
    flags = _RESPONSE | (flags & _ECHOED_FLAGS) | (answer.code & 0xF)
    if answer.code in (Code.NOERROR, Code.NXDOMAIN):
        flags |= _AUTHORITATIVE
    # `_TRUNCATED` makes the client ask again over TCP, so it is useless in a TCP response. It is
    # also not set if only additional records are left out.
    is_incomplete = answers + authorities < len(answer.records) + len(answer.authority)
    is_udp = limit < _TCP_BYTES
    if is_incomplete and is_udp:
        flags |= _TRUNCATED
    additionals = 0 if flags & _TRUNCATED else writer.add(answer.additional)
    if opt:
        additionals += 1
    questions = 1 if query.question else 0
    counts = questions, answers, authorities, additionals
    _HEADER.pack_into(writer.message, 0, identifier, flags, *counts)
    return bytes(writer.message) + opt


class _Writer:
    """A message of limited size, in which the names of records are compressed."""

    def __init__(self, query: _Query, limit: int) -> None:
        self.message = bytearray(_HEADER.size) + query.question
        self._limit = limit
        self._offsets: dict[Name, int] = {}
        """Where each suffix of the question's name begins in the message."""
        offset = _HEADER.size
        for index, label in enumerate(query.name):
            self._offsets[query.name[index:]] = offset
            offset += 1 + len(label)

    def add(self, records: Sequence[ResourceRecord]) -> int:
        """Append as many records as fit, and return their number."""
        for count, (name, type_, data) in enumerate(records):
            encoded = self._name(name) + _RECORD.pack(type_, _IN, _TTL_S, len(data)) + data
            if len(self.message) + len(encoded) > self._limit:
                return count
            self.message += encoded
        return len(records)

    def _name(self, name: Name) -> bytes:
        """Encode a name. The longest suffix that it shares with the question becomes a pointer."""
        for index in range(len(name)):
            if offset := self._offsets.get(name[index:]):
                labels = encode_name(name[:index])[:-1]  # The pointer replaces the final zero.
                return labels + (_POINTER | offset).to_bytes(2)
        return encode_name(name)
