"""Tests of the TOML reader, including typical mistakes in hand-edited files."""

from __future__ import annotations

import datetime
import tomllib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.lib.errors import StrakeError
from services.lib.text import toml
from services.lib.text.textfile import TextError
from services.lib.text.toml import StringFormat

GOOD = """
name = "box"
size = 3
on = true
day = 2026-01-01
labels = ["a", "b"]
[urls]
home = "x"
[[row]]
name = "one"
[[row]]
name = "two"
[why]
curl = "fetches"
bash = ""
[ids]
root = 1
"""
WORD = StringFormat("[a-z]+", "a word")


def read(text: str) -> list[object]:
    with toml.parse(text, "t.toml") as top:
        return [
            top.string("name", WORD),
            top.integer("size", minimum=1),
            top.boolean("on"),
            top.date("day"),
            top.strings("labels", WORD),
            top.table("urls").fields("home"),
            [row.string("name") for row in top.table_array("row", "name", required=True)],
            top.table("why", required=False).mapping(),
            top.table("ids", required=False).integer_mapping(1, 9),
            top.string("more", default=""),
        ]


def test_every_kind_of_value() -> None:
    assert read(GOOD) == [
        "box",
        3,
        True,
        datetime.date(2026, 1, 1),
        ("a", "b"),
        {"home": "x"},
        ["one", "two"],
        {"curl": "fetches", "bash": ""},
        {"root": 1},
        "",
    ]


@pytest.mark.parametrize(
    ("old", "new", "message", "hint"),
    [
        ('name = "box"', 'nam = "box"', "name is missing", "is nam a typo?"),
        ('name = "box"', 'name = "Box"', "name = 'Box'", "expected a word"),
        ('name = "box"', "name = 1", "name must be a string", ""),
        ('name = "box"', 'name = "box"\nx = 1', "unknown key x", "known: day, ids, labels"),
        ('name = "box"', 'name = "box"\n"" = 1', "a key is empty", "give it a name"),
        ("size = 3", "size = 0", "size = 0 must be an integer, at least 1", ""),
        ("size = 3", "size = true", "size must be an integer", ""),
        ("on = true", "on = 1", "on must be true or false", ""),
        ("2026-01-01", "2026-01-01T00:00:00Z", "day must be a date such as 2026-01-01", ""),
        ('["a", "b"]', '["a", "B"]', "labels: item 2 is 'B'", "expected a word"),
        ('["a", "b"]', '["", "b"]', "labels: item 1 is ''", "expected a word"),
        ('["a", "b"]', '["a", 2]', "labels: item 2 is 2", "expected a word"),
        ('["a", "b"]', '"a"', "labels must be a list of strings", ""),
        ('home = "x"', 'hom = "x"', "urls: home is missing", "is hom a typo?"),
        ('home = "x"', 'home = " "', "urls: home = ' '", "expected a non-empty string"),
        ('home = "x"', 'home = "x"\nz = 1', "urls: unknown key z", "known: home"),
        ('name = "two"', 'name = "two"\nz = 1', "row two: unknown key z", "known: name"),
        ('name = "two"', 'z = "two"', "row 2: name is missing", ""),
        ('name = "two"', 'name = "two"\n" " = 1', "row two: a key is empty", "give it a name"),
        ('[[row]]\nname = "one"\n[[row]]', "[row]", "row must be written as [[row]]", ""),
        ('curl = "fetches"', "curl = 1", "why: curl must be a string", ""),
        ('curl = "fetches"', '"" = "fetches"', "why: a key is empty", ""),
        ("root = 1", "root = 10", "ids: root = 10 must be at most 9", ""),
    ],
)
def test_errors_name_the_file_and_key(old: str, new: str, message: str, hint: str) -> None:
    assert old in GOOD
    with pytest.raises(TextError) as raised:
        read(GOOD.replace(old, new))
    assert raised.value.message == f"t.toml: {message}"
    assert raised.value.hint.startswith(hint)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a\u00a0= 1", "U+00A0, NO-BREAK SPACE (at line 1, column 2): remove it, or type an"),
        ("a = [1,\u00a02]", "U+00A0, NO-BREAK SPACE (at line 1, column 8)"),
        ("\n\u200ba = 1", "U+200B, ZERO WIDTH SPACE (at line 2, column 1): remove it"),
        ("a = 1\n\ufeffb = 1", "U+FEFF, ZERO WIDTH NO-BREAK SPACE (at line 2, column 1)"),
        ("a = \u201cx\u201d", "U+201C, LEFT DOUBLE QUOTATION MARK (at line 1, column 5): type a"),
        ('a = "x\u201d', "U+201D, RIGHT DOUBLE QUOTATION MARK (at line 1, column 7): type a"),
        ("a \uff1d 1", "U+FF1D, FULLWIDTH EQUALS SIGN (at line 1, column 3): type = instead"),
        ("über = 1", "U+00FC, LATIN SMALL LETTER U WITH DIAERESIS (at line 1, column 1): put"),
        ('a = "\x1b"', "U+001B, a control character (at line 1, column 6)"),
        ("```toml\na = 1\n```\n", "a Markdown fence (at line 1, column 1): remove both"),
        ("a = 1\n~~~\n", "a Markdown fence (at line 2, column 1): remove both"),
        ("a = 1\n<<<<<<< HEAD\n", "a merge conflict marker (at line 2, column 1): choose"),
        (
            r'a = "C:\dir"',
            r"a backslash (at line 1, column 10): write \\, or put the string in single",
        ),
        (r'a = "C:\Users"', "a backslash (at line 1, column 10): write"),
        ("a = x", "invalid value (at line 1, column 5): put strings in quotes"),
        ('a = "x', "unterminated string (at line 1, column 7)"),
        ("a = 1\na = 2", "duplicate key (at line 2, column 6)"),
    ],
)
def test_syntax_errors_are_explained(text: str, message: str) -> None:
    with pytest.raises(TextError) as raised:
        toml.parse(text, "t.toml")
    assert raised.value.message.startswith(f"t.toml: {message}")


def test_special_characters_in_strings_are_preserved() -> None:
    with toml.parse('\ufeffa = "\u201cx\u201d\u00a0\u200d"\r\n', "t") as top:
        assert top.string("a") == "\u201cx\u201d\u00a0\u200d"


def test_custom_error_class_and_ignored_keys() -> None:
    class BoxError(StrakeError):
        pass

    with toml.parse("a = 1\nb = 2", "t", BoxError) as top:
        top.ignore("b")
        assert top.integer("a") == 1
    with pytest.raises(BoxError, match="t: unknown key b"), toml.parse("b = 2", "t", BoxError):
        pass


@given(st.text())
def test_quote_round_trip(text: str) -> None:
    assert tomllib.loads(f"a = {toml.quote(text)}") == {"a": text}


def test_a_number_with_thousands_of_digits_names_its_line() -> None:
    with pytest.raises(TextError, match=r"^t: a number is too long \(at line 2\)"):
        toml.parse(f"a = 1\nb = {'7' * 5000}", "t")


def test_a_hexadecimal_number_that_is_too_long_to_print_is_refused() -> None:
    with pytest.raises(TextError, match="a must be an integer of at most 64 bits"):
        toml.parse(f"a = 0x{'f' * 5000}", "t").integer_mapping(0, 10)
