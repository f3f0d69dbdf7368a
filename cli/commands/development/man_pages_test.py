"""Tests of the man pages that are generated from the help texts."""

import re
from pathlib import Path

import click

from cli.app import strake
from cli.command_table import COMMANDS
from cli.commands.development.man_pages import pages
from cli.testkit import call

REQUEST = re.compile(r"\.(TH|SH|PP|TP|B|nf|fi)\b")


def test_every_command_has_a_page(tmp_path: Path) -> None:
    done = call("man-pages", "--directory", str(tmp_path))
    names = {path.name for path in (tmp_path / "man1").iterdir()}
    assert f"wrote {len(names)} pages to" in done.output
    assert {"strake.1", "strake-try-cluster.1", *(f"strake-{name}.1" for name in COMMANDS)} <= names


def test_pages_have_all_sections_and_no_stray_troff_requests() -> None:
    for name, text in pages(strake, "strake"):
        for part in ("NAME", "SYNOPSIS", "DESCRIPTION", "OPTIONS"):
            assert f"\n.SH {part}\n" in text, name
        assert all(REQUEST.match(line) for line in text.splitlines() if line[:1] in (".", "'")), (
            name
        )


def test_troff_special_characters_are_escaped() -> None:
    @click.command()
    @click.option("--size", help=r"As C:\\new, or 'so'.")
    def odd() -> None:
        """.TH is no request here.

        \b
        'two lines
        that stay two
        """

    text = dict(pages(odd, "odd"))["odd"]
    assert "\\&.TH is no request here.\n" in text
    assert ".nf\n\\&'two lines\nthat stay two\n.fi\n" in text
    assert r"C:\e\enew" in text
