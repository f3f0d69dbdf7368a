"""Lets the image's Python import host-only code, with which the services' tests make their inputs.

That code uses three newer features: annotations that are evaluated on demand, `except` without
parentheses, and lazy imports. `tests.harness.python` copies this module into its virtual
environment.
"""

import __future__

import ast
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
        module = ast.parse(_BARE_EXCEPT.sub(rb"\1(\2):", data), path)
        _let_lazy_imports_fail(module)
        code: CodeType = compile(module, path, "exec", __future__.annotations.compiler_flag)
        return code

    SourceFileLoader.source_to_code = source_to_code  # type: ignore[method-assign, assignment]


def _let_lazy_imports_fail(module: ast.Module) -> None:
    """Ignore an ImportError of what `__lazy_modules__` lists, so that only using it is an error.

    Some of those libraries, such as sigstore, cannot be imported beside Debian's packages.
    """
    lazy: list[str] = []
    for index, statement in enumerate(module.body):
        match statement:
            case ast.Assign(targets=[ast.Name(id="__lazy_modules__")], value=names):
                lazy = ast.literal_eval(names)
            case ast.ImportFrom(module=name) | ast.Import(names=[ast.alias(name=name)]):
                if name in lazy:
                    ignore = ast.ExceptHandler(ast.Name("ImportError"), body=[ast.Pass()])
                    module.body[index] = ast.copy_location(
                        ast.Try([statement], [ignore]), statement
                    )
    ast.fix_missing_locations(module)
