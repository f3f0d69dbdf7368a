"""Kconfig dependency expressions, evaluated in three-valued logic.

`||` has the lowest precedence, then `&&`, then `!`. The operands of a comparison are symbols or
quoted constants. A symbol is true if its value is y or m. Macros that need a compiler or a shell,
such as `$(cc-option,-mfoo)`, evaluate to unknown.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from tools.kernel.errors import KconfigError

Truth = bool | None
"""True, False, or None for unknown."""

_TOKEN = re.compile(r"\s*(&&|\|\||!=|<=|>=|[!=<>()]|\"[^\"]*\"|'[^']*'|[A-Za-z0-9_\-./]+)")
_CONSTANT_OR_MACRO = re.compile(r"[\"'$]|-?\d+$|0x[0-9a-fA-F]+$")


@dataclass(frozen=True, slots=True)
class Atom:
    """A symbol, a constant (kept with its quotes), or a macro call (starts with `$(`)."""

    text: str

    def __str__(self) -> str:
        return self.text


@dataclass(frozen=True, slots=True)
class Not:
    """`!operand`"""

    operand: Expr

    def __str__(self) -> str:
        inner = f"({self.operand})" if isinstance(self.operand, And | Or) else f"{self.operand}"
        return f"!{inner}"


@dataclass(frozen=True, slots=True)
class Compare:
    """`left operator right`"""

    left: Atom
    operator: str
    right: Atom

    def __str__(self) -> str:
        return f"{self.left}{self.operator}{self.right}"


@dataclass(frozen=True, slots=True)
class And:
    """`left && right`"""

    left: Expr
    right: Expr

    def __str__(self) -> str:
        return " && ".join(
            f"({e})" if isinstance(e, Or) else f"{e}" for e in (self.left, self.right)
        )


@dataclass(frozen=True, slots=True)
class Or:
    """`left || right`"""

    left: Expr
    right: Expr

    def __str__(self) -> str:
        return f"{self.left} || {self.right}"


Expr = Atom | Not | Compare | And | Or


def parse(text: str) -> Expr:
    """Parse an expression. Raises KconfigError if it is malformed."""
    parser = _Parser(tuple(_tokens(text)), text)
    return parser.parse()


def evaluate(expr: Expr, config: Mapping[str, str]) -> Truth:
    """Evaluate an expression against a configuration. None means unknown."""
    match expr:
        case Atom(text):
            return _atom_truth(text, config)
        case Not(operand):
            inner = evaluate(operand, config)
            return None if inner is None else not inner
        case And(left, right):
            return _join(evaluate(left, config), evaluate(right, config), dominant=False)
        case Or(left, right):
            return _join(evaluate(left, config), evaluate(right, config), dominant=True)
        case Compare(left, operator, right):
            return _compare(
                _atom_value(left.text, config),
                operator,
                _atom_value(right.text, config),
            )


def unmet(expr: Expr, config: Mapping[str, str]) -> tuple[Expr, ...]:
    """Return the operands of the top-level `&&` that are false."""
    if isinstance(expr, And):
        return unmet(expr.left, config) + unmet(expr.right, config)
    return (expr,) if evaluate(expr, config) is False else ()


def symbols(expr: Expr) -> Iterator[str]:
    """Yield every symbol in an expression, including repetitions."""
    match expr:
        case Atom(text):
            if _is_symbol(text):
                yield text
        case Not(operand):
            yield from symbols(operand)
        case Compare(left, _, right) | And(left, right) | Or(left, right):
            yield from symbols(left)
            yield from symbols(right)


def _is_symbol(text: str) -> bool:
    return text not in ("y", "n", "m") and not _CONSTANT_OR_MACRO.match(text)


def _atom_truth(text: str, config: Mapping[str, str]) -> Truth:
    value = _atom_value(text, config)
    return None if value is None else value in ("y", "m")


def _atom_value(text: str, config: Mapping[str, str]) -> str | None:
    if text.startswith("$"):
        return None
    if not _is_symbol(text):
        return text.strip("\"'")
    return config.get(text, "n").strip('"')


def _join(left: Truth, right: Truth, dominant: bool) -> Truth:
    """Compute a three-valued `or` if `dominant` is True, and `and` if it is False."""
    if dominant in (left, right):
        return dominant
    return None if None in (left, right) else not dominant


def _compare(left: str | None, operator: str, right: str | None) -> Truth:
    if left is None or right is None:
        return None
    if operator == "=":
        return left == right
    if operator == "!=":
        return left != right
    try:
        first = int(left, 0)
        second = int(right, 0)
    except ValueError:
        return None
    orders: Mapping[str, Callable[[int, int], bool]] = {
        "<": int.__lt__,
        "<=": int.__le__,
        ">": int.__gt__,
        ">=": int.__ge__,
    }
    return orders[operator](first, second)


def _tokens(text: str) -> Iterator[str]:
    position = 0
    while rest := text[position:].lstrip():
        if rest.startswith("$"):
            start = len(text) - len(rest)
            position = _macro_end(text, start)
            yield text[start:position]
            continue
        match = _TOKEN.match(text, position)
        if not match:
            raise KconfigError(f"not an expression: {text}")
        position = match.end()
        yield match[1]


def _macro_end(text: str, start: int) -> int:
    """Return the index after `$(...)` or `$NAME`, allowing for nested parentheses."""
    if text[start : start + 2] != "$(":
        match = re.compile(r"\$[A-Za-z0-9_]+").match(text, start)
        if not match:
            raise KconfigError(f"not an expression: {text}")
        return match.end()
    depth = 0
    for index in range(start + 1, len(text)):
        depth += {"(": 1, ")": -1}.get(text[index], 0)
        if depth == 0:
            return index + 1
    raise KconfigError(f"a parenthesis is not closed: {text}")


class _Parser:
    """A recursive descent parser for one expression."""

    def __init__(self, tokens: tuple[str, ...], text: str) -> None:
        self._tokens = tokens
        self._text = text
        self._at = 0

    def parse(self) -> Expr:
        expr = self._or()
        if self._at != len(self._tokens):
            raise self._error()
        return expr

    def _or(self) -> Expr:
        expr = self._and()
        while self._take("||"):
            expr = Or(expr, self._and())
        return expr

    def _and(self) -> Expr:
        expr = self._unary()
        while self._take("&&"):
            expr = And(expr, self._unary())
        return expr

    def _unary(self) -> Expr:
        if self._take("!"):
            return Not(self._unary())
        if self._take("("):
            expr = self._or()
            if not self._take(")"):
                raise self._error()
            return expr
        left = self._atom()
        for operator in ("=", "!=", "<", "<=", ">", ">="):
            if self._take(operator):
                return Compare(left, operator, self._atom())
        return left

    def _atom(self) -> Atom:
        if self._at >= len(self._tokens) or self._tokens[self._at][0] in "&|!=<>()":
            raise self._error()
        self._at += 1
        return Atom(self._tokens[self._at - 1])

    def _take(self, token: str) -> bool:
        found = self._at < len(self._tokens) and self._tokens[self._at] == token
        if found:
            self._at += 1
        return found

    def _error(self) -> KconfigError:
        return KconfigError(f"not an expression: {self._text}")
