"""The patterns of `.dockerignore`, with the meaning that Docker gives them.

A pattern matches a whole relative path, and with a directory everything below it. `*`, `?` and
`[...]` match within a name, and `**` matches any number of directories. A leading `!` takes paths
back, and the last pattern that matches decides. Corner cases follow github.com/moby/patternmatcher,
as BuildKit calls it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable

from services.lib.errors import StrakeError

_TOKEN = re.compile(r"\*\*/?|\\.|\[\^?(?:\\.|[^\]\\])+\]|.", re.DOTALL)
"""One piece of a pattern: `**` or `**/`, an escape, a character class, or any other character."""
_WILDCARD = re.compile(r"[*?[\\]")


class PatternError(StrakeError):
    """A pattern is not valid."""


def has_wildcard(pattern: str) -> bool:
    """Return whether a pattern is more than a literal path."""
    return bool(_WILDCARD.search(pattern))


def compile_pattern(pattern: str) -> re.Pattern[str]:
    """Return the regular expression of one pattern. Raises PatternError."""
    tokens = _TOKEN.findall(pattern)
    parts = [_translate(token) for token in tokens]
    if tokens and tokens[-1].startswith("**"):
        parts[-1] = ".*"
    elif tokens[:1] == ["**"] and not has_wildcard(pattern[2:]) and "]" not in pattern:
        parts[0] = ".*"  # Docker treats `**.log` as a test of the suffix.
    try:
        if "[" in tokens or "\\" in tokens:  # An unclosed class, or a final backslash.
            raise re.error("it is incomplete")
        return re.compile("".join(parts), re.DOTALL)
    except re.error as error:
        raise PatternError(
            f"the pattern {pattern} is not valid: {error.msg}",
            "correct it in .dockerignore or COPY; a literal [ is written as [[]",
        ) from None


def _translate(token: str) -> str:
    if token.startswith("**"):
        return "(?:.*/)?"
    if token in ("*", "?"):
        return "[^/]*" if token == "*" else "[^/]"
    if token[0] == "[" and len(token) > 1:
        negated = token[1] == "^"
        inside = token[1:-1].removeprefix("^")
        members = re.findall(r"\\.|.", inside, re.DOTALL)
        body = "".join(member if member == "-" else re.escape(member[-1]) for member in members)
        return f"[{'^' if negated else ''}{body}]"
    return re.escape(token[-1])  # A single character, perhaps after a backslash.


class Matcher:
    """A list of patterns, evaluated from the top of a tree downwards.

    The state of a path is a bit set of the patterns that took effect on it or on a parent.
    """

    def __init__(self, patterns: Iterable[str]) -> None:
        self._rules: list[tuple[int, bool, re.Pattern[str]]] = []
        self._by_negation: dict[bool, list[str]] = {False: [], True: []}
        for text in filter(None, map(str.strip, patterns)):
            cleaned = posixpath.normpath(text)
            negated = cleaned[0] == "!"
            pattern = cleaned.removeprefix("!")
            if not pattern:
                raise PatternError("the pattern ! is not valid", "name a path after it")
            self._rules.append((1 << len(self._rules), negated, compile_pattern(pattern)))
            self._by_negation[negated].append(pattern)

    @classmethod
    def from_file(cls, text: str) -> Matcher:
        """Parse an ignore file, which may also have comments and absolute paths."""
        patterns = []
        for line in text.split("\n"):
            if line.strip() and not line.startswith("#"):
                sign = "!" if line.strip().startswith("!") else ""
                path = line.strip().removeprefix(sign).strip()
                if path:
                    path = posixpath.normpath(path).lstrip("/") or "/"
                patterns.append(sign + path)
        return cls(patterns)

    def __bool__(self) -> bool:
        return bool(self._rules)

    def match(self, path: str, parent: int) -> tuple[bool, int]:
        """Return whether the list selects a path, and its state, given its directory's state."""
        selected = False
        state = parent
        for bit, negated, regex in self._rules:
            # A pattern that took effect on a parent applies again. Any other is tried only if it
            # could reverse the answer so far.
            would_change = negated == selected
            if parent & bit or (would_change and regex.fullmatch(path)):
                selected = not negated
                state |= bit
        return selected, state

    def selects(self, path: str) -> bool:
        """Return whether the list selects a path, for a caller that does not walk the tree."""
        selected = False
        state = 0
        parts = path.split("/")
        for depth in range(len(parts)):
            selected, state = self.match("/".join(parts[: depth + 1]), state)
        return selected

    def may_change_below(self, directory: str, selected: bool) -> bool:
        """Return whether the answer may be another one for a path below a directory."""
        prefix = f"{directory}/"
        # Only a negated pattern can take back a selection, and only a plain one can make one.
        for pattern in self._by_negation[selected]:
            literal = _WILDCARD.split(pattern, 1)[0]
            wildcard_reaches_below = literal != pattern and prefix.startswith(literal)
            if literal.startswith(prefix) or wildcard_reaches_below:
                return True
        return False
