"""Tests of `gotext` against values that Go printed."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.lib.text import gotext


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b"", '""'),
        (b"plain", '"plain"'),
        (b'a"b\\c', r'"a\"b\\c"'),
        (b"\x00\x01\x7f", r'"\x00\x01\x7f"'),
        (b"\a\b\f\n\r\t\v", r'"\a\b\f\n\r\t\v"'),
        ("é→".encode(), '"é→"'),
        (b"\xff\xc3", r'"\xff\xc3"'),
        ("\u00a0\u2028".encode(), r'"\u00a0\u2028"'),
        ("\U000e0001".encode(), r'"\U000e0001"'),
    ],
)
def test_quote(data: bytes, text: str) -> None:
    assert gotext.quote(data) == text


@given(st.binary())
def test_quote_round_trip(data: bytes) -> None:
    assert gotext.unquote(gotext.quote(data).encode() + b" rest") == (data, b" rest")


@pytest.mark.parametrize(
    ("data", "value", "rest"),
    [
        (b'"a\\x41\\101\\u00e9"', "aAAé".encode(), b""),
        (b"`a\\nb`) = 1", b"a\\nb", b") = 1"),
    ],
)
def test_unquote(data: bytes, value: bytes, rest: bytes) -> None:
    assert gotext.unquote(data) == (value, rest)


@pytest.mark.parametrize("data", [b"a", b'"a', b'"\\q"', b'"\\777"', b'"\\ud800"', b"`a", b'"\n"'])
def test_unquote_rejects(data: bytes) -> None:
    with pytest.raises(gotext.GoError):
        gotext.unquote(data)


@pytest.mark.parametrize(
    ("text", "base", "signed", "value"),
    [
        ("12", 10, True, 12),
        ("-12", 10, True, -12),
        ("+3", 10, True, 3),
        ("ff", 16, False, 255),
        ("7fffffffffffffff", 16, True, 2**63 - 1),
        ("FFFFFFFFFFFFFFFF", 16, False, 2**64 - 1),
        ("0x10", 0, True, 16),
        ("010", 0, True, 8),
        ("1_000", 0, True, 1000),
    ],
)
def test_parse_int(text: str, base: int, signed: bool, value: int) -> None:
    assert gotext.parse_int(text, base, signed=signed) == value


@pytest.mark.parametrize(
    ("text", "base", "signed", "message"),
    [
        ("zz", 16, True, 'strconv.ParseInt: parsing "zz": invalid syntax'),
        ("", 10, True, 'strconv.ParseInt: parsing "": invalid syntax'),
        (" 1", 10, True, 'strconv.ParseInt: parsing " 1": invalid syntax'),
        ("1_0", 10, True, 'strconv.ParseInt: parsing "1_0": invalid syntax'),
        ("٣", 10, True, 'strconv.ParseInt: parsing "٣": invalid syntax'),
        ("-1", 16, False, 'strconv.ParseUint: parsing "-1": invalid syntax'),
        (
            "8000000000000000",
            16,
            True,
            'strconv.ParseInt: parsing "8000000000000000": value out of range',
        ),
    ],
)
def test_parse_int_rejects(text: str, base: int, signed: bool, message: str) -> None:
    with pytest.raises(gotext.GoError) as caught:
        gotext.parse_int(text, base, signed=signed)
    assert str(caught.value) == message


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("a<b>&c", r'"a\u003cb\u003e\u0026c"'),
        ("\n\t\b\f\x01\x7f", '"\\n\\t\\b\\f\\u0001\x7f"'),
        ("é\u2028", '"é\\u2028"'),
    ],
)
def test_json_string(text: str, shown: str) -> None:
    assert gotext.json_string(text) == shown
