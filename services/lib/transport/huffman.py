"""Huffman coding of HPACK strings (RFC 7541, section 5.2).

The decoder is a state machine that consumes four bits at a time. No code is shorter than five bits,
so a nibble completes at most one symbol. The transition table, about 4,000 entries, is built on
first use.
"""

from __future__ import annotations

from functools import cache

from services.lib.transport.errors import HpackError
from services.lib.transport.huffman_table import EOS, LENGTHS, codes

_FAIL = -1
_CODES = codes()


def encode(text: bytes) -> bytes:
    """Huffman-encode `text`, and pad it with one bits to a byte boundary."""
    bits = 0
    length = 0
    for byte in text:
        bits = (bits << LENGTHS[byte]) | _CODES[byte]
        length += LENGTHS[byte]
    pad = -length % 8
    ones = (1 << pad) - 1
    return ((bits << pad) | ones).to_bytes((length + pad) // 8, "big")


def encoded_length(text: bytes) -> int:
    """Return the length of `encode(text)` without encoding it."""
    return (sum(LENGTHS[byte] for byte in text) + 7) // 8


def decode(data: bytes) -> bytes:
    """Decode a Huffman-encoded string.

    Raises:
        HpackError: the string contains EOS, or its padding is longer than seven bits or not all
            ones.
    """
    next_states, emitted, is_accepting = _tables()
    out = bytearray()
    state = 0
    for byte in data:
        entry = (state << 4) | (byte >> 4)
        symbol = emitted[entry]
        if symbol >= 0:
            out.append(symbol)
        state = next_states[entry]
        if state < 0:
            raise HpackError("Huffman string contains EOS")
        entry = (state << 4) | (byte & 0x0F)
        symbol = emitted[entry]
        if symbol >= 0:
            out.append(symbol)
        state = next_states[entry]
        if state < 0:
            raise HpackError("Huffman string contains EOS")
    if not is_accepting[state]:
        raise HpackError("invalid Huffman padding")
    return bytes(out)


@cache
def _tables() -> tuple[list[int], list[int], list[bool]]:
    """Build the decoder's tables: next state, emitted symbol (or -1), and accepting states.

    The first two are indexed by `state << 4 | nibble`. A state stands for the bits read so far of
    the current code, with a leading 1 bit, so 1 is the initial state. Only EOS has no next state.
    """
    symbols = {(1 << LENGTHS[byte]) | _CODES[byte]: byte for byte in range(EOS)}
    # The states are all proper prefixes of the codes.
    states = sorted({code >> n for code in symbols for n in range(1, code.bit_length())})
    index_of = {state: index for index, state in enumerate(states)}
    next_states: list[int] = []
    emitted: list[int] = []
    for state in states:
        for nibble in range(16):
            prefix, symbol = _after_nibble(state, nibble, symbols)
            next_states.append(index_of.get(prefix, _FAIL))
            emitted.append(symbol)
    # A string may end after up to seven one bits of padding.
    padded = {(1 << size) - 1 for size in range(1, 9)}
    return next_states, emitted, [state in padded for state in states]


def _after_nibble(state: int, nibble: int, symbols: dict[int, int]) -> tuple[int, int]:
    """Return the bits of the unfinished code, and the symbol that the nibble ends, or -1."""
    prefix = state
    symbol = -1
    for shift in (3, 2, 1, 0):
        bit = (nibble >> shift) & 1
        prefix = (prefix << 1) | bit
        if prefix in symbols:
            symbol = symbols[prefix]
            prefix = 1
    return prefix, symbol
