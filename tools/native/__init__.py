"""Ahead-of-time compilation of Python modules with mypyc. It changes speed, not behaviour.

mypyc translates type-checked Python to C (`emit`), and a C compiler links one shared library from
it (`compile`). `install` makes the interpreter import that library's modules in place of their
sources. `compiler` and `interpreters` select the locked toolchain. Pants runs `step` to compile for
the image, and `package` to compile for a single-file program. If the compiler is unavailable,
`./strake run` starts programs from their sources.
"""

from services.lib.runtime.compiled import NativeError, install
from tools.native.compile import Compiler, build

__all__ = ["Compiler", "NativeError", "build", "install"]
