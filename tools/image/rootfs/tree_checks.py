"""Final checks of the root tree: ELF files, privileges, symlinks and systemd units."""

from __future__ import annotations

import stat
from collections.abc import Iterable, Mapping

from services.lib.text.plural import counted
from tools.elf import tree as elf_tree
from tools.elf.check import ElfReport, check
from tools.elf.policy import Policy
from tools.image.errors import TreeError
from tools.image.rootfs import ordering, unit_checks
from tools.image.rootfs.apply import dangling_links
from tools.image.tree.nodes import Kind, Node

_FILE_TYPES = {
    Kind.DIRECTORY: stat.S_IFDIR,
    Kind.FILE: stat.S_IFREG,
    Kind.HARDLINK: stat.S_IFREG,
    Kind.SYMLINK: stat.S_IFLNK,
}
_NEVER_ELF = (".py", ".pyc", ".conf", ".service", ".socket", ".target", ".pem", ".crt", ".gz")


def report(tree: Mapping[str, Node], policy: Policy) -> ElfReport:
    """Run the checks of `tools.elf` on the tree."""
    entries = {"/" + path: _entry(tree, node) for path, node in tree.items()}
    return check(elf_tree.Tree(entries), policy)


def raise_on_problems(
    elf_report: ElfReport, tree: Mapping[str, Node], allowed_dangling: Iterable[str]
) -> None:
    """Check symlinks and units, and fail if these checks or the ELF report found problems.

    Raises:
        TreeError: the message has one line per problem.
    """
    lines = [violation.line() for violation in elf_report.violations]
    lines += dangling_links(tree, allowed_dangling)
    lines += unit_checks.problems(tree)
    lines += ordering.cycles(tree)
    if lines:
        raise TreeError(
            f"the tree has {counted(len(lines), 'problem')}:\n  " + "\n  ".join(lines),
            "fix the problems listed above",
        )


def _entry(tree: Mapping[str, Node], node: Node) -> elf_tree.TreeEntry:
    owner = tree.get(node.target, node) if node.kind is Kind.HARDLINK else node
    blob = None if node.path.endswith(_NEVER_ELF) else owner.blob
    capability = dict(node.xattrs).get(elf_tree.CAPABILITY_XATTR, b"")
    return elf_tree.TreeEntry(
        _FILE_TYPES[node.kind] | owner.mode,
        open=blob.open if blob is not None and blob.size > 4 else None,
        target=node.target if node.kind is Kind.SYMLINK else "",
        package=node.origin,
        owner=(owner.uid, owner.gid),
        capability=capability,
    )
