"""Lint the scripts among the named files, and exit with status 1 if a linter objects."""

import sys
from collections.abc import Sequence
from pathlib import Path

from services.lib.errors import StrakeError
from tools.lint import linters
from tools.lint.selection import ScriptLanguage, scripts

_LINTERS = {ScriptLanguage.SHELL: linters.shellcheck, ScriptLanguage.JAVASCRIPT: linters.eslint}


def main(names: Sequence[str]) -> int:
    """Print what the linters find, and return the exit status. Raises StrakeError."""
    status = 0
    for language, files in scripts(map(Path, names)).items():
        done = _LINTERS[language](files)
        print((done.stdout + done.stderr).decode(errors="replace"), end="")
        if done.returncode:
            status = 1
    return status


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except StrakeError as error:
        sys.exit(error.render())
