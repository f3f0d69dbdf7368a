"""The C compiler of the locked packages, which makes the same of a module on every machine."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from tools.native.compile import Compiler

if TYPE_CHECKING:
    from tools.debian import fetch

LOCK = "3rdparty/debian/bookworm.lock"
SET = "cc"

_PASSES = "usr/lib/gcc/x86_64-linux-gnu/12"
"""Where the programs lie that gcc runs, apart from assembler and linker."""


def locked_compiler(
    root: Path, store: Path, progress: fetch.ProgressCallback | None = None
) -> Compiler:
    """The compiler that the lock of the tree at `root` names; the first call fetches it.

    Raises:
        DebianError: it cannot be had.
    """
    # Imported here: a server that finds its modules compiled would keep these in memory.
    from tools.debian import lock, toolstree
    from tools.debian.launchers import PLACES, launchers

    store = store.resolve()
    tree = toolstree.materialise(lock.load(root / LOCK).subset(SET), store, progress)
    programs = launchers(tree, store, (*PLACES, _PASSES))
    # A linker's plug-in would be loaded into a program, which has this tree's C library alone.
    found = (f"-B{programs}/", f"--sysroot={tree}", "-fno-use-linker-plugin")
    return Compiler((str(programs / "gcc"), *found, "-I=/usr/include/python3.11"))
