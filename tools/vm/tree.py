"""The tools tree of the locked package set `vm` or `vm-arm64`, which is unpacked on first use."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.lib.proc import ProgramError
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from tools.debian import lock, toolstree
from tools.vm.errors import ToolFailed
from tools.workspace import store_dir

# The path is relative to this file, because tests run in a partial copy of the repository.
LOCK = Path(__file__).resolve().parents[2] / "os/packages/packages.lock"
SET = "vm"


def materialised(guest: Architecture = architectures.DEFAULT) -> Path:
    """Return the root of the tools tree for guests of an architecture, unpacking it if needed.

    Raises:
        DebianError: a package cannot be downloaded or unpacked.
    """
    name = SET if guest == architectures.DEFAULT else f"{SET}-{guest}"
    return toolstree.materialise(lock.load(LOCK).subset(name), store_dir())


@contextmanager
def diagnose_corruption(tree: Path) -> Iterator[None]:
    """If a program fails in the block, check whether a corrupt tools tree is the cause.

    Raises:
        TreeError: the tree is corrupt. The message names the file, and the hint gives the repair.
    """
    try:
        yield
    except ToolFailed, ProgramError:
        toolstree.verify(tree)
        raise
