"""Translate commits between a product's repository and the merged tree.

A merged commit has the base's files, plus the product's files in `os/brands/NAME`. It has the
author, dates and message of the product commit, so its ID depends only on that commit. A release
therefore refers to the same commit wherever it is cut, and its release notes can list the changes
of both the product and the base.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from release.branding.product import settings
from release.branding.product.errors import ProductError
from release.contents.artifacts import BRANDS
from release.source_tree import versions
from release.source_tree.git import WorkTree

VERSION = "version.toml"
"""The product's version file. In the merged tree it replaces `release/version.toml`."""

_TREE_MODE = b"40000"
_COPIED_HEADERS = (b"author ", b"committer ", b"encoding ")


@dataclass(frozen=True, slots=True)
class Entry:
    """An entry of a git tree object: the file mode and the object ID."""

    mode: bytes
    id: str


@dataclass(frozen=True, slots=True)
class Commit:
    """A git commit without its signature. `headers` has the author, committer and encoding."""

    tree: str
    parents: tuple[str, ...]
    headers: bytes
    message: bytes

    @classmethod
    def parse(cls, content: bytes) -> Commit:
        """Parse a raw commit object."""
        header, _, message = content.partition(b"\n\n")
        lines = header.split(b"\n")
        # git writes the line of the tree first, and then one line for each parent.
        links = (line for line in lines if line.startswith((b"tree ", b"parent ")))
        tree, *parents = (line.decode().partition(" ")[2] for line in links)
        headers = b"".join(line + b"\n" for line in lines if line.startswith(_COPIED_HEADERS))
        return cls(tree, tuple(parents), headers, message)

    def encode(self) -> bytes:
        """Return the raw commit object."""
        parents = "".join(f"parent {parent}\n" for parent in self.parents)
        return f"tree {self.tree}\n{parents}".encode() + self.headers + b"\n" + self.message


@dataclass(slots=True)
class History:
    """The mapping between product commits and merged commits, which are all stored in `git`.

    `known` maps the ID of each translated product commit to the ID of its merged commit.
    """

    git: WorkTree
    name: str
    known: dict[str, str] = field(default_factory=dict)

    def to_merged(self, commit: str) -> str:
        """Return the merged commit for a product commit, translating its ancestors as needed.

        Raises:
            ProductError: the commit's strake.toml is missing or invalid.
            GitError: the base of a commit has not been fetched into `git`.
        """
        for ancestor in self.git.ancestry(commit):
            if ancestor not in self.known and (translated := self._merge(ancestor)):
                self.known[ancestor] = translated
        if commit not in self.known:
            raise ProductError(f"commit {commit[:12]} has no {settings.FILE}", "commit it")
        return self.known[commit]

    def to_product(self, commit: str) -> str:
        """Return the product commit for a merged commit whose parents are already translated.

        Raises:
            ProductError: the commit changes files of the base.
        """
        product_commits = {merged: own for own, merged in self.known.items()}
        original = Commit.parse(self.git.read_object("commit", commit))
        parents = tuple(product_commits[parent] for parent in original.parents)
        content = self._read_tree(self._lookup(original.tree, BRANDS / self.name).id)
        content[VERSION] = self._lookup(original.tree, versions.FILE)
        translated = self._store(
            Commit(self._write_tree(content), parents, original.headers, original.message)
        )
        # Only the product's files were kept. If translating them back gives another commit, the
        # original had other changes too.
        if self._merge(translated) != commit:
            raise ProductError(
                f"commit {commit[:12]} of {self.git.root} changes files of the base",
                "only changes to the product's own files can be kept",
            )
        self.known[translated] = commit
        return translated

    def base(self, commit: str) -> str | None:
        """Return the base commit that a product commit pins, or None without a strake.toml."""
        return self._base(self._tree(commit))

    def bases(self, commit: str) -> frozenset[str]:
        """Return the base commits that `to_merged(commit)` will need, and that must be fetched.

        These are pinned by `commit` and by its ancestors, apart from those already translated.
        """
        new = (ancestor for ancestor in self.git.ancestry(commit) if ancestor not in self.known)
        return frozenset(base for ancestor in new if (base := self.base(ancestor)))

    def _merge(self, commit: str) -> str | None:
        """Write the merged commit for a product commit. Return None if it has no strake.toml.

        The merged commit's parents are the translations of the product commit's parents. The
        product's first commit, and each commit that pins another base than its first parent, also
        gets the base commit as a parent. So in the merged history, an update of the base looks like
        a merge of it.
        """
        original = Commit.parse(self.git.read_object("commit", commit))
        base = self._base(original.tree)
        if base is None:
            return None
        product_parents = [parent for parent in original.parents if parent in self.known]
        parents = [self.known[parent] for parent in product_parents]
        if not product_parents or self.base(product_parents[0]) != base:
            parents.append(base)
        content = self._read_tree(original.tree)
        version = content.pop(VERSION, None)
        tree = self._tree(base)
        tree = self._put(tree, BRANDS / self.name, Entry(_TREE_MODE, self._write_tree(content)))
        if version:
            tree = self._put(tree, versions.FILE, version)
        return self._store(Commit(tree, tuple(parents), original.headers, original.message))

    def _base(self, tree: str) -> str | None:
        entry = self._read_tree(tree).get(settings.FILE)
        if entry is None:
            return None
        text = self.git.read_object("blob", entry.id).decode("utf-8-sig")
        return settings.parse(text).base.commit

    def _tree(self, commit: str) -> str:
        return Commit.parse(self.git.read_object("commit", commit)).tree

    def _store(self, commit: Commit) -> str:
        return self.git.write_object("commit", commit.encode())

    def _lookup(self, tree: str, path: Path) -> Entry:
        """Return the entry at `path` in a git tree. Raises ProductError if there is none."""
        entry = Entry(_TREE_MODE, tree)
        for part in path.parts:
            found = self._read_tree(entry.id).get(part)
            if found is None:
                raise ProductError(f"{path} is missing from the source tree", "restore it")
            entry = found
        return entry

    def _put(self, tree: str | None, path: Path, entry: Entry) -> str:
        """Write a copy of a git tree with `entry` at `path`, and return its ID."""
        first, *rest = PurePosixPath(path).parts
        content = self._read_tree(tree) if tree else {}
        if rest:
            subtree = content.get(first)
            entry = Entry(
                _TREE_MODE, self._put(subtree.id if subtree else None, Path(*rest), entry)
            )
        return self._write_tree({**content, first: entry})

    def _read_tree(self, tree: str) -> dict[str, Entry]:
        """Return the entries of a git tree object by name.

        Each entry is stored as the mode, a space, the name, a NUL, and the object ID in binary.
        """
        content = self.git.read_object("tree", tree)
        id_bytes = len(tree) // 2  # `tree` is itself an ID, in hex: SHA-1 or SHA-256.
        entries: dict[str, Entry] = {}
        offset = 0
        while offset < len(content):
            nul = content.index(b"\0", offset)
            mode, _, name = content[offset:nul].partition(b" ")
            offset = nul + 1 + id_bytes
            object_id = content[nul + 1 : offset].hex()
            entries[name.decode("utf-8", "surrogateescape")] = Entry(mode, object_id)
        return entries

    def _write_tree(self, content: Mapping[str, Entry]) -> str:
        rows = [(name.encode("utf-8", "surrogateescape"), entry) for name, entry in content.items()]
        # Git sorts directories as if their names ended with a slash.
        rows.sort(key=lambda row: row[0] + (b"/" if row[1].mode == _TREE_MODE else b""))
        lines = (entry.mode + b" " + name + b"\0" + bytes.fromhex(entry.id) for name, entry in rows)
        return self.git.write_object("tree", b"".join(lines))
