"""The layers of container images, as changes to an in-memory tree.

The format is that of layer.md in github.com/opencontainers/image-spec. Unlike other trees, the
trees here have no nodes of the kind HARDLINK: every name of a file is a FILE node, and the names of
one file have the same non-empty `target`. Any name can therefore be removed on its own.

A *whiteout* is a member that removes something: `etc/.wh.motd` removes `etc/motd`, and the opaque
one, `etc/.wh..wh..opq`, removes all that is in `etc`.
"""

from __future__ import annotations

import hashlib
import posixpath
import tarfile
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from tools.image.errors import ImageError
from tools.image.tree import tarball
from tools.image.tree.nodes import Blob, Kind, Node, add_node, directory, file, parents, real_path

EPOCH = 315532800
"""The time of all files and images: 1980, because zip files cannot store an earlier one."""
WHITEOUT = ".wh."
_OPAQUE = ".wh..wh..opq"
_XATTR = "SCHILY.xattr."

Tree = dict[str, Node]


def empty() -> Tree:
    """Return a tree that has only its root directory."""
    return {"": directory("", "")}


def signature(node: Node | None) -> tuple[object, ...]:
    """Return what a layer records about a node, so that two nodes can be compared."""
    if node is None:
        return ()
    content = node.blob.sha256 if node.blob else node.target
    return node.kind, node.mode, node.uid, node.gid, content, node.xattrs


def read(layer: Blob, origin: str = "") -> Iterator[Node]:
    """Yield the members of an uncompressed tar archive on disk, without devices and FIFOs.

    Raises:
        ImageError: the archive is damaged.
    """
    assert layer.path is not None
    try:
        with layer.path.open("rb") as stream:
            stream.seek(layer.offset)
            with tarfile.open(fileobj=stream, mode="r:") as archive:
                for member in archive:
                    if not member.isdev():
                        yield _node(archive, member, layer.path, origin)
    except tarfile.TarError as error:
        raise ImageError(f"the layer sha256:{layer.sha256} is damaged: {error}") from error


def _node(archive: tarfile.TarFile, member: tarfile.TarInfo, path: Path, origin: str) -> Node:
    """Return the node of a member of the archive at `path`, without its SELinux label."""
    xattrs = sorted(
        (name.removeprefix(_XATTR), value.encode("utf-8", "surrogateescape"))
        for name, value in member.pax_headers.items()
        if name.startswith(_XATTR) and name != f"{_XATTR}security.selinux"
    )
    node = Node(
        normalized(member.name),
        Kind.DIRECTORY,
        member.mode & 0o7777,
        member.uid,
        member.gid,
        origin,
        xattrs=tuple(xattrs),
    )
    if member.issym():
        return replace(node, kind=Kind.SYMLINK, mode=0o777, target=member.linkname)
    if member.islnk():
        return replace(node, kind=Kind.HARDLINK, target=normalized(member.linkname))
    if (stream := archive.extractfile(member)) is None:  # It is a directory.
        return node
    if member.issparse():  # Its content is not one range of the archive, so it is kept in memory.
        return replace(node, kind=Kind.FILE, blob=Blob.of(stream.read()))
    digest = hashlib.sha256()
    while chunk := stream.read(1 << 20):
        digest.update(chunk)
    blob = Blob(member.size, digest.hexdigest(), path=path, offset=member.offset_data)
    return replace(node, kind=Kind.FILE, blob=blob)


def normalized(path: str) -> str:
    """Return a path as trees spell it. `..` cannot lead above the root."""
    return posixpath.normpath(f"/{path}").lstrip("/")


def locate(tree: Mapping[str, Node], path: str) -> str:
    """Resolve the symlinks among the parents of `path`. Raises ImageError if one is a file."""
    folder, name = posixpath.split(path)
    real = real_path(tree, folder)
    if real is None:
        raise ImageError(f"/{folder} is not a directory")
    return posixpath.join(real, name)


def apply(tree: Tree, layer: Iterable[Node]) -> None:
    """Apply the members of a layer. Its whiteouts hide only what was there before.

    Raises:
        ImageError: a member is below a file, or is a hard link to no file.
    """
    members = list(layer)
    for node in members:
        folder, name = posixpath.split(node.path)
        if name == _OPAQUE:
            _remove_contents(tree, real_path(tree, folder) or folder)
        elif hidden := whited_out(node):
            remove(tree, locate(tree, hidden))
    for node in members:
        if node.path and not whited_out(node):
            placed = replace(node, path=locate(tree, node.path))
            put(tree, _linked(tree, placed) if node.kind is Kind.HARDLINK else placed)


def whited_out(node: Node) -> str:
    """Return the path that a whiteout removes, or "" if the node is not a whiteout."""
    folder, name = posixpath.split(node.path)
    return posixpath.join(folder, name.removeprefix(WHITEOUT)) if name.startswith(WHITEOUT) else ""


def _linked(tree: Tree, link: Node) -> Node:
    """Return a copy of a hard link's file at the link's path, and give both the same `target`."""
    original = tree.get(locate(tree, link.target))
    if original is None or original.kind is Kind.DIRECTORY:
        raise ImageError(f"/{link.path} is a hard link to /{link.target}, which is not a file")
    if original.blob is not None:
        # This `target` is not a path. The location of the content serves to identify the file.
        original = replace(original, target=f"{original.blob.path}:{original.blob.offset}")
        tree[original.path] = original
    return replace(original, path=link.path)


def put(tree: Tree, node: Node) -> None:
    """Add a node in place of whatever has its path. A directory keeps the contents of another."""
    if node.kind is not Kind.DIRECTORY:
        remove(tree, node.path)
    add_node(tree, node)


def remove(tree: Tree, path: str) -> None:
    """Remove a path and everything below it, if it exists."""
    node = tree.pop(path, None)
    if node is not None and node.kind is Kind.DIRECTORY:
        _remove_contents(tree, path)


def _remove_contents(tree: Tree, folder: str) -> None:
    for path in below(tree, folder):
        del tree[path]


def below(tree: Mapping[str, Node], folder: str) -> list[str]:
    """Return the paths inside a directory, at any depth, with parents first."""
    prefix = f"{folder}/" if folder else ""
    return sorted(path for path in tree if path and path.startswith(prefix))


def changes(old: Mapping[str, Node], new: Mapping[str, Node]) -> Tree:
    """Return the members of the layer that turns `old` into `new`."""
    members = {
        path: node
        for path, node in new.items()
        if old.get(path) is not node and signature(old.get(path)) != signature(node)
    }
    for path in old.keys() - new.keys():
        folder, name = posixpath.split(path)
        # If the parent is gone or is no longer a directory, that change already removes the path.
        if folder in new and new[folder].kind is Kind.DIRECTORY:
            whiteout = posixpath.join(folder, WHITEOUT + name)
            members[whiteout] = file(whiteout, b"", origin="", mode=0)
    members |= {parent: new[parent] for path in members for parent in parents(path)}
    members.pop("", None)
    return members


def with_hard_links(tree: Mapping[str, Node]) -> Tree:
    """Return a tree in the usual form, in which the further names of a file are HARDLINK nodes."""
    result = dict(tree)
    first_paths: dict[tuple[object, ...], str] = {}
    for path, node in sorted(tree.items()):
        if node.kind is Kind.FILE and node.target:
            first_path = first_paths.setdefault((node.target, *signature(node)), path)
            link = replace(node, kind=Kind.HARDLINK, target=first_path, blob=None, xattrs=())
            result[path] = replace(node, target="") if first_path == path else link
    return result


def write(members: Mapping[str, Node], path: Path) -> Blob:
    """Write a reproducible, uncompressed layer."""
    tarball.write(with_hard_links(members), path, EPOCH)
    return Blob.of_file(path)
