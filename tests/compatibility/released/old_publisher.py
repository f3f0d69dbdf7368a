"""A released repository and keyring take this tree's release commands, and stay usable for both.

The released code comes from git. Builds are fake, and the released agent has a simulated disk.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from services.lib import proc
from tools.workspace import repo_root

_NEW, _OLD = (Path(__file__).with_name(f"old_publisher_{side}.py.in") for side in ("new", "old"))


def check(archive: Path, work: Path) -> str:
    """Run beside the code of the commit whose sample export is `archive`."""
    old, root = work / "old", repo_root()
    old.mkdir()
    proc.run(["git", "-C", root, "archive", "-o", work / "old.tar", archive.parent.name])
    proc.run(["tar", "-C", old, "-xf", work / "old.tar"])
    argv = (sys.executable, "-c", _NEW.read_text(), work, old, _OLD)
    proc.run(argv, base=os.environ, env={"PYTHONPATH": str(root)}, cwd=root)
    return (
        "its repository takes cut, promote, refresh and a new channel, which its agent follows;"
        " its commands cut a hotfix"
    )
