"""The C compiler of the locked packages, which makes the same of a module on every machine."""

from __future__ import annotations

from pathlib import Path

from tools.native.compile import Compiler
from tools.native.interpreters import OWN, Interpreter

LOCK = "3rdparty/debian/bookworm.lock"
SET = "cc"
NEWER_LOCK = "3rdparty/debian/trixie.lock"

_PASSES = "usr/lib/gcc/x86_64-linux-gnu/12"
"""Where the programs lie that gcc runs, apart from assembler and linker."""


def locked_compiler(root: Path, store: Path, python: Interpreter = OWN) -> Compiler:
    """The compiler that the lock of the tree at `root` names; the first call fetches it.

    Raises:
        DebianError: it cannot be had.
    """
    tree, programs = _fetched(root / LOCK, SET, store)
    # A linker's plug-in would be loaded into a program, which has this tree's C library alone.
    found = (f"-B{programs}/", f"--sysroot={tree}", "-fno-use-linker-plugin")
    return Compiler((str(programs / "gcc"), *found), python)


def locked_interpreters(root: Path, store: Path) -> tuple[Interpreter, ...]:
    """Those of Debian 12 and 13. Raises DebianError: they cannot be had."""
    tree, programs = _fetched(root / NEWER_LOCK, "cpython313", store)
    return OWN, Interpreter("3.13", str(programs / "python3.13"), tree / "usr/include/python3.13")


def _fetched(locked: Path, name: str, store: Path) -> tuple[Path, Path]:
    """The tree of a set of packages, and the directory with launchers of its programs."""
    # Imported here: a server that finds its modules compiled would keep these in memory.
    from tools.debian import lock, toolstree
    from tools.debian.launchers import PLACES, launchers

    store = store.resolve()
    tree = toolstree.materialise(lock.load(locked).subset(name), store)
    return tree, launchers(tree, store, (*PLACES, _PASSES))
