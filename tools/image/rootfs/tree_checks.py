"""Final checks of the root tree: ELF files, privileges, symlinks and systemd units."""

from __future__ import annotations

import stat
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from services.lib.text.plural import counted
from tools.elf import tree as elf_tree
from tools.elf.check import ElfReport, Violation, check
from tools.elf.policy import Policy
from tools.image.errors import TreeError
from tools.image.rootfs import linker_cache, ordering, state_files, unit_checks
from tools.image.rootfs.apply import dangling_links
from tools.image.tree.nodes import Kind, Node, content

_FILE_TYPES = {
    Kind.DIRECTORY: stat.S_IFDIR,
    Kind.FILE: stat.S_IFREG,
    Kind.HARDLINK: stat.S_IFREG,
    Kind.SYMLINK: stat.S_IFLNK,
}
_NEVER_ELF = (".py", ".pyc", ".conf", ".service", ".socket", ".target", ".pem", ".crt", ".gz")
_ADD_PACKAGE = "add the package that provides it to packages in brand.toml"
_REMEDIES = {
    "needed": _ADD_PACKAGE,
    "interpreter": _ADD_PACKAGE,
    "textrel": "rebuild it with -fPIC",
    "setid": "use a rule in /etc/sudoers.d, or put the program into a .deb file",
    "capability": "give its unit AmbientCapabilities=, or put the program into a .deb file",
}
"""What a vendor can do about each kind of violation, without editing the base."""


def report(tree: Mapping[str, Node], policy: Policy) -> ElfReport:
    """Run the checks of `tools.elf` on the tree."""
    entries = {"/" + path: _entry(tree, node) for path, node in tree.items()}
    return check(elf_tree.Tree(entries), policy)


def for_vendor(
    elf_report: ElfReport, tree: Mapping[str, Node], debian: Collection[str], own: Collection[str]
) -> ElfReport:
    """Return the report for a brand's image, with only the violations that its vendor must fix.

    `debian` and `own` name the packages that the brand has added: those from Debian, and its own.
    The rules are:

    - A missing library is accepted if the linker's cache lists it, or if it is among the files that
      the image copies to STATE, a machine's writable partition. The ELF check looks in neither.
    - Violations in the added packages are accepted. Debian's packages declare what they need, and a
      plug-in often relies on the libraries that its program has loaded.
    - As an exception, a program in one of the `own` packages is reported if it needs a library that
      is nowhere in the tree.
    - A `stale` violation is accepted. It means that the base's setuid policy lists a file that the
      tree lacks, and the brand may have removed that file.
    - All other violations are reported, each with a remedy that a vendor can apply.
    """
    names = {path.rpartition("/")[2] for path in tree}
    on_state = {path.rpartition("/")[2] for path in tree if path.startswith(state_files.FACTORY)}
    cache = content(tree, linker_cache.CACHE) if linker_cache.CACHE in tree else b""
    kept: list[Violation] = []
    for violation in elf_report.violations:
        library = _needed_library(violation)
        # The cache stores the path of each library as a NUL-terminated string.
        if library and (library in on_state or f"/{library}\0".encode() in cache):
            continue
        if library and violation.package in own:
            is_program = bool(elf_report.files[violation.path].interpreter)
            if is_program and library not in names:
                kept.append(_as_unpackaged(violation, library))
        elif violation.rule != "stale" and violation.package not in (*debian, *own):
            kept.append(replace(violation, remedy=_REMEDIES.get(violation.rule, "remove the file")))
    return replace(elf_report, violations=tuple(kept))


def _needed_library(violation: Violation) -> str:
    # The text of a violation of the rule "needed" has the library as its second word.
    return violation.what.split()[1].rstrip(",") if violation.rule == "needed" else ""


def _as_unpackaged(violation: Violation, library: str) -> Violation:
    what = f"needs {library}, which no package has"
    remedy = "add its package to Depends, or to packages in brand.toml"
    return replace(violation, what=what, remedy=remedy)


def raise_on_problems(
    elf_report: ElfReport, tree: Mapping[str, Node], allowed_dangling: Iterable[str] | None
) -> None:
    """Check symlinks and units, and fail if these checks or the ELF report found problems.

    If `allowed_dangling` is None, any link may dangle.

    Raises:
        TreeError: the message has one line per problem.
    """
    lines = [violation.line() for violation in elf_report.violations]
    if allowed_dangling is not None:
        lines += dangling_links(tree, allowed_dangling)
    lines += unit_checks.problems(tree)
    lines += ordering.cycles(tree)
    if lines:
        raise TreeError(
            f"the tree has {counted(len(lines), 'problem')}:\n  " + "\n  ".join(lines),
            "fix the problems listed above",
        )


def _entry(tree: Mapping[str, Node], node: Node) -> elf_tree.TreeEntry:
    """Convert a node for the ELF check. A hard link gets its target's content, mode and owner.

    A file that cannot be an ELF file, judging by its suffix or size, is not opened.
    """
    original = tree.get(node.target, node) if node.kind is Kind.HARDLINK else node
    blob = None if node.path.endswith(_NEVER_ELF) else original.blob
    capability = dict(node.xattrs).get(elf_tree.CAPABILITY_XATTR, b"")
    return elf_tree.TreeEntry(
        _FILE_TYPES[node.kind] | original.mode,
        open=blob.open if blob is not None and blob.size > 4 else None,
        target=node.target if node.kind is Kind.SYMLINK else "",
        package=node.origin,
        owner=(original.uid, original.gid),
        capability=capability,
    )
