"""Choose the files that each linter reads."""

import re
from collections.abc import Iterable
from enum import Enum, auto
from fnmatch import fnmatchcase
from pathlib import Path

from services.lib.text import textfile

EXEMPT = Path(__file__).with_name("exempt.txt")
# A script with a byte order mark does not start, and ShellCheck is to say so.
_SHELL_SHEBANG = re.compile(rb"(\xef\xbb\xbf)?#!.*[/ ](ba|da)?sh(\s|$)")
_NODE_SHEBANG = re.compile(rb"#!.*[/ ]node(\s|$)")
_SHELL_DIRECTIVE = b"# shellcheck shell="
_MAX_SHEBANG_BYTES = 256


class ScriptLanguage(Enum):
    """A language that has a linter here."""

    SHELL = auto()
    JAVASCRIPT = auto()


def language_of(path: Path, first_line: bytes) -> ScriptLanguage | None:
    """Return the language of a script, or None for any other file."""
    if path.suffix in (".js", ".mjs", ".cjs") or _NODE_SHEBANG.match(first_line):
        return ScriptLanguage.JAVASCRIPT
    if path.suffix in (".sh", ".bash") or _SHELL_SHEBANG.match(first_line):
        return ScriptLanguage.SHELL
    return ScriptLanguage.SHELL if first_line.startswith(_SHELL_DIRECTIVE) else None


def exempt_patterns() -> list[str]:
    """Return the patterns of the files that are not linted."""
    lines = (line.strip() for line in textfile.read(EXEMPT).splitlines())
    return [line for line in lines if line and not line.startswith("#")]


def scripts(paths: Iterable[Path]) -> dict[ScriptLanguage, list[Path]]:
    """Return the files to lint, by language. The paths are relative to the source tree."""
    exempt = exempt_patterns()
    found: dict[ScriptLanguage, list[Path]] = {}
    for path in paths:
        with path.open("rb") as file:
            language = language_of(path, file.readline(_MAX_SHEBANG_BYTES))
        if language and not any(fnmatchcase(str(path), pattern) for pattern in exempt):
            found.setdefault(language, []).append(path)
    return found
