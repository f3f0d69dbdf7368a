"""Hand-written protobuf encoding and decoding for the hot path.

Puts and ranges make up nearly all traffic, and building a protobuf message costs more than the
store operation itself. A put is therefore parsed by hand and copied verbatim into the Raft entry,
and responses are concatenated from the stored record bytes. Input in any less common encoding falls
back to the protobuf runtime, which also detects malformed input. Both paths give the same result.
"""

from __future__ import annotations

from typing import Final, final

from services.etcd.api import internal_pb2, rpc_pb2
from services.etcd.auth.model import ANONYMOUS, AuthInfo
from services.etcd.mvcc.query import RangeQuery
from services.etcd.mvcc.record import CONTINUED, SMALL_VARINTS, read_varint, varint
from services.etcd.state.requests import parser

_HEADER_TAG: Final = b"\xa2\x06"
"""Field 100 of InternalRaftRequest."""
_REVISION_TAG: Final = b"\x18"
"""Field 3 of ResponseHeader."""
_KEY_TAG: Final = 0x0A
"""Field 1 of PutRequest and of RangeRequest."""
_VALUE_TAG: Final = 0x12
_LEASE_TAG: Final = 0x18
"""Fields 2 and 3 of PutRequest."""


def signed(value: int) -> int:
    """Reinterpret an unsigned 64-bit varint value as an int64."""
    return value - (1 << 64) if value >> 63 else value


def delimited(field_number: int, payload: bytes) -> bytes:
    """Encode a length-delimited field: bytes, a string or a nested message."""
    return b"%b%b%b" % (varint(field_number << 3 | 2), varint(len(payload)), payload)


def varint_field(field_number: int, value: int) -> bytes:
    """Encode a varint field. As in proto3, the value 0 is omitted."""
    return varint(field_number << 3) + varint(value) if value else b""


class Varints:
    """A varint codec for large, mostly sequential integers. It caches all but the low 14 bits.

    The low 14 bits are the first two bytes of a varint, so the bytes after them rarely change.
    It is safe to share between threads.
    """

    __slots__ = ("_last",)

    def __init__(self) -> None:
        self._last = (0, b"")
        """The high bits of the last value (`value >> 14`), and their varint encoding."""

    def encode(self, value: int) -> bytes:
        """Encode an unsigned integer as a varint."""
        high = value >> 14
        if not high:
            return varint(value)
        cached_high, high_bytes = self._last
        if high != cached_high:
            high_bytes = varint(high)
            self._last = (high, high_bytes)
        low = value & 0x3FFF
        return b"%b%b%b" % (CONTINUED[low & 127], CONTINUED[low >> 7], high_bytes)

    def decode(self, data: bytes) -> int:
        """Decode `data`, which must be exactly one varint."""
        if len(data) < 3:
            return read_varint(data, 0)[0]
        high, high_bytes = self._last
        if data[2:] != high_bytes:
            high_bytes = data[2:]
            high = read_varint(high_bytes, 0)[0]
            self._last = (high, high_bytes)
        return high << 14 | ((data[1] & 127) << 7 | data[0] & 127)

    def is_cached(self, rest: bytes) -> bool:
        """Return whether `rest` equals the cached encoding of the high bits."""
        return rest == self._last[1] and rest != b""


# ---- entries


@final
class Entry:
    """An InternalRaftRequest whose inner request is still serialised.

    Like `Put`, this is a plain class, because mypyc does not compile a NamedTuple's constructor.
    """

    __slots__ = ("field_number", "info", "payload", "request_id")

    def __init__(self, request_id: int, info: AuthInfo, field_number: int, payload: bytes) -> None:
        self.request_id: Final = request_id
        self.info: Final = info
        self.field_number: Final = field_number
        """The InternalRaftRequest field that holds the request."""
        self.payload: Final = payload


_id_encoder = Varints()
_id_decoder = Varints()


def entry(request_id: int, info: AuthInfo, field_number: int, payload: bytes) -> bytes:
    """Serialise an InternalRaftRequest, the data of a Raft entry."""
    # The fields of RequestHeader are ID 1 (tag 0x08), username 2 and auth_revision 3.
    header = b"\x08" + _id_encoder.encode(request_id)
    if info is not ANONYMOUS:
        header += delimited(2, info.username.encode()) if info.username else b""
        header += varint_field(3, info.revision)
    return b"%b%b%b%b%b%b" % (
        _HEADER_TAG,
        varint(len(header)),
        header,
        varint(field_number << 3 | 2),
        varint(len(payload)),
        payload,
    )


def read_entry(data: bytes) -> Entry:
    """Parse the data of a Raft entry.

    Raises DecodeError or ValueError if it is not an InternalRaftRequest or contains no request.
    """
    # The fast path reads the encoding that `entry` writes:
    #
    #     bytes 0-1  the header's tag
    #     byte 2     the header's length
    #     byte 3     the tag of the request ID, which is 8
    #     from 4     the request ID, whose high bits start at byte 6; then the user, if there is one
    #     after it   the request: its tag, length and payload
    try:
        if data.startswith(_HEADER_TAG) and data[3] == 8 and data[2] < 128:
            header_end = 3 + data[2]
            # If the header ends with the high bits of the previous ID, it has only an ID, no user.
            if header_end > 6 and _id_decoder.is_cached(data[6:header_end]):
                request_id = _id_decoder.decode(data[4:header_end])
                info = ANONYMOUS
            else:
                _, pos = read_varint(data, 4)
                request_id = _id_decoder.decode(data[4:pos])
                if pos > header_end:
                    return _read_entry_fallback(data)
                info = ANONYMOUS if pos == header_end else _read_info(data[pos:header_end])
            tag, pos = read_varint(data, header_end)
            size = data[pos]
            if size < 128:
                pos += 1
            else:
                size, pos = read_varint(data, pos)
            if pos + size == len(data) and tag & 7 == 2:
                return Entry(request_id, info, tag >> 3, data[pos:])
    except IndexError:
        pass
    return _read_entry_fallback(data)


def _read_info(rest: bytes) -> AuthInfo:
    header = internal_pb2.RequestHeader.FromString(rest)
    return AuthInfo(header.username, header.auth_revision)


def _read_entry_fallback(data: bytes) -> Entry:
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
    raise ValueError("the entry contains no request")


# ---- puts


@final
class Put:
    """The fields of a PutRequest, and its serialised bytes."""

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
"""The maximum length of a varint, in bytes."""

_parse_put = parser(rpc_pb2.PutRequest)


def read_put(raw: bytes) -> Put:
    """Parse a PutRequest. Raises DecodeError if it is malformed."""
    key = value = b""
    lease = 0
    flags = [0, 0, 0]  # fields 4 to 6: prev_kv, ignore_value and ignore_lease
    pos = 0
    end = len(raw)
    try:
        while pos < end:
            tag = raw[pos]
            if tag == _KEY_TAG or tag == _VALUE_TAG:  # noqa: SIM109  # builds no tuple
                size = raw[pos + 1]
                pos += 2
                if size > 127:
                    start = pos - 1
                    size, pos = read_varint(raw, start)
                    if pos > start + _MAX_VARINT:
                        return _read_put_fallback(raw)
                stop = pos + size
                if tag == _KEY_TAG:
                    key = raw[pos:stop]
                else:
                    value = raw[pos:stop]
                pos = stop
            elif tag in (0x18, 0x20, 0x28, 0x30):  # the lease, or one of the flags
                start = pos + 1
                number, pos = read_varint(raw, start)
                if pos > start + _MAX_VARINT or number >> 64:
                    return _read_put_fallback(raw)
                if tag == _LEASE_TAG:
                    lease = number
                else:
                    flags[(tag >> 3) - 4] = number
            else:
                return _read_put_fallback(raw)
    except IndexError:
        return _read_put_fallback(raw)
    if pos != end:
        return _read_put_fallback(raw)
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


def _read_put_fallback(raw: bytes) -> Put:
    return put_from_proto(_parse_put(raw), raw)


def put_from_proto(request: rpc_pb2.PutRequest, raw: bytes = b"") -> Put:
    """Convert a parsed PutRequest to a `Put`."""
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
    """A parsed RangeRequest. It is a plain class so that mypyc compiles its constructor."""

    def __init__(self, query: RangeQuery, serializable: bool = False) -> None:
        self.query: Final = query
        self.serializable: Final = serializable


def read_range(raw: bytes) -> Range:
    """Parse a RangeRequest. Raises DecodeError if it is malformed."""
    # Fast path: a single key, with no option other than `serializable`.
    if len(raw) > 1 and raw[0] == _KEY_TAG and raw[1] < 128:
        key_end = 2 + raw[1]
        if key_end == len(raw) or raw[key_end:] == _SERIALIZABLE:
            return Range(RangeQuery(raw[2:key_end]), serializable=key_end < len(raw))
    return range_from_proto(_parse_range(raw))


def range_from_proto(request: rpc_pb2.RangeRequest) -> Range:
    """Convert a parsed RangeRequest to a `Range`."""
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


# ---- responses


class Headers:
    """An encoder for this member's response headers, which are field 1 of every response."""

    __slots__ = ("_fixed", "_last", "_last_bytes", "_revisions", "_term", "_term_field")

    def __init__(self, cluster_id: int, member_id: int) -> None:
        self._fixed = varint_field(1, cluster_id) + varint_field(2, member_id)
        self._revisions = Varints()
        self._term = 0
        self._term_field = b""
        self._last = -1
        self._last_bytes = b""

    def field(self, revision: int, term: int) -> bytes:
        """Return the encoded header. It is cached while the revision and term stay the same."""
        if term != self._term:
            self._term = term
            self._last = -1
            self._term_field = varint_field(4, term)
        elif revision == self._last:
            return self._last_bytes
        self._last = revision
        revision_field = _REVISION_TAG + self._revisions.encode(revision) if revision else b""
        header = b"%b%b%b" % (self._fixed, revision_field, self._term_field)
        # Four varints and their tags take under 128 bytes, so the length fits in one byte.
        self._last_bytes = b"\n%b%b" % (SMALL_VARINTS[len(header)], header)
        return self._last_bytes


def inner_header(revision: int) -> bytes:
    """Encode the header of a response inside a transaction. It contains only the revision."""
    return delimited(1, _REVISION_TAG + varint(revision))


def record_fields(tag: bytes, records: list[bytes]) -> bytes:
    """Encode records as a repeated field whose one-byte tag is `tag`."""
    parts: list[bytes] = []
    add_record_fields(parts, tag, records)
    return b"".join(parts)


def add_record_fields(parts: list[bytes], tag: bytes, records: list[bytes]) -> None:
    """Like `record_fields`, but append the pieces to `parts` without copying any record."""
    for record in records:
        parts.append(tag)
        parts.append(varint(len(record)))
        parts.append(record)
