"""The HPACK encoder and decoder (RFC 7541), with limits on the cost of a header block.

Both sides support caching. `Decoder.table_changed` reports whether the last block modified the
dynamic table. While the table is unchanged, equal blocks decode to equal fields, so the connection
can cache the result. `Encoder` indexes only the few fields that every response repeats. An encoded
block can be reused for as long as `Encoder.version` is unchanged.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from services.lib.transport import huffman
from services.lib.transport.errors import HeaderListTooLarge, HpackError
from services.lib.transport.hpack_table import (
    DEFAULT_SIZE,
    ENTRY_OVERHEAD,
    STATIC,
    STATIC_FIELD,
    STATIC_NAME,
    STATIC_SIZE,
    DynamicTable,
    Field,
)

BOMB_FACTOR = 4
"""A header list this many times over the limit is a connection error, not a stream error."""

_INTEGER_SHIFT = 28
"""An integer may have at most five bytes after its prefix. Longer encodings are rejected."""

# The highest set bit of a field's first byte says how it is represented (section 6). The bits below
# it are the prefix of an integer. With none of these, the field is a literal that is not indexed.
_INDEXED: Final = 0x80
_LITERAL_TO_INDEX: Final = 0x40
_SIZE_UPDATE: Final = 0x20

_HUFFMAN_CODED: Final = 0x80
"""In the first byte of a string."""
_MORE_BYTES: Final = 0x80
"""In a byte of an integer after its prefix. The other seven bits are part of the value."""
_LOW_7_BITS: Final = 0x7F


def decode_integer(block: bytes, at: int, bits: int) -> tuple[int, int]:
    """Decode the integer with a `bits`-bit prefix at offset `at`. Return it and the next offset.

    Raises:
        HpackError: the integer is truncated, or does not fit into 32 bits.
    """
    try:
        mask = (1 << bits) - 1
        value = block[at] & mask
        at += 1
        if value < mask:
            return value, at
        shift = 0
        while True:
            byte = block[at]
            at += 1
            value += (byte & _LOW_7_BITS) << shift
            if not byte & _MORE_BYTES:
                break
            shift += 7
            if shift > _INTEGER_SHIFT:
                raise HpackError("integer too long")
    except IndexError:
        raise HpackError("header block ends inside an integer") from None
    if value >> 32:
        raise HpackError("integer too large")
    return value, at


def encode_integer(value: int, bits: int, first: int = 0) -> bytes:
    """Encode `value` with a `bits`-bit prefix. `first` holds the bits above the prefix."""
    mask = (1 << bits) - 1
    if value < mask:
        return bytes((first | value,))
    out = bytearray((first | mask,))
    value -= mask
    while value > _LOW_7_BITS:
        out.append((value & _LOW_7_BITS) | _MORE_BYTES)
        value >>= 7
    out.append(value)
    return bytes(out)


class Decoder:
    """The HPACK decoder of one connection. It must see every header block, in order."""

    __slots__ = ("_list_limit", "_max_table_size", "_table", "table_changed")

    def __init__(self, list_limit: int = 64 << 10, table_size: int = DEFAULT_SIZE) -> None:
        self._table = DynamicTable(table_size)
        self._max_table_size = table_size
        self._list_limit = list_limit
        self.table_changed = False
        """Whether the last block changed the dynamic table."""

    def decode(self, block: bytes) -> tuple[Field, ...]:
        """Decode a complete header block, and return its fields in order.

        Raises:
            HpackError: the block is malformed, and the connection must be closed.
            HeaderListTooLarge: the header list exceeds the limit. The table is still in sync.
        """
        table = self._table
        entries = self._table.entries
        fields: list[Field] = []
        list_bytes = 0
        limit = self._list_limit
        at = 0
        end = len(block)
        self.table_changed = False
        while at < end:
            first = block[at]
            if first & _INDEXED:
                index = first & _LOW_7_BITS
                at += 1
                if index == _LOW_7_BITS:  # The index continues in further bytes.
                    index, at = decode_integer(block, at - 1, bits=7)
                if 0 < index <= STATIC_SIZE:
                    field = STATIC[index - 1]
                elif 0 < index <= STATIC_SIZE + len(entries):
                    field = entries[STATIC_SIZE - index]  # Negative: the newest entry is last.
                else:
                    raise HpackError(f"index {index} is not in the table")
            elif first & _LITERAL_TO_INDEX:
                field, at = self._literal(block, at, bits=6)
                table.add(field)
                self.table_changed = True
            elif first & _SIZE_UPDATE:
                at = self._resize(block, at, late=bool(fields))
                continue
            else:
                field, at = self._literal(block, at, bits=4)
            list_bytes += len(field[0]) + len(field[1]) + ENTRY_OVERHEAD
            if list_bytes <= limit:
                fields.append(field)
            elif list_bytes > limit * BOMB_FACTOR:
                raise HpackError("header list far above the limit")
        if list_bytes > limit:
            raise HeaderListTooLarge(f"header list of {list_bytes} bytes is above {limit}")
        return tuple(fields)

    def _literal(self, block: bytes, at: int, bits: int) -> tuple[Field, int]:
        index, at = decode_integer(block, at, bits)
        if index:
            name = self._name(index)
        else:
            name, at = self._string(block, at)
        value, at = self._string(block, at)
        return (name, value), at

    def _name(self, index: int) -> bytes:
        if index <= STATIC_SIZE:
            return STATIC[index - 1][0]
        entries = self._table.entries
        if index > STATIC_SIZE + len(entries):
            raise HpackError(f"index {index} is not in the table")
        return entries[STATIC_SIZE - index][0]

    def _string(self, block: bytes, at: int) -> tuple[bytes, int]:
        if at >= len(block):
            raise HpackError("header block ends before a string")
        huffman_coded = block[at] & _HUFFMAN_CODED
        length, at = decode_integer(block, at, bits=7)
        end = at + length
        if end > len(block):
            raise HpackError("header block ends inside a string")
        text = block[at:end]
        return (huffman.decode(text) if huffman_coded else text), end

    def _resize(self, block: bytes, at: int, late: bool) -> int:
        if late:
            raise HpackError("table size update after a field")
        size, at = decode_integer(block, at, bits=5)
        if size > self._max_table_size:
            raise HpackError(f"table size {size} is above {self._max_table_size}")
        self._table.resize(size)
        self.table_changed = True
        return at


class Encoder:
    """The HPACK encoder of one connection.

    Fields in `indexable` are added to the dynamic table on first use. All other fields are sent as
    literals without indexing.
    """

    __slots__ = ("_indexable", "_pending", "_table", "version")

    def __init__(self, indexable: frozenset[Field] = frozenset()) -> None:
        self._table = DynamicTable(DEFAULT_SIZE)
        self._indexable = indexable
        self._pending: list[int] = []
        """The table sizes to announce: the smallest since the last block, and the final one."""
        self.version = 0
        """A counter that grows with every table change, including a pending size update."""

    def resize(self, allowed: int) -> None:
        """Apply the peer's SETTINGS_HEADER_TABLE_SIZE, and queue a table size update (4.2)."""
        size = min(allowed, DEFAULT_SIZE)
        if size == (self._pending[-1] if self._pending else self._table.limit):
            return
        self._pending = [min([size, *self._pending]), size]
        self.version += 1

    def is_stable(self, fields: Iterable[Field]) -> bool:
        """Return whether `fields` can be encoded without changing the dynamic table."""
        table = self._table
        return not self._pending and all(
            field in STATIC_FIELD or table.find(field) or not self._should_index(field)
            for field in fields
        )

    def encode(self, fields: Iterable[Field]) -> bytes:
        """Encode `fields` as a complete header block."""
        out = bytearray()
        if self._pending:
            for size in dict.fromkeys(self._pending):
                out += encode_integer(size, 5, _SIZE_UPDATE)
                self._table.resize(size)
            self._pending = []
            self.version += 1
        for field in fields:
            out += self._field(field)
        return bytes(out)

    def _field(self, field: Field) -> bytes:
        index = STATIC_FIELD.get(field) or self._table.find(field)
        if index:
            return encode_integer(index, 7, _INDEXED)
        name, value = field
        if self._should_index(field):
            self._table.add(field)
            self.version += 1
            bits = 6
            first = _LITERAL_TO_INDEX
        else:
            bits = 4
            first = 0
        index = STATIC_NAME.get(name, 0)
        prefix = encode_integer(index, bits, first)
        return prefix + self._string(value) if index else prefix + self._string(name, value)

    def _should_index(self, field: Field) -> bool:
        size = len(field[0]) + len(field[1]) + ENTRY_OVERHEAD
        return field in self._indexable and size <= self._table.limit

    @staticmethod
    def _string(*texts: bytes) -> bytes:
        out = b""
        for text in texts:
            if huffman.encoded_length(text) < len(text):
                huffman_coded = huffman.encode(text)
                out += encode_integer(len(huffman_coded), 7, _HUFFMAN_CODED) + huffman_coded
            else:
                out += encode_integer(len(text), 7) + text
        return out
