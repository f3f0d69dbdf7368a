"""The directories and files that the arguments of `./pants test` name. Pants calls them specs."""

import posixpath
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from itertools import takewhile
from pathlib import Path

from services.lib.errors import StrakeError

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
        trees = []
        directories = []
        named = []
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
                if path.endswith(".py") or "*" in path:  # Otherwise it is a goal or a value.
                    named.append(path)
            elif target:
                named.append(f"{path}/*")
            else:
                directories.append(path)
        return cls(tuple(trees), tuple(directories), tuple(named))

    @property
    def is_only_the_whole_tree(self) -> bool:
        """Whether `::` is chosen, and no directory or file is named beside it."""
        return set(self.trees) == {"."} and not (self.directories or self.named)

    def names(self, file: str) -> bool:
        """Return whether a file is asked for by name."""
        return any(fnmatchcase(file, pattern) for pattern in self.named)

    def contains(self, file: str) -> bool:
        """Return whether a file is in one of the trees or directories."""
        in_tree = any(tree == "." or file.startswith(f"{tree}/") for tree in self.trees)
        return in_tree or posixpath.dirname(file) in self.directories

    def require_build_files(self, root: Path = Path()) -> None:
        """Raise StrakeError if Pants cannot see a chosen test, because no BUILD is beside it."""
        trees = _CODE if "." in self.trees else self.trees
        globs = (
            *(f"{tree}/**/[!.]*_test.py" for tree in trees),
            *(f"{directory}/[!.]*_test.py" for directory in self.directories),
            *(pattern for pattern in self.named if pattern.endswith(("_test.py", "*"))),
        )
        unseen = {
            str(file.relative_to(root))
            for glob in globs
            for file in root.glob(glob)
            if file.name.endswith("_test.py") and not file.with_name("BUILD").exists()
        }
        if unseen:
            raise StrakeError(
                f"Pants would not run {', '.join(sorted(unseen))}: the directory has no BUILD file",
                'create one with the lines python_sources() and python_tests(name="tests")',
            )
