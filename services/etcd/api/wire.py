"""Entries, requests and answers as bytes, without building messages, where speed counts.

Puts and ranges make up nearly all of the work, and a protobuf message costs more than what
the store does for them. So a put is read by hand, its bytes are copied into the entry as they
came, and answers are joined from the records' bytes. Whatever does not look as clients
commonly write it goes through protobuf, which also finds what is malformed; both ways give
the same.
"""

from __future__ import annotations

from typing import Final, final

from services.etcd.api import internal_pb2, rpc_pb2
from services.etcd.api.requests import parser, reader
from services.etcd.auth.model import NOBODY, AuthInfo
from services.etcd.mvcc.query import RangeQuery
from services.etcd.mvcc.record import LENGTHS, read_varint, varint

_HEADER_TAG: Final = b"\xa2\x06"
"""Field 100 of InternalRaftRequest."""

_SIGN: Final = 1 << 63


def signed(number: int) -> int:
    """An int64 of the unsigned number that travels."""
    return number - (1 << 64) if number & _SIGN else number


def delimited(number: int, payload: bytes) -> bytes:
    """A field that is bytes or a message."""
    return b"".join((varint(number << 3 | 2), varint(len(payload)), payload))


def number_field(number: int, value: int) -> bytes:
    """A field that is a number, which proto3 leaves out when it is 0."""
    return varint(number << 3) + varint(value) if value else b""


class Varints:
    """Varints of large numbers that mostly grow by one: what is above 14 bits is remembered.

    Nodes in several threads may share one.
    """

    __slots__ = ("_last",)

    def __init__(self) -> None:
        self._last = (0, b"")
        """A number without its lowest 14 bits, and its varint."""

    def encode(self, number: int) -> bytes:
        """The varint of an unsigned number."""
        high = number >> 14
        if not high:
            return varint(number)
        known, rest = self._last
        if high != known:
            rest = varint(high)
            self._last = (high, rest)
        return _LOW[number & 0x3FFF] + rest

    def decode(self, data: bytes) -> int:
        """The number of a varint that is all of `data`."""
        if len(data) < 3:
            return read_varint(data, 0)[0]
        high, rest = self._last
        if data[2:] != rest:
            rest = data[2:]
            high = read_varint(rest, 0)[0]
            self._last = (high, rest)
        return high << 14 | (data[1] & 127) << 7 | data[0] & 127

    def knows(self, rest: bytes) -> bool:
        """Whether `rest` is what followed the lowest 14 bits of the last number."""
        return rest == self._last[1] != b""


_LOW: Final = [bytes((n & 127 | 128, n >> 7 | 128)) for n in range(1 << 14)]
"""The first two bytes of longer varints."""

# ---- entries


@final
class Entry:
    """An InternalRaftRequest, with the request itself still as bytes.

    Like `Put` a class by hand: a named tuple's constructor is never compiled.
    """

    __slots__ = ("info", "number", "payload", "request_id")

    def __init__(self, request_id: int, info: AuthInfo, number: int, payload: bytes) -> None:
        self.request_id: Final = request_id
        self.info: Final = info
        self.number: Final = number
        """The field that holds the request."""
        self.payload: Final = payload


_written = Varints()
_read = Varints()


def entry(request_id: int, info: AuthInfo, number: int, payload: bytes) -> bytes:
    """The data of a raft entry."""
    head = b"\x08" + _written.encode(request_id)
    if info is not NOBODY:
        head += delimited(2, info.username.encode()) if info.username else b""
        head += number_field(3, info.revision)
    return b"".join(
        (
            _HEADER_TAG,
            varint(len(head)),
            head,
            varint(number << 3 | 2),
            varint(len(payload)),
            payload,
        )
    )


def read_entry(data: bytes) -> Entry:
    """The reverse of `entry`.

    Raises DecodeError or ValueError: no InternalRaftRequest, or an empty one.
    """
    try:
        if data[:2] == _HEADER_TAG and data[3] == 8 and data[2] < 128:
            stop = 3 + data[2]
            if stop > 6 and _read.knows(data[6:stop]):
                request_id, info = _read.decode(data[4:stop]), NOBODY
            else:
                _, at = read_varint(data, 4)
                request_id = _read.decode(data[4:at])
                if at > stop:
                    return _read_entry_slowly(data)
                info = NOBODY if at == stop else _read_info(data[at:stop])
            tag, at = read_varint(data, stop)
            size = data[at]
            if size < 128:
                at += 1
            else:
                size, at = read_varint(data, at)
            if at + size == len(data) and tag & 7 == 2:
                return Entry(request_id, info, tag >> 3, data[at:])
    except IndexError:
        pass
    return _read_entry_slowly(data)


def _read_info(rest: bytes) -> AuthInfo:
    header = internal_pb2.RequestHeader.FromString(rest)
    return AuthInfo(header.username, header.auth_revision)


def _read_entry_slowly(data: bytes) -> Entry:
    request = internal_pb2.InternalRaftRequest.FromString(data)
    header = request.header
    for field, value in request.ListFields():
        if field.message_type is not None and field.name != "header":
            return Entry(
                header.ID or request.ID,
                AuthInfo(header.username, header.auth_revision),
                field.number,
                value.SerializeToString(),
            )
    raise ValueError("an entry without a request")


# ---- puts


@final
class Put:
    """A PutRequest, and its bytes."""

    __slots__ = ("ignore_lease", "ignore_value", "key", "lease", "prev_kv", "raw", "value")

    def __init__(
        self,
        raw: bytes,
        key: bytes,
        value: bytes,
        lease: int = 0,
        prev_kv: bool = False,
        ignore_value: bool = False,
        ignore_lease: bool = False,
    ) -> None:
        self.raw: Final = raw
        self.key: Final = key
        self.value: Final = value
        self.lease: Final = lease
        self.prev_kv: Final = prev_kv
        self.ignore_value: Final = ignore_value
        self.ignore_lease: Final = ignore_lease


_MAX_VARINT: Final = 10
"""Bytes."""

_parse_put = parser(rpc_pb2.PutRequest)


def read_put(raw: bytes) -> Put:
    """A PutRequest. Raises DecodeError: it is none."""
    key = value = b""
    lease = 0
    flags = [0, 0, 0]
    at, end = 0, len(raw)
    try:
        while at < end:
            tag = raw[at]
            if tag == 0x0A or tag == 0x12:
                size = raw[at + 1]
                at += 2
                if size > 127:
                    start = at - 1
                    size, at = read_varint(raw, start)
                    if at > start + _MAX_VARINT:
                        return _read_put_slowly(raw)
                stop = at + size
                if tag == 0x0A:
                    key = raw[at:stop]
                else:
                    value = raw[at:stop]
                at = stop
            elif tag in (0x18, 0x20, 0x28, 0x30):
                start = at + 1
                number, at = read_varint(raw, start)
                if at > start + _MAX_VARINT:
                    return _read_put_slowly(raw)
                if tag == 0x18:
                    lease = number
                else:
                    flags[(tag >> 3) - 4] = number
            else:
                return _read_put_slowly(raw)
    except IndexError:
        return _read_put_slowly(raw)
    if at != end:
        return _read_put_slowly(raw)
    if lease or flags[0] or flags[1] or flags[2]:
        prev_kv, ignore_value, ignore_lease = flags
        return Put(
            raw,
            key,
            value,
            signed(lease),
            prev_kv != 0,
            ignore_value != 0,
            ignore_lease != 0,
        )
    return Put(raw, key, value)


def _read_put_slowly(raw: bytes) -> Put:
    return put_of(_parse_put(raw), raw)


def put_of(request: rpc_pb2.PutRequest, raw: bytes = b"") -> Put:
    """A put from a parsed request, such as those in transactions."""
    return Put(
        raw,
        request.key,
        request.value,
        request.lease,
        request.prev_kv,
        request.ignore_value,
        request.ignore_lease,
    )


# ---- ranges

_parse_range = parser(rpc_pb2.RangeRequest)
_SERIALIZABLE: Final = b"\x38\x01"


class Range:
    """A RangeRequest. A class by hand because one is made per read: it compiles."""

    def __init__(self, query: RangeQuery, serializable: bool = False) -> None:
        self.query: Final = query
        self.serializable: Final = serializable


def read_range(raw: bytes) -> Range:
    """A RangeRequest. Raises DecodeError: it is none."""
    # Most ask for one key, and say nothing else but perhaps that an older value will do.
    if len(raw) > 1 and raw[0] == 0x0A and raw[1] < 128:
        stop = 2 + raw[1]
        if stop == len(raw) or raw[stop:] == _SERIALIZABLE:
            return Range(RangeQuery(raw[2:stop]), stop < len(raw))
    return range_of(_parse_range(raw))


def range_of(request: rpc_pb2.RangeRequest) -> Range:
    """A range from a parsed request."""
    query = RangeQuery(
        request.key,
        request.range_end,
        request.limit,
        request.revision,
        request.sort_order,
        request.sort_target,
        request.keys_only,
        request.count_only,
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    )
    return Range(query, request.serializable)


# ---- transactions

parse_txn = reader(rpc_pb2.TxnRequest)
"""Reads a TxnRequest; also returns it as the log takes it. Raises DecodeError: it is none."""

# ---- answers


class Headers:
    """Makes the header of this member's answers, as field 1 of any of them."""

    __slots__ = ("_fixed", "_last", "_last_bytes", "_revisions", "_term", "_term_field")

    def __init__(self, cluster_id: int, member_id: int) -> None:
        self._fixed = number_field(1, cluster_id) + number_field(2, member_id)
        self._revisions = Varints()
        self._term = 0
        self._term_field = b""
        self._last = -1
        self._last_bytes = b""

    def field(self, revision: int, term: int) -> bytes:
        """The header; answers of reads in a row share one."""
        if term != self._term:
            self._term, self._last = term, -1
            self._term_field = number_field(4, term)
        elif revision == self._last:
            return self._last_bytes
        self._last = revision
        mark = b"\x18" + self._revisions.encode(revision) if revision else b""
        header = b"".join((self._fixed, mark, self._term_field))
        # Four numbers and their tags are never longer than one byte of length can say.
        self._last_bytes = b"".join((b"\n", LENGTHS[len(header)], header))
        return self._last_bytes


def inner_header(revision: int) -> bytes:
    """The header of an answer inside a transaction's, which has the revision only."""
    return delimited(1, number_field(3, revision))


def record_fields(tag: bytes, records: list[bytes]) -> bytes:
    """Records as a repeated field; `tag` is its one byte."""
    parts: list[bytes] = []
    for record in records:
        parts += (tag, varint(len(record)), record)
    return b"".join(parts)
