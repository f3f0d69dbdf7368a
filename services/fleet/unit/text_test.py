"""Tests that unit files are parsed, normalized and hashed as in fleet 1.0."""

from hashlib import sha1

import pytest

from services.fleet.unit import UnitError, dump, parse, unit
from services.fleet.unit.text import joined

HELLO = """\
[Unit]
Description=Hello World

[Service]
ExecStart=/bin/bash -c "while true; do echo \\"Hello, world\\"; sleep 1; done"
"""


def test_hash_matches_fleet_1_0():
    stored = dump(parse(HELLO))
    assert stored == HELLO
    assert sha1(stored.encode()).hexdigest() == "e55c0aeb44ba0b68004ceb8a200e685194448b45"


STORED = {
    "empty": ("", ""),
    "only comments": ("# a\n; b\n", ""),
    "comments are removed": ("# a\n[Unit]\n; b\nA=1 # c\n", "[Unit]\nA=1 # c\n"),
    "continued comment": ("[Unit]\n# a \\\nA=1\nB=2\n", "[Unit]\nB=2\n"),
    "whitespace is stripped": ("  [Unit]  \n\n\n  A  =  1  \n", "[Unit]\nA=1\n"),
    "repeated sections are merged": (
        "[A]\na=1\n[B]\nb=2\n[A]\na=3\n",
        "[A]\na=1\na=3\n\n[B]\nb=2\n",
    ),
    "empty section is removed": ("[A]\n[B]\nb=2", "[B]\nb=2\n"),
    "no final newline": ("[A]\na=1", "[A]\na=1\n"),
    "continuation lines are kept": (
        "[A]\na=1 \\\n  2 \\\n  3\nb=4\n",
        "[A]\na=1 \\\n  2 \\\n  3\nb=4\n",
    ),
    "continuation before a blank line": ("[A]\na=1 \\\n\nb=2\n", "[A]\na=1 \\\n\nb=2\n"),
    "continuation at end of file": ("[A]\na=1 \\", "[A]\na=1 \\\n\n"),
    "backslash inside": ("[A]\na=1 \\n 2\nb=3\n", "[A]\na=1 \\n 2\nb=3\n"),
    "empty value": ("[A]\nExecStart=\n", "[A]\nExecStart=\n"),
    "equals in value": ("[A]\na=b=c\n", "[A]\na=b=c\n"),
    "byte-order mark and CRLF": ("\ufeff[A]\r\na=1 \\\r\n  2\r\n", "[A]\na=1 \\\n  2\n"),
    "no-break space": ("[A]\na=\u00a01\u00a0\n", "[A]\na=1\n"),
    "control characters stay": ("[A]\na=\x1c1\n", "[A]\na=\x1c1\n"),
    "longest line": (f"[A]\na={'x' * 2045}\n", f"[A]\na={'x' * 2045}\n"),
}


@pytest.mark.parametrize(("text", "stored"), STORED.values(), ids=STORED)
def test_normalized_form(text, stored):
    assert dump(parse(text)) == stored
    assert dump(parse(stored)) == stored


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("A=1\n[Unit]\n", 1, "before the first section"),
        ("[Unit\nA=1\n", 1, "unterminated section header"),
        ("[Unit] A=1\n", 1, "follows the section"),
        ("[Unit]\n\n# c\njust words\n", 4, "is not a valid option"),
        ("[Unit]\n=1\n", 2, "is not a valid option"),
        (f"[A]\na={'x' * 2046}\n", 2, "line too long (max 2048 bytes)"),
        (f"[A]\na={'é' * 1100}\n", 2, "line too long (max 2048 bytes)"),
        ("[A]\n" + "a=1\n" * (1 << 18), 0, "larger than 1 MiB"),
    ],
)
def test_invalid_unit_files_are_rejected(text, line, message):
    with pytest.raises(UnitError) as caught:
        parse(text)
    assert caught.value.line == line
    assert message in caught.value.message and caught.value.hint
    assert caught.value.render().startswith(f"line {line}: " if line else "the unit file")


SOURCES = {
    "a comment does not continue": ("#a=1 \\\nb=2\n", "b=2\n"),
    "comment in a command": ("a=1 \\\n  # c\n; d\n  2\nb=3\n", "a=1 \\\n  2\nb=3\n"),
    "commented argument keeps its hash": ("a=1 \\\n# c \\\n  2\n", "a=1 \\\n# c \\\n  2\n"),
    "comment before a blank line": ("a=1 \\\n# c\n\nb=2\n", "a=1 \\\n\nb=2\n"),
    "long comment": (f"#{'x' * 3000}\na=1\n", "a=1\n"),
}


@pytest.mark.parametrize(("text", "stored"), SOURCES.values(), ids=SOURCES)
def test_a_users_file_is_read_as_systemd_reads_it(text, stored):
    contents = unit("a.service", f"[A]\n{text}", source=True).contents
    assert contents == dump(parse(contents)) == f"[A]\n{stored}"


def test_long_line_is_folded_without_changing_its_meaning():
    command = "/bin/echo" + " word  'two words' #x a\\ b" * 200
    (option,) = parse(unit("a.service", f"[A]\na={command}\n", source=True).contents)
    assert joined(option.value) == command
