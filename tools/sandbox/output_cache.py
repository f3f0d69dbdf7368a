"""Keep the outputs of a slow step in the store, under a narrower key than that of Pants.

Pants reruns a step when any module that it or the driver imports has changed, including the code
that downloads packages and formats errors. For the kernel that costs twenty minutes. Such a step
names the sources that can affect its outputs, and is not run again while those, its packages and
its inputs stay the same. `./strake reproduce` starts with an empty store, so it would reveal a
source that is missing from the list.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path

from services.lib.files import sha256

DIRECTORY = "kept"
"""The directory of the builds in the store."""
KEPT_BUILDS = 8
"""The number of builds to keep. The least recently used ones are removed."""

_DIGESTS = "digests.json"
_FILES = "files"


def key(settings: object, inputs: Mapping[str, Path]) -> str:
    """Return the key of a build from its JSON `settings` and its named files and directories."""
    digests = {name: _digests(path) for name, path in inputs.items()}
    return hashlib.sha256(json.dumps([settings, digests], sort_keys=True).encode()).hexdigest()


def restore(build: Path, out: Path) -> bool:
    """Copy the outputs kept in `build` to `out`. Return False if they are missing or damaged."""
    try:
        if json.loads((build / _DIGESTS).read_bytes()) == _digests(build / _FILES):
            shutil.copytree(build / _FILES, out, dirs_exist_ok=True)
            (build / _DIGESTS).touch()
            return True
    except (FileNotFoundError, ValueError):
        pass
    shutil.rmtree(build, ignore_errors=True)
    return False


def keep(out: Path, build: Path) -> None:
    """Copy the outputs in `out` to `build`, and remove the oldest builds beside it."""
    build.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".", dir=build.parent) as scratch:
        staged = Path(scratch, "build")
        shutil.copytree(out, staged / _FILES)
        (staged / _DIGESTS).write_text(json.dumps(_digests(out)))
        try:
            staged.rename(build)
        except OSError:
            if not build.is_dir():  # otherwise another clone has just kept the same build
                raise
    by_age = sorted(build.parent.glob(f"*/{_DIGESTS}"), key=lambda path: path.stat().st_mtime_ns)
    for digests in by_age[:-KEPT_BUILDS]:
        shutil.rmtree(digests.parent, ignore_errors=True)


def _digests(path: Path) -> dict[str, str]:
    files = (each for each in path.rglob("*") if each.is_file()) if path.is_dir() else [path]
    return {str(file.relative_to(path)): sha256(file) for file in files}
