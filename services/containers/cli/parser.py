"""argparse, with the habits of the Go library that geard used."""

from __future__ import annotations

import argparse
import inspect
from collections.abc import Sequence
from typing import NoReturn

from services.lib.cli.values import boolean
from services.lib.errors import StrakeError


class UsageError(StrakeError):
    """The command line is malformed. The exit status is 2."""


class Parser(argparse.ArgumentParser):
    """Accepts flags between arguments, and `--flag=true` or `--flag=false` for a switch."""

    def __init__(self, prog: str, description: str | None) -> None:
        super().__init__(prog, description=description, allow_abbrev=False, formatter_class=_Help)
        self._takes_command = False
        self._names_before_command = 0

    def add_command(self, *, after: int = 0) -> None:
        """Declare `args.command`, which has the words after `--`.

        With `after`, the command also begins without `--`, after that many positional arguments.
        """
        self._takes_command = True
        self._names_before_command = after
        self.set_defaults(command=[])

    def error(self, message: str) -> NoReturn:
        raise UsageError(message, "see the usage", command=f"{self.prog} --help")

    def parse(self, words: Sequence[str]) -> argparse.Namespace:
        """Parse a command line.

        argparse cannot handle the command at the end, or `--switch=BOOLEAN`. So these are taken out
        of the words first, and are set on its result afterwards.
        """
        for_argparse: list[str] = []
        overrides: dict[str, object] = {}
        positionals_seen = 0
        awaits_value = False
        for index, word in enumerate(words):
            if not awaits_value and not word.startswith("-"):
                positionals_seen += 1
            if 0 < self._names_before_command < positionals_seen:
                overrides["command"] = list(words[index:])
                break
            if word == "--" and self._takes_command:
                overrides["command"] = list(words[index + 1 :])
                break
            if word == "--":
                for_argparse += words[index:]
                break
            flag, equals, value = word.partition("=")
            action = self._option_string_actions.get(flag)
            awaits_value = bool(action and action.nargs != 0 and not equals)
            if equals and action and action.nargs == 0 and isinstance(action.const, bool):
                # `const` is what the bare switch stores. `=false` stores the opposite.
                overrides[action.dest] = action.const == self._switch_value(flag, value)
            else:
                for_argparse.append(word)
        args = self._run_argparse(for_argparse)
        vars(args).update(overrides)
        return args

    def _switch_value(self, flag: str, value: str) -> bool:
        try:
            return boolean(value)
        except ValueError:
            self.error(f"{flag} must be true or false, not {value!r}")

    def _run_argparse(self, words: list[str]) -> argparse.Namespace:
        takes_rest = any(action.nargs == argparse.REMAINDER for action in self._actions)
        return self.parse_args(words) if takes_rest else self.parse_intermixed_args(words)


class _Help(argparse.RawDescriptionHelpFormatter):
    def __init__(self, prog: str) -> None:
        # With a fixed width, argparse does not import shutil on every start.
        super().__init__(prog, max_help_position=34, width=100)

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        return super()._fill_text(inspect.cleandoc(text), width, indent)
