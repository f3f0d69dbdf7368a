"""The product's commits as commits of the whole tree, and back.

A commit of the whole tree has the base's files, the product's in `os/brands/NAME`, and its author,
time and message. So its id follows from the product's commit alone: a release names the same tree
wherever it is cut, and its notes find what changed in the product and in the base.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from release import versions
from release.artifacts import BRANDS
from release.git import WorkTree
from release.product import settings
from release.product.errors import ProductError

VERSION = "version.toml"
"""The product's own version, in the place of the base's `release/version.toml`."""

_FOLDER = b"40000"
_KEPT = (b"author ", b"committer ", b"encoding ")


@dataclass(frozen=True, slots=True)
class Entry:
    """What a tree says of a name: mode as git writes it, and id."""

    mode: bytes
    id: str


@dataclass(frozen=True, slots=True)
class Commit:
    """A commit without its signature; `facts` are author, committer and encoding."""

    tree: str
    parents: tuple[str, ...]
    facts: bytes
    message: bytes

    @classmethod
    def parse(cls, content: bytes) -> Commit:
        """From what git stores."""
        head, _, message = content.partition(b"\n\n")
        lines = head.split(b"\n")
        named = [line.decode().split(" ", 1) for line in lines if line[:5] in (b"tree ", b"paren")]
        facts = b"".join(line + b"\n" for line in lines if line.startswith(_KEPT))
        return cls(named[0][1], tuple(name for _, name in named[1:]), facts, message)

    def encode(self) -> bytes:
        """As git stores it."""
        parents = "".join(f"parent {each}\n" for each in self.parents)
        return f"tree {self.tree}\n{parents}".encode() + self.facts + b"\n" + self.message


@dataclass(slots=True)
class History:
    """Commits of a product and of the whole tree, both in `git`.

    `known` are whole ones by the product's.
    """

    git: WorkTree
    name: str
    known: dict[str, str] = field(default_factory=dict)

    def whole(self, commit: str) -> str:
        """The commit of the whole tree for one of the product's.

        Raises:
            ProductError: it has no strake.toml, or a damaged one.
            GitError: the base of a commit is not in `git`.
        """
        for each in self.git.ancestry(commit):
            if each not in self.known and (made := self._whole(each)):
                self.known[each] = made
        if commit not in self.known:
            raise ProductError(f"commit {commit[:12]} has no {settings.FILE}", "commit it")
        return self.known[commit]

    def own(self, commit: str) -> str:
        """The product's commit for one of the whole tree that follows a known one.

        Raises:
            ProductError: it changes files of the base.
        """
        theirs = {whole: own for own, whole in self.known.items()}
        found = Commit.parse(self.git.load("commit", commit))
        parents = tuple(theirs[each] for each in found.parents)
        content = self._folder(self._at(found.tree, BRANDS / self.name).id)
        content[VERSION] = self._at(found.tree, versions.FILE)
        made = self._store(Commit(self._write(content), parents, found.facts, found.message))
        if self._whole(made) != commit:
            raise ProductError(
                f"commit {commit[:12]} of {self.git.root} changes files of the base",
                "only what is the product's own can be kept",
            )
        self.known[made] = commit
        return made

    def base(self, commit: str) -> str | None:
        """The commit of the base that one of the product's is made on, if it names any."""
        return self._base(self._tree(commit))

    def bases(self, commit: str) -> frozenset[str]:
        """Those of all up to a commit that are not yet known."""
        new = (each for each in self.git.ancestry(commit) if each not in self.known)
        return frozenset(base for each in new if (base := self.base(each)))

    def _whole(self, commit: str) -> str | None:
        found = Commit.parse(self.git.load("commit", commit))
        base = self._base(found.tree)
        if base is None:
            return None
        before = [each for each in found.parents if each in self.known]
        parents = [self.known[each] for each in before]
        if not before or self.base(before[0]) != base:
            parents.append(base)
        content = self._folder(found.tree)
        version = content.pop(VERSION, None)
        tree = self._tree(base)
        tree = self._put(tree, BRANDS / self.name, Entry(_FOLDER, self._write(content)))
        if version:
            tree = self._put(tree, versions.FILE, version)
        return self._store(Commit(tree, tuple(parents), found.facts, found.message))

    def _base(self, tree: str) -> str | None:
        entry = self._folder(tree).get(settings.FILE)
        if entry is None:
            return None
        return settings.parse(self.git.load("blob", entry.id).decode("utf-8-sig")).base.commit

    def _tree(self, commit: str) -> str:
        return Commit.parse(self.git.load("commit", commit)).tree

    def _store(self, commit: Commit) -> str:
        return self.git.store("commit", commit.encode())

    def _at(self, tree: str, path: Path) -> Entry:
        """What lies at a path. Raises ProductError: nothing does."""
        entry = Entry(_FOLDER, tree)
        for part in path.parts:
            found = self._folder(entry.id).get(part)
            if found is None:
                raise ProductError(f"{path} is gone from the tree", "bring it back")
            entry = found
        return entry

    def _put(self, tree: str | None, path: Path, entry: Entry) -> str:
        """The tree with an entry at a path."""
        first, *rest = PurePosixPath(path).parts
        content = self._folder(tree) if tree else {}
        if rest:
            below = content.get(first)
            entry = Entry(_FOLDER, self._put(below.id if below else None, Path(*rest), entry))
        return self._write({**content, first: entry})

    def _folder(self, tree: str) -> dict[str, Entry]:
        content, size = self.git.load("tree", tree), len(tree) // 2
        found: dict[str, Entry] = {}
        at = 0
        while at < len(content):
            end = content.index(b"\0", at)
            mode, _, name = content[at:end].partition(b" ")
            at = end + 1 + size
            found[name.decode("utf-8", "surrogateescape")] = Entry(
                mode, content[end + 1 : at].hex()
            )
        return found

    def _write(self, content: Mapping[str, Entry]) -> str:
        rows = [(name.encode("utf-8", "surrogateescape"), entry) for name, entry in content.items()]
        # Git sorts folders as if their names ended with a slash.
        rows.sort(key=lambda row: row[0] + b"/" * (row[1].mode == _FOLDER))
        lines = (entry.mode + b" " + name + b"\0" + bytes.fromhex(entry.id) for name, entry in rows)
        return self.git.store("tree", b"".join(lines))
