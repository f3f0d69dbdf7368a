"""Parses cloud-init's `bootcmd` and `runcmd`.

The entries of a list are the lines of one shell script. A string is shell code, and a list is a
command with its arguments. A later entry can depend on an earlier one, such as `cd`, so one invalid
entry skips the whole list.
"""

from __future__ import annotations

from collections.abc import Iterator

from services.config.cloudconfig.values import Record, Report
from services.config.desired import Command, Frequency, Script
from services.lib.text.yamltext import Mapping, Node, Scalar, Sequence


class _InvalidCommandError(Exception):
    def __init__(self, line: int, reason: str) -> None:
        super().__init__(reason)
        self.line = line


def read(config: Record, report: Report) -> Iterator[Script]:
    """Yield the scripts for `bootcmd` and `runcmd`."""
    for name, frequency in (("bootcmd", Frequency.BOOT), ("runcmd", Frequency.INSTANCE)):
        try:
            commands = tuple(command for node in config.nodes(name) for command in _commands(node))
        except _InvalidCommandError as error:
            report.skip(error.line, f"all of {name}", str(error))
            continue
        if commands:
            yield Script(name, frequency, commands, early=name == "bootcmd")


def _commands(node: Node) -> Iterator[Command]:
    if not isinstance(node, Sequence):
        raise _InvalidCommandError(node.line, 'it must be a list: put "- " before each command')
    for item in node.items:
        if isinstance(item, Sequence):
            if item.items:
                yield Command(" ".join(_quoted(_text(word)) for word in item.items), item.line)
        elif not (isinstance(item, Scalar) and item.null):
            yield Command(_text(item), item.line)


def _text(node: Node) -> str:
    if isinstance(node, Mapping):
        raise _InvalidCommandError(node.line, 'a command that contains ": " must be in quotes')
    if isinstance(node, Sequence):
        raise _InvalidCommandError(node.line, "an argument must be a string, not a list")
    if node.tag:
        raise _InvalidCommandError(node.line, f"the YAML tag {node.tag} was not resolved")
    if "\0" in node.text:
        raise _InvalidCommandError(node.line, "a command cannot contain a NUL character")
    return node.text


def _quoted(word: str) -> str:
    """Quote a word even if it looks harmless: the shell gives `if` and `A=b` a meaning."""
    return "'" + word.replace("'", "'\\''") + "'"
