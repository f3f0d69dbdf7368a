"""COPY, ADD and WORKDIR, which change a tree in memory."""

from __future__ import annotations

import bz2
import gzip
import lzma
import posixpath
import re
import zlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from services.lib.oci.ignore import compile_pattern
from tools.containerfile import words
from tools.containerfile.errors import ContainerfileError
from tools.containerfile.stage import Stage
from tools.containerfile.syntax import Instruction, json_form
from tools.image.tree import layers
from tools.image.tree.layers import Tree
from tools.image.tree.nodes import Blob, Kind, Node, directory, file, parents, real_path

_DECOMPRESS: Mapping[bytes, Callable[[bytes], bytes]] = {
    b"\x1f\x8b": gzip.decompress,
    b"BZh": bz2.decompress,
    b"\xfd7zXZ\0": lzma.decompress,
}
_TAR_MAGIC = b"ustar"
_TAR_MAGIC_OFFSET = 257


@dataclass(frozen=True, slots=True)
class _Writer:
    """The destination of a copy, with the owner and mode that the instruction asks for."""

    tree: Tree
    owner: tuple[int, int] | None = None
    mode: int | None = None

    def resolve(self, path: str) -> str:
        real = real_path(self.tree, path)
        if real is None:
            raise ContainerfileError(f"/{path} is below a file, or in a loop of symlinks")
        return real

    def is_directory(self, path: str) -> bool:
        node = self.tree.get(self.resolve(path))
        return node is not None and node.kind is Kind.DIRECTORY

    def make_directory(self, path: str) -> str:
        real = self.resolve(path)
        for folder in reversed([real, *parents(real)]):
            if folder not in self.tree:
                self.tree[folder] = self._owned(directory(folder, ""))
        if not self.is_directory(real):
            raise ContainerfileError(f"/{path} is not a directory")
        return real

    def put(self, node: Node, path: str) -> None:
        """Store a node at `path`. A directory that exists already keeps its mode and owner."""
        folder, name = posixpath.split(path)
        if name.startswith(layers.WHITEOUT):
            raise ContainerfileError(f"/{path}: an image cannot have a file with this name")
        if node.kind is Kind.DIRECTORY:
            is_new = self.resolve(path) not in self.tree
            real = self.make_directory(path)
            if not is_new:
                return
        else:
            real = posixpath.join(self.make_directory(folder), name)
            if real in self.tree and self.tree[real].kind is Kind.DIRECTORY:
                raise ContainerfileError(f"a file cannot replace the directory /{path}")
        is_link = node.kind is Kind.SYMLINK
        mode = node.mode if is_link or self.mode is None else self.mode
        self.tree[real] = self._owned(replace(node, path=real, mode=mode))

    def put_contents(self, source: Mapping[str, Node], folder: str, destination: str) -> None:
        self.make_directory(destination)
        for path in layers.below(source, folder):
            self.put(source[path], posixpath.join(destination, path[len(folder) :].lstrip("/")))

    def _owned(self, node: Node) -> Node:
        return node if self.owner is None else replace(node, uid=self.owner[0], gid=self.owner[1])


def copy(stage: Stage, instruction: Instruction, source: Mapping[str, Node], scratch: Path) -> Tree:
    """Return the stage's tree after COPY or ADD from `source`. Raises ContainerfileError."""
    *patterns, last = json_form(instruction.text) or words.split(instruction.text)
    if not patterns:
        raise ContainerfileError(f"{instruction.name} needs a source and a destination")
    writer = _Writer(dict(stage.tree), _owner(stage, instruction), _mode(stage, instruction))
    target = stage.expand(last)
    destination = stage.absolute(target)
    is_into_directory = posixpath.basename(target) in ("", ".") or writer.is_directory(destination)
    sources = [entry for word in patterns for entry in _sources(stage, instruction, word, source)]
    if not sources:
        raise _missing(" ".join(patterns), instruction)
    if len(sources) > 1 and not is_into_directory:
        raise ContainerfileError(f"with several sources, {target} must end with /")
    for name, node in sources:
        if node.kind is Kind.DIRECTORY:
            writer.put_contents(source, node.path, destination)
        elif instruction.name == "ADD" and (unpacked := _unpacked(node, scratch)):
            writer.put_contents(unpacked, "", destination)
        else:
            path = posixpath.join(destination, name) if is_into_directory else destination
            # A hard link names another path in `target`. Its copy is a file of its own.
            writer.put(replace(node, target=""), path)
    return writer.tree


def workdir(stage: Stage, instruction: Instruction) -> Tree:
    """Set the working directory, and return the tree with it. It belongs to the stage's user."""
    path = stage.absolute(stage.expand(instruction.text))
    stage.settings["WorkingDir"] = f"/{path}"
    writer = _Writer(dict(stage.tree), user(stage))
    writer.make_directory(path)
    return writer.tree


def user(stage: Stage) -> tuple[int, int]:
    """Return the UID and GID that USER has selected. Raises ContainerfileError."""
    name, _, group = (stage.settings.get("User") or "0").partition(":")
    account = stage.account("passwd", name)  # NAME:PASSWORD:UID:GID:...
    primary = account[3] if account else ""
    return stage.numeric_id("passwd", name), stage.numeric_id("group", group or primary or "0")


def _owner(stage: Stage, instruction: Instruction) -> tuple[int, int] | None:
    name, _, group = stage.expand(instruction.flag("chown")).partition(":")
    if not name and not group:
        return None
    uid = stage.numeric_id("passwd", name or "0")
    gid = stage.numeric_id("group", group) if group else uid
    return uid, gid


def _mode(stage: Stage, instruction: Instruction) -> int | None:
    text = stage.expand(instruction.flag("chmod"))
    if text and not re.fullmatch(r"0?[0-7]{1,4}", text):
        raise ContainerfileError(f"--chmod={text} is not an octal mode", "write --chmod=755")
    return int(text, 8) if text else None


def _sources(
    stage: Stage, instruction: Instruction, word: str, source: Mapping[str, Node]
) -> Iterator[tuple[str, Node]]:
    """Yield the name and the node of everything that a source argument refers to."""
    for heredoc in instruction.heredocs:
        if heredoc.marker == word:
            text = heredoc.text
            text = text if heredoc.quoted else words.expand_heredoc(text, stage.variables)
            yield heredoc.name, file(heredoc.name, text.encode(), "")
            return
    text = stage.expand(word)
    if re.match(r"\w+://|git@", text):
        raise ContainerfileError(
            f"{text} cannot be downloaded, because the build has no network",
            "commit the file beside the Containerfile, or copy it from an image that is pinned",
        )
    path = layers.normalized(text)
    paths = [path]
    if real_path(source, path) not in source and re.search(r"[*?[]", path):
        paths = _glob(source, path)
    nodes = [(matched, source.get(real_path(source, matched) or matched)) for matched in paths]
    if any(node is None for _, node in nodes):
        raise _missing(text, instruction)
    yield from ((posixpath.basename(matched), node) for matched, node in nodes if node)


def _glob(source: Mapping[str, Node], pattern: str) -> list[str]:
    """Return the paths that match a pattern. Symlinks before its first wildcard are followed."""
    before_wildcard = re.split(r"[*?[]", pattern)[0]
    folder = before_wildcard.rpartition("/")[0]
    rest = pattern[len(folder) :].lstrip("/")
    resolved = posixpath.join(real_path(source, folder) or folder, rest)
    # Unlike in an ignore file, `**` also matches a part of a name here.
    regex = compile_pattern(re.sub(r"\*\*(?=[^/])", "**/*", resolved))
    return sorted(filter(regex.fullmatch, source.keys() - {""}))


def _missing(text: str, instruction: Instruction) -> ContainerfileError:
    place = instruction.flag("from")
    return ContainerfileError(
        f"{text} is not in {place or 'the build context'}",
        "" if place else "check the path, .containerignore, and the sources of the target",
    )


def _unpacked(node: Node, scratch: Path) -> Tree | None:
    """Return the files of a tar archive, which may be compressed, or None for any other file."""
    assert node.blob is not None
    data = node.blob.read()
    for magic, decompress in _DECOMPRESS.items():
        if data.startswith(magic):
            try:
                data = decompress(data)
            except (OSError, EOFError, ValueError, lzma.LZMAError, zlib.error) as error:
                raise ContainerfileError(f"{node.path} is damaged: {error}") from error
            break
    if not data.startswith(_TAR_MAGIC, _TAR_MAGIC_OFFSET):
        return None
    path = scratch / f"{node.blob.sha256}.added"
    path.write_bytes(data)
    tree = layers.empty()
    layers.apply(tree, layers.read(Blob.of_file(path)))
    return tree
