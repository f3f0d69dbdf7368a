"""A minimal Kconfig reader, used to explain why a symbol has its value.

For each symbol it records the location, the prompt, the symbols that select it, and the
dependencies, including those of enclosing `menu`, `if` and `choice` blocks. It skips defaults,
ranges and help texts, and does not evaluate macros.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from tools.kernel import expr
from tools.kernel.errors import KconfigError
from tools.kernel.expr import Expr

_TYPES = ("bool", "tristate", "int", "hex", "string", "prompt")
"""The keywords that a prompt can follow, as in `bool "Text" if CONDITION`."""
_PROMPT = re.compile(r"(?:\"(?:[^\"\\]|\\.)*\"|'(?:[^'\\]|\\.)*')(?:\s+if\s+(?P<cond>.*))?")
_OPENERS = ("menu", "choice", "if")
_IGNORED = ("mainmenu", "comment")


@dataclass(slots=True)
class Definition:
    """One `config` block. A symbol can have several.

    Attributes:
        depends: expressions that must all be true.
        prompt: whether the user can set the symbol.
        prompt_if: the condition under which the prompt is visible.
        choice: the ID of the enclosing `choice` block.
    """

    symbol: str
    location: str
    depends: list[Expr] = field(default_factory=list)
    prompt: bool = False
    prompt_if: Expr | None = None
    choice: int | None = None


@dataclass(frozen=True, slots=True)
class Select:
    """A `select` statement: `selector` forces a symbol to y if `condition` is true."""

    selector: str
    condition: Expr | None


@dataclass(frozen=True, slots=True)
class Tree:
    """The definitions and `select` statements of a kernel source tree, by symbol."""

    definitions: Mapping[str, tuple[Definition, ...]]
    selects: Mapping[str, tuple[Select, ...]]


def load(root: Path, arch: str = "x86") -> Tree:
    """Read `root/Kconfig` and all the files that it includes.

    Raises:
        KconfigError: a file is missing, or an expression is malformed.
    """
    reader = _Reader(root, arch)
    reader.file("Kconfig")
    return Tree(
        {name: tuple(found) for name, found in reader.definitions.items()},
        {name: tuple(found) for name, found in reader.selects.items()},
    )


@dataclass(slots=True)
class _Scope:
    """An enclosing `menu`, `if` or `choice` block."""

    kind: str
    depends: list[Expr] = field(default_factory=list)
    choice: int | None = None


class _Reader:
    """A parser that follows `source` statements in the same order as Kconfig."""

    def __init__(self, root: Path, arch: str) -> None:
        self._root = root
        self._arch = arch
        self.definitions: dict[str, list[Definition]] = {}
        self.selects: dict[str, list[Select]] = {}
        self._scopes: list[_Scope] = []
        # The block to which attributes such as `depends on` apply.
        self._current: Definition | _Scope | None = None
        self._choices = 0

    def file(self, name: str) -> None:
        try:
            text = (self._root / name).read_text("utf-8", "replace")
        except OSError as error:
            raise KconfigError(f"{name}: {error.strerror}") from error
        for number, line in _statements(text):
            try:
                self._statement(line, f"{name}:{number}")
            except KconfigError as error:
                raise KconfigError(f"{name}:{number}: {error.message}") from error

    def _statement(self, line: str, location: str) -> None:
        word, _, rest = line.partition(" ")
        rest = rest.strip()
        if word in ("config", "menuconfig"):
            self._define(rest, location)
        elif word in _OPENERS:
            self._open(word, rest)
        elif word in ("endmenu", "endchoice", "endif"):
            if self._scopes:
                self._scopes.pop()
            self._current = None
        elif word == "source":
            self.file(rest.strip("\"'").replace("$(SRCARCH)", self._arch))
        elif word in _IGNORED:
            self._current = None
        else:
            self._attribute(word, rest)

    def _define(self, symbol: str, location: str) -> None:
        inherited = [condition for scope in self._scopes for condition in scope.depends]
        choice = next((s.choice for s in reversed(self._scopes) if s.kind == "choice"), None)
        definition = Definition(symbol, location, inherited, choice=choice)
        self.definitions.setdefault(symbol, []).append(definition)
        self._current = definition

    def _open(self, word: str, rest: str) -> None:
        scope = _Scope(word)
        if word == "if":
            scope.depends.append(expr.parse(rest))
        if word == "choice":
            self._choices += 1
            scope.choice = self._choices
        self._scopes.append(scope)
        self._current = scope

    def _attribute(self, word: str, rest: str) -> None:
        current = self._current
        if current is not None and word == "depends" and rest.startswith("on "):
            current.depends.append(expr.parse(rest.removeprefix("on ")))
        elif isinstance(current, Definition) and word in _TYPES:
            self._prompt(current, rest)
        elif isinstance(current, Definition) and word == "select":
            target, condition = _conditional(rest)
            self.selects.setdefault(target, []).append(Select(current.symbol, condition))

    @staticmethod
    def _prompt(definition: Definition, rest: str) -> None:
        match = _PROMPT.fullmatch(rest)
        if match:
            definition.prompt = True
            definition.prompt_if = expr.parse(match["cond"]) if match["cond"] else None


def _conditional(rest: str) -> tuple[str, Expr | None]:
    target, _, condition = rest.partition(" if ")
    return target.strip(), expr.parse(condition) if condition else None


def _statements(text: str) -> Iterator[tuple[int, str]]:
    """Yield (line number, logical line), joining continuations and dropping comments and help."""
    is_help_text: Callable[[str], bool] | None = None
    pending = ""
    start = 0
    for number, raw in enumerate(text.expandtabs(8).split("\n"), 1):
        if is_help_text is not None and is_help_text(raw):
            continue
        is_help_text = None
        if pending:  # The previous line ended with a backslash.
            line = raw
        else:
            line = _without_comment(raw)
            start = number
        pending += line.rstrip().removesuffix("\\") + " "
        if line.rstrip().endswith("\\"):
            continue
        statement = " ".join(pending.split())
        pending = ""
        if statement in ("help", "---help---"):
            is_help_text = _help_skipper()
        elif statement:
            yield start, statement


def _help_skipper() -> Callable[[str], bool]:
    """Return a predicate for help text: lines that are blank or indented like its first line."""
    indent: int | None = None

    def skip(raw: str) -> bool:
        nonlocal indent
        if not raw.strip():
            return True
        depth = len(raw) - len(raw.lstrip())
        if indent is None:
            indent = depth
            return depth > 0
        return depth >= indent and indent > 0

    return skip


def _without_comment(line: str) -> str:
    quote = ""
    for index, char in enumerate(line):
        if quote:
            quote = "" if char == quote else quote
        elif char in "\"'":
            quote = char
        elif char == "#" and (index == 0 or line[index - 1].isspace()):
            return line[:index]
    return line
