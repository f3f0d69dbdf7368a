"""The store's cache of installations. `lock` fills it, so that a build need not install again."""

from __future__ import annotations

import hashlib
import modulefinder
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

from services.lib import files

_DIRECTORY = "install-trials"
_KEPT = 12
_SOURCES = Path(__file__).parents[2]


def key(facts: str, inputs: Iterable[Path], program: Path) -> str:
    """Return a digest of the facts, the files at or below `inputs`, and all the program's code."""
    finder = modulefinder.ModuleFinder([str(_SOURCES)], excludes=list(sys.stdlib_module_names))
    finder.run_script(str(program))
    digest = hashlib.sha256(facts.encode())
    for top in inputs:
        for path in filter(Path.is_file, (top, *sorted(top.rglob("*")))):
            digest.update(f"{path.relative_to(top)} {files.sha256(path)}\n".encode())
    for name, module in sorted(finder.modules.items()):
        if source := vars(module)["__file__"]:
            digest.update(f"{name} {files.sha256(Path(source))}\n".encode())
    return digest.hexdigest()[:32]


def find_or_make(store: Path, digest: str, make: Callable[[Path, Path], None]) -> Path:
    """Return a result's directory. `make` gets a scratch directory, and one for the result."""
    cache = store / _DIRECTORY
    cache.mkdir(parents=True, exist_ok=True)
    result = cache / digest
    if not result.exists():
        work = Path(tempfile.mkdtemp(prefix=".", dir=cache))
        try:
            (out := work / "result").mkdir()
            make(work, out)
            if not result.exists():  # Another process may have made it meanwhile.
                out.replace(result)
        finally:
            files.remove_tree(work)
    # Only the most recently used results are kept. A name with a leading dot is work in progress.
    result.touch()
    newest_first = sorted(cache.glob("[!.]*"), key=lambda path: -path.stat().st_mtime)
    for old in newest_first[_KEPT:]:
        shutil.rmtree(old, ignore_errors=True)
    return result
