"""Ahead-of-time compilation of Python modules with mypyc. It changes speed, not behaviour.

The parts, from top to bottom:

    step, package  what Pants runs to compile for the image, and for a single-file program
    compiler       selects the locked C compiler
    compile        links one shared library with a C compiler
    emit           translates type-checked Python to C with mypyc
    interpreters   target interpreters for compilation

`install` makes the interpreter import that library's modules in place of their sources. If the
compiler is unavailable, `./strake run` starts programs from their sources.
"""

from services.lib.runtime.compiled import NativeError, install
from tools.native.compile import Compiler, build

__all__ = ["Compiler", "NativeError", "build", "install"]
