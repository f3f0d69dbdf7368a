"""Lets the image's Python import host-only code, with which the services' tests make their inputs.

That code uses two features of Python 3.14: annotations that are evaluated on demand, and `except`
without parentheses. `tests.harness.python` copies this module into its virtual environment.
"""

import __future__

import re
from importlib.machinery import SourceFileLoader
from types import CodeType
from typing import Any

_PACKAGES = ("cli", "release", "tests", "tools")
_BARE_EXCEPT = re.compile(rb"(?m)^( *except )([\w.]+(?:, [\w.]+)+):")


def install() -> None:
    """Compile the modules of `_PACKAGES` as Python 3.13 needs them, from now on."""
    compile_as_usual = SourceFileLoader.source_to_code

    def source_to_code(self: SourceFileLoader, data: bytes, path: str, **options: Any) -> CodeType:
        if self.name.partition(".")[0] not in _PACKAGES:
            return compile_as_usual(self, data, path, **options)
        source = _BARE_EXCEPT.sub(rb"\1(\2):", data)
        code: CodeType = compile(source, path, "exec", __future__.annotations.compiler_flag)
        return code

    SourceFileLoader.source_to_code = source_to_code  # type: ignore[method-assign, assignment]
