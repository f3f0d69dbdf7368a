"""Tests that every `./strake` command in the docs and help texts parses."""

import re
import shlex
import textwrap
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from cli.app import strake
from cli.command_table import COMMANDS
from cli.hints import resolve_command

ROOT = Path(__file__).resolve().parents[1]

_IN_TEXT = re.compile(r"`(?:source <\()?(\./strake [^`]+?)\)?`")
_IN_BLOCK = re.compile(r"^    (?:[A-Z_]+=\S+ )*(\./strake .+)$", re.MULTILINE)
_FENCED = re.compile(r"^ *```\w[\w ]*\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
_IN_FENCED = re.compile(r"^ *(?:\$ )?(?:[A-Z_]+=\S+ )*(\./strake .+)$", re.MULTILINE)
_END = re.compile(r"  | #| [|<>&]")
"""The end of a command: a remark, a comment or a shell operator."""


def _commands(text: str) -> Iterator[str]:
    fenced = _IN_FENCED.findall("".join(_FENCED.findall(text)))
    for found in (*_IN_TEXT.findall(text), *_IN_BLOCK.findall(text), *fenced):
        yield _END.split(found)[0]


def _help(command: click.Command) -> Iterator[str]:
    """Yield the help texts of a command and its subcommands, and their examples as blocks."""
    yield command.help or ""
    for examples in re.findall(r"^\x08\n(?:.+\n?)+", command.help or "", flags=re.MULTILINE):
        yield textwrap.indent(examples, "    ")
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            found = command.get_command(context, name)
            assert found is not None
            yield from _help(found)


def _pages() -> dict[str, str]:
    paths = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
    # The generated help pages repeat the help texts, which are checked below.
    paths = [path for path in paths if path.parent.name != "commands"]
    pages = {path.relative_to(ROOT).as_posix(): path.read_text("utf-8") for path in paths}
    return pages | {f"--help of {name}": "\n".join(_help_of(name)) for name in COMMANDS}


def _help_of(name: str) -> Iterator[str]:
    command = strake.get_command(click.Context(strake), name)
    assert command is not None
    return _help(command)


def _usage_error(text: str) -> str:
    """Return a command's usage error, or an empty string. Brackets mark optional parts."""
    words = shlex.split(re.sub(r"\[[^]]*\]", "", text).replace("…", "").rstrip("\\"))[1:]
    if words[0].startswith("-"):
        return ""
    command, left = resolve_command(words)
    if command is None and words[1:2] and words[1].startswith("--"):
        group, left = resolve_command(words[:1])[0], words[1:]
        if getattr(group, "invoke_without_command", False):
            command = click.Command(words[0], params=group.params)
    if command is None:
        return "no such command"
    if isinstance(command, click.Group) or not left or left == ["--help"]:
        return ""  # only a mention, or a request for help
    try:
        command.make_context(text, left)
    except click.BadParameter as error:
        return "" if "does not exist" in error.message else error.format_message()
    except click.UsageError as error:
        return error.format_message()
    return ""


@pytest.mark.parametrize(("page", "text"), _pages().items(), ids=lambda each: each[:30])
def test_documented_commands_parse(page: str, text: str) -> None:
    found = {command: _usage_error(command) for command in _commands(text)}
    assert {command: fault for command, fault in found.items() if fault} == {}


def test_commands_are_found() -> None:
    assert "./strake boot" in _commands(_pages()["README.md"])
    assert "./strake doctor" in _commands(_pages()["README.md"])
    commands = _commands(_pages()["docs/start/quick-start.md"])
    assert "./strake config check dist/demo.bu" in commands
