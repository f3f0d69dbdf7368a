"""A released brand and its repository open whole, and take a hotfix, a promotion and a cut."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from services.lib import proc
from tests.compatibility.released import recorded
from tools.workspace import repo_root

_PROGRAM = Path(__file__).with_name("brand.py.in")


def check(archive: Path, work: Path) -> str:
    """Run this tree's commands on the sample, with fake builds."""
    sample, root = recorded.unpack(archive, work), repo_root()
    argv = (sys.executable, "-c", _PROGRAM.read_text(), sample, work / "vendor")
    proc.run(argv, base=os.environ, env={"PYTHONPATH": str(root)}, cwd=root)
    return "its outputs are the same, and it takes a hotfix, a promotion and a cut"
