"""The program that `sandboxed` runs in the sandbox, with the two releases mounted in /in.

The argument is `make` to generate a delta, or `try` to verify one. The program prints the root hash
of the old slot as JSON, or null if there can be no useful delta.
"""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path

from release.contents.delta.generate import generate_delta, verify_delta
from services.lib.errors import StrakeError
from services.lib.proc import run
from services.lib.release import architectures
from services.lib.text.sizes import parse_size
from services.update.delta.apply import read_header
from services.update.delta.lz4 import LIBRARY, Lz4, library
from services.update.delta.source import ReleaseFiles

_IN = Path("/in")
_WORK = Path("/build")
_FOREIGN_LIBRARY = f"usr/lib/{architectures.ARM64.triplet}/{LIBRARY}.*"
_AGENT_UNIT = "usr/lib/systemd/system/update-engine.service"
_DELTA_MEMORY = 80 << 20
"""What the update agent needs for a large delta."""
_SMALL_SLOT = 350_000_000
"""The size up to which every release's agent downloads a slot's blocks within its memory limit."""


def main(mode: str) -> str | None:
    """Generate or verify the delta at /build/difference."""
    old = _release("old")
    lz4 = _old_library(old.root)
    if lz4 is None:
        return None
    delta_path = _WORK / "difference"
    if mode == "make":
        # An agent with too little memory for a delta is better off downloading the changed blocks,
        # unless the slot is too large for that as well.
        if _throttles_agent(old.root) and (_IN / "new.slot").stat().st_size <= _SMALL_SLOT:
            return None
        new = _release("new")
        # A new Debian changes every program. Its delta would need 20 minutes and 5 GB.
        if _debian(old.root) != _debian(new.root):
            return None
        generate_delta(old, new, delta_path, lz4)
    else:
        # Verifying reads only the new slot and UKI, so `_WORK` stands in for the extracted files.
        verify_delta(delta_path, old, ReleaseFiles(_IN / "new.slot", _WORK, _IN / "new.uki"), lz4)
    return read_header(delta_path).old_root_hash


def _throttles_agent(root: Path) -> bool:
    """Return whether a release's memory limit would make its agent crawl through a delta."""
    unit = root / _AGENT_UNIT
    limits = re.findall(r"(?m)^MemoryHigh=(\d+[KMG]?)$", unit.read_text()) if unit.is_file() else []
    return any(parse_size(limit) < _DELTA_MEMORY for limit in limits)


def _debian(root: Path) -> set[str]:
    """Tell Debian's releases apart by their Python, whose bytecode a delta relies on."""
    return {path.name for path in root.glob("usr/lib/python3.*")}


def _old_library(root: Path) -> Lz4 | None:
    """Load the old release's liblz4. For another architecture, use ours if it is that version.

    One version of the library compresses alike on all 64-bit little-endian CPUs.
    """
    theirs = [path.name for path in root.glob(_FOREIGN_LIBRARY)]
    if not theirs:
        return library(root)
    ours = [path.name for path in Path("/usr/lib").glob(f"*/{LIBRARY}.*")]
    return Lz4() if ours == theirs else None


def _release(name: str) -> ReleaseFiles:
    """Extract a release's root file system, and return the release's paths."""
    slot = _IN / f"{name}.slot"
    root = _WORK / name
    root.mkdir()
    run(["fsck.erofs", f"--extract={root}", "--overwrite", "--no-preserve", slot])
    return ReleaseFiles(slot, root, _IN / f"{name}.uki")


if __name__ == "__main__":
    try:
        print(json.dumps(main(sys.argv[1])))
    except StrakeError as error:
        sys.exit(f"error: {error.message}")
