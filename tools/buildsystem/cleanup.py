"""Find and delete what a build can make again, in the cache and in `dist/`.

Only the directories that this module lists are deleted, so whatever it does not know stays.
"""

import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.files import remove_tree
from services.lib.runtime import locks

_RESULTS = (
    "bytecode",
    "compiled",
    "named/strake/launchers",
    "named/strake/mypy",
    "named/strake/tools",
    "named/strake/work",
    "pants/sandboxes",
    "protos",
)
"""Directories in the cache that are always deleted, because a build soon makes them again."""
_KERNELS_AND_DOWNLOADS = (
    "eslint",
    "kubernetes",
    "linters",
    "mypyc",
    "named/pex_root",
    "named/strake/images",
    "named/strake/kept",
    "named/strake/store",
    "node",
    "protoc",
    "rattler",
    "test-packages",
    "test-programs",
)
"""Directories in the cache that are slow to make again, and so are deleted only on request."""
_WORKING_DIRECTORIES = ("bench", "reproduce")
_PANTS_STORE = "pants/store"
_OTHER_OUTPUTS = ("codegen", "python", "test")
"""The build's directories in `dist/` that are not named after a source directory."""
_REPOSITORY_OR_KEY = re.compile(r"timestamp\.json|keyring\.toml|.*\.(key|pem)")
_REMOVING = ".removing-"
"""The prefix that a directory's name has while the directory is being deleted."""


class CacheBusyError(StrakeError):
    """Another process is using the cache."""


@dataclass(frozen=True, slots=True)
class CleanupPlan:
    """What a cleanup deletes, and what it spares.

    Attributes:
        disposable: the directories to delete, in order.
        protected: the directories in `dist/` that stay, because someone has put a release
            repository or a key into them, which no build can make again.
    """

    disposable: tuple[Path, ...]
    protected: tuple[Path, ...]


def plan(root: Path, cache: Path, *, everything: bool) -> CleanupPlan:
    """Choose the directories to delete. `everything` includes kernels and downloads."""
    # A vendor's product is built in a source tree in the cache, which has its own `dist/`.
    trees = [root, *sorted(cache.glob("products/*"))]
    outputs = dict.fromkeys(path for tree in trees for path in _outputs(tree))
    protected = tuple(filter(_has_repository_or_key, outputs))
    paths = [path for path in outputs if path not in protected]
    paths += (cache / name for name in (*_RESULTS, *_WORKING_DIRECTORIES))
    if everything:
        paths += (cache / name for name in _KERNELS_AND_DOWNLOADS)
        # These are the Python environments of `./strake`. The one that runs this program stays.
        environments = sorted(cache.glob("cli/[!.]*"))
        paths += (path for path in environments if not path.samefile(sys.prefix))
    # The store comes last, because the lock that `unused` holds on it keeps builds from starting.
    paths.append(cache / _PANTS_STORE)
    parents = {path.parent for path in paths} | {tree / "dist" for tree in trees}
    interrupted = sorted(path for parent in parents for path in parent.glob(f"{_REMOVING}*"))
    return CleanupPlan(tuple(filter(_is_directory, (*interrupted, *paths))), protected)


def _outputs(tree: Path) -> Iterator[Path]:
    """Yield the directories in `dist/` that the build has written, as opposed to the user.

    Pants names an output after its source directory: the outputs of `os/image` are in
    `dist/os.image`. So that directory is the build's if os/image has a BUILD file or brand.toml.
    """
    for path in filter(_is_directory, sorted(tree.glob("dist/[!.]*"))):
        source = tree / path.name.replace(".", "/")
        has_targets = (source / "BUILD").exists() or (source / "brand.toml").exists()
        if path.name in _OTHER_OUTPUTS or ("." in path.name and has_targets):
            yield path


def _is_directory(path: Path) -> bool:
    return path.is_dir() and not path.is_symlink()


def _has_repository_or_key(directory: Path) -> bool:
    names = (name for _, _, files in os.walk(directory) for name in files)
    return any(map(_REPOSITORY_OR_KEY.fullmatch, names))


@contextmanager
def unused(cache: Path) -> Iterator[None]:
    """Keep Pants from starting during the block. Raises CacheBusyError if the cache is in use."""
    hint = "wait for your builds, tests and virtual machines to end"
    store = cache / _PANTS_STORE
    store.mkdir(parents=True, exist_ok=True)
    with locks.held(store, busy=CacheBusyError(f"Pants is using {cache}", hint)):
        if pid := next(_users(cache), None):
            raise CacheBusyError(f"process {pid} is using {cache}", hint)
        yield


def _users(cache: Path) -> Iterator[int]:
    """Yield the other processes that run `./strake` or a program of a tools tree."""
    places = [
        os.fsencode(f"{base}/{name}/")
        for base in (cache, cache.resolve())
        for name in ("cli", "named/strake/tools")
    ]
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            command = (process / "cmdline").read_bytes()
            if int(process.name) != os.getpid() and any(place in command for place in places):
                yield int(process.name)


def disk_usage(directory: Path) -> int:
    """Return the bytes that a directory's files occupy."""
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):  # A dry run may overlap with a build.
                total += os.lstat(os.path.join(parent, name)).st_blocks * 512
    return total


def remove(directory: Path) -> None:
    """Delete a directory.

    It is renamed first, so that after an interruption no build uses a half-deleted directory. The
    next `plan` finds the rest by its name.
    """
    name = _REMOVING + directory.name.removeprefix(_REMOVING)
    remove_tree(directory.rename(directory.with_name(name)))
