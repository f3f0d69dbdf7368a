"""The C compiler from the locked Debian packages, which gives the same output on every host."""

from __future__ import annotations

from pathlib import Path

from tools.native.compile import Compiler
from tools.native.interpreters import DEFAULT_INTERPRETER, Interpreter

LOCK = "3rdparty/debian/bookworm.lock"
SET = "cc"
"""The package set of the compiler, in `LOCK`."""
STABLE_LOCK = "3rdparty/debian/trixie.lock"
"""The lock with the Python of Debian 13."""

_GCC_LIBEXEC = "usr/lib/gcc/x86_64-linux-gnu/12"
"""The directory of gcc's internal programs, other than the assembler and the linker."""


def locked_compiler(root: Path, store: Path, python: Interpreter = DEFAULT_INTERPRETER) -> Compiler:
    """Return the compiler that is locked in the tree at `root`, downloading it on first use.

    Raises:
        DebianError: the packages cannot be fetched.
    """
    tree, programs = _fetch_tools(root / LOCK, SET, store)
    # Disable the linker plugin: it would be loaded into a linker that has only this tree's libc.
    flags = (f"-B{programs}/", f"--sysroot={tree}", "-fno-use-linker-plugin")
    return Compiler((str(programs / "gcc"), *flags), python)


def locked_interpreters(root: Path, store: Path) -> tuple[Interpreter, ...]:
    """Return the project's CPython and that of Debian 13. Raises DebianError if a fetch fails."""
    tree, programs = _fetch_tools(root / STABLE_LOCK, "cpython313", store)
    return DEFAULT_INTERPRETER, Interpreter(
        "3.13", str(programs / "python3.13"), tree / "usr/include/python3.13"
    )


def _fetch_tools(locked: Path, name: str, store: Path) -> tuple[Path, Path]:
    """Return the tools tree of a package set and the directory of its program launchers."""
    # Imported lazily: a server whose modules are already compiled would keep these in memory.
    from tools.debian import lock, toolstree
    from tools.debian.launchers import BIN_DIRECTORIES, launchers

    store = store.resolve()
    tree = toolstree.materialise(lock.load(locked).subset(name), store)
    return tree, launchers(tree, store, (*BIN_DIRECTORIES, _GCC_LIBEXEC))
