"""Compare the files of a work tree with a git commit, byte for byte.

`git status` is not enough. Depending on the user's configuration it ignores line endings, file
modes, filtered content and assume-unchanged files, and all of these affect a build.
"""

import hashlib
import os
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

_SUBMODULE = "160000"


@dataclass(frozen=True, slots=True)
class Entry:
    """An entry of a git tree: the file mode in git's notation, and the object ID."""

    mode: str
    id: str


def parse_tree(listed: bytes) -> dict[str, Entry]:
    """Parse the output of `git ls-tree -r -z` into entries keyed by path."""
    entries = {}
    for line in filter(None, listed.split(b"\0")):
        header, _, path = line.partition(b"\t")
        mode, _, object_id = header.decode("ascii").split()
        entries[os.fsdecode(path)] = Entry(mode, object_id)
    return entries


def modified_paths(root: Path, committed: Mapping[str, Entry]) -> Iterator[str]:
    """Yield the committed paths that are missing or modified below `root`. Raises OSError."""
    for path, entry in committed.items():
        if entry.mode != _SUBMODULE and _entry(root / path, len(entry.id)) != entry:
            yield path


def _entry(path: Path, digits: int) -> Entry | None:
    """Compute the tree entry of a file. Return None if it is not a regular file or a symlink.

    `digits` is the length of an object ID: 40 for SHA-1, 64 for SHA-256 repositories.
    """
    try:
        mode = path.lstat().st_mode
    except FileNotFoundError, NotADirectoryError:
        return None
    if stat.S_ISLNK(mode):
        git_mode = "120000"
        data = os.fsencode(os.readlink(path))
    elif stat.S_ISREG(mode):
        git_mode = "100755" if mode & stat.S_IXUSR else "100644"
        data = path.read_bytes()
    else:
        return None
    digest = hashlib.new("sha1" if digits == 40 else "sha256", usedforsecurity=False)
    digest.update(b"blob %d\0" % len(data))
    digest.update(data)
    return Entry(git_mode, digest.hexdigest())
