"""Wrapper scripts that run the programs of a tools tree outside a sandbox.

A launcher runs the program of the same name with the tree's dynamic loader and libraries, so the
host needs neither those libraries nor a matching libc. Child processes of the program use the
host's environment unchanged.
"""

from __future__ import annotations

import hashlib
import os
import shlex
import shutil
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from services.lib import files
from tools.debian import store as stores
from tools.debian import toolstree

BIN_DIRECTORIES = ("usr/bin", "usr/sbin")

_ELF = b"\x7fELF"
_SCRIPT = """\
#!/bin/sh
for place in {directories}; do
  program={tree}/$place/${{0##*/}}
  [ ! -x "$program" ] || exec {loader} "$program" "$@"
done
echo "error: ${{0##*/}} is gone from "{tree} >&2
exit 127
"""


def launchers(tree: Path, store: Path, directories: Sequence[str] = BIN_DIRECTORIES) -> Path:
    """Return a directory that has a launcher for each program in the tree's `directories`.

    The directory is created on first use. Each combination of tree and `directories` has its own.

    Raises:
        StoreError: the store cannot be written.
    """
    # The command ends with the program's path, which the script supplies itself.
    *loader, _ = toolstree.program(tree.absolute(), "")
    text = _SCRIPT.format(
        directories=" ".join(directories),
        tree=shlex.quote(str(tree.absolute())),
        loader=shlex.join(loader),
    )
    target = store / "launchers" / hashlib.sha256(text.encode()).hexdigest()[:32]
    if not target.is_dir():
        with stores.exclusive(target.with_suffix(".lock")), stores.as_store_error(target):
            if not target.is_dir():
                _create(target, text, _names(tree, directories))
    return target


def _names(tree: Path, directories: Sequence[str]) -> Iterator[str]:
    seen: set[str] = set()
    for directory in directories:
        for path in sorted((tree / directory).glob("*")):
            if path.name not in seen and _is_program(path):
                seen.add(path.name)
                yield path.name


def _is_program(path: Path) -> bool:
    if not (path.is_file() and os.access(path, os.X_OK)):
        return False
    with path.open("rb") as file:
        return file.read(len(_ELF)) == _ELF


def _create(target: Path, text: str, names: Iterable[str]) -> None:
    """Create one synced script and symlinks to it, so a power failure leaves no empty launcher."""
    temporary = target.with_name(f".unverified-{target.name}")
    shutil.rmtree(temporary, ignore_errors=True)
    temporary.mkdir(parents=True)
    script = temporary / ".launcher"
    files.write_synced(script, text.encode())
    script.chmod(0o755)
    for name in names:
        (temporary / name).symlink_to(script.name)
    os.rename(temporary, target)
