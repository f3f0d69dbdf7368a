"""The directories and files that the arguments of `./pants test` name. Pants calls them specs."""

from __future__ import annotations

import posixpath
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from itertools import takewhile
from pathlib import Path

_CODE = ("cli", "pants-plugins", "release", "services", "tests", "tools")


@dataclass(frozen=True, slots=True)
class Specs:
    """Paths relative to the build root, which is ".".

    Attributes:
        trees: the directories that count with their subdirectories.
        directories: those that count without.
        named: patterns for the files that are asked for by name, by glob or by target.
    """

    trees: tuple[str, ...]
    directories: tuple[str, ...]
    named: tuple[str, ...]

    @classmethod
    def parse(cls, arguments: Sequence[str], root: Path = Path()) -> Specs:
        """Read the arguments of Pants. `--changed-since` counts as the whole tree."""
        trees, directories, named = [], [], []
        for word in takewhile(lambda word: word != "--", arguments):
            if word.startswith("--changed-since"):
                trees.append(".")
            if word.startswith("-"):
                continue
            location, _, target = word.removeprefix("//").partition(":")
            path = posixpath.relpath(root / location, root)
            if target == ":":
                trees.append(path)
            elif not (root / path).is_dir():
                named.append(path)
            elif target:
                named.append(f"{path}/*")
            else:
                directories.append(path)
        return cls(tuple(trees), tuple(directories), tuple(named))

    def names(self, file: str) -> bool:
        """Return whether a file is asked for by name."""
        return any(fnmatchcase(file, pattern) for pattern in self.named)

    def contains(self, file: str) -> bool:
        """Return whether a file is in one of the trees or directories."""
        in_tree = any(tree == "." or file.startswith(f"{tree}/") for tree in self.trees)
        return in_tree or posixpath.dirname(file) in self.directories

    def without_build_file(self, root: Path = Path()) -> list[str]:
        """Return the chosen test files that Pants cannot see, because no BUILD is beside them."""
        tests = (file for top in _CODE for file in (root / top).rglob("[!.]*_test.py"))
        unseen = (file for file in tests if not file.with_name("BUILD").exists())
        paths = (str(file.relative_to(root)) for file in unseen)
        return sorted(path for path in paths if self.contains(path) or self.names(path))
