"""Quotes and variables in the arguments of instructions other than RUN, CMD and ENTRYPOINT."""

from __future__ import annotations

import re
from collections.abc import Mapping

from tools.containerfile.errors import ContainerfileError

_VARIABLE = r"\$(?:(?P<plain>[A-Za-z_]\w*)|\{(?P<braced>(?:[^{}]|\{[^{}]*\})*)\})"
_QUOTED = r"""'(?P<single>[^']*)'|"(?P<double>(?:\\.|[^"\\])*)\""""
_WORD = re.compile(rf"(?:\\.|{_QUOTED}|{_VARIABLE}|\S)+", re.DOTALL)
_UNQUOTED_PART = re.compile(rf"""\\(?P<escaped>.)|{_QUOTED}|{_VARIABLE}|(?P<open>["']|\$\{{)""")
_QUOTED_PART = re.compile(rf"""\\(?P<escaped>["$\\])|{_VARIABLE}""")
_HEREDOC_PART = re.compile(rf"\\(?P<escaped>[$\\])|{_VARIABLE}")
_MODIFIED = re.compile(r"(\w+)(?:(:?)([-+?])(.*))?", re.DOTALL)
"""Splits the text in `${...}`, such as `NAME:-WORD`, into name, colon, operator and word."""


def split(text: str) -> list[str]:
    """Split at white space outside quotes. The words keep their quotes."""
    return [match[0] for match in _WORD.finditer(text)]


def expand(word: str, variables: Mapping[str, str]) -> str:
    """Remove the quotes and substitute the variables. Raises ContainerfileError."""
    return _substituted(_UNQUOTED_PART, word, variables)


def expand_heredoc(text: str, variables: Mapping[str, str]) -> str:
    """Substitute the variables, and keep the quotes. Raises ContainerfileError."""
    return _substituted(_HEREDOC_PART, text, variables)


def _substituted(parts: re.Pattern[str], text: str, variables: Mapping[str, str]) -> str:
    """Replace each match of `parts`. The name of the group that has matched says what it is."""

    def value(match: re.Match[str]) -> str:
        kind = match.lastgroup or ""
        if kind == "open":
            raise ContainerfileError(f"{match[0]} is not closed in {text}")
        if kind == "double":
            return _substituted(_QUOTED_PART, match[kind], variables)
        if kind in ("plain", "braced"):
            return _variable(match[kind], variables)
        return match[kind]

    return parts.sub(value, text)


def _variable(text: str, variables: Mapping[str, str]) -> str:
    match = _MODIFIED.fullmatch(text)
    if match is None:
        raise ContainerfileError(
            f"${{{text}}} is not supported", "use ${NAME}, ${NAME:-WORD} or ${NAME:+WORD}"
        )
    name, colon, operator, word = match.groups()
    value = variables.get(name, "")
    is_set = bool(value) if colon else name in variables
    if operator == "?" and not is_set:
        raise ContainerfileError(f"{name}: {word or 'the variable is not set'}")
    uses_default = operator == "-" and not is_set
    uses_alternative = operator == "+" and is_set
    if uses_default or uses_alternative:
        return expand(word, variables)
    return value
