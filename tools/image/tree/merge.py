"""Merging of packages into one file tree, with dpkg's rules for file conflicts.

Packages are passed as lists of nodes, so the rules can be tested without .deb files.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from fnmatch import translate

from tools.image.errors import TreeError
from tools.image.tree.nodes import Kind, Node, parents


@dataclass(frozen=True, slots=True)
class Package:
    """The files of a package, and the packages whose files it may overwrite (Replaces)."""

    name: str
    nodes: tuple[Node, ...]
    replaces: frozenset[str] = frozenset()


def merge(packages: Iterable[Package], conflicts: Mapping[str, str]) -> dict[str, Node]:
    """Merge packages into one tree. `conflicts` maps conflicting paths to the winning package.

    Several packages may provide a path if their nodes are identical, if one package replaces the
    other, or if `conflicts` names a winner. If packages disagree about the mode or owner of a
    directory, base-files wins. Any other difference is a conflict.

    Raises:
        TreeError: there are unresolved conflicts or unused entries in `conflicts`. The message has
            one line for each.
    """
    tree: dict[str, Node] = {}
    owners: dict[str, Package] = {}
    problems: list[str] = []
    used: set[str] = set()
    for package in sorted(packages, key=lambda package: package.name):
        for node in package.nodes:
            existing = tree.get(node.path)
            winner = node
            if existing is not None and not _same(existing, node):
                decision = conflicts.get(node.path)
                winner, problem = _winner(existing, owners[node.path], node, package, decision)
                if problem:
                    problems.append(problem)
                used.add(node.path)
            elif existing is not None:
                winner = existing
            if winner is node:
                tree[node.path] = node
                owners[node.path] = package
    for path in sorted(set(conflicts) - used):
        problems.append(f"/{path}: the [[conflict]] for {conflicts[path]} is not needed; remove it")
    problems += _non_directory_parents(tree)
    if problems:
        raise TreeError(
            "file conflicts between packages:\n  " + "\n  ".join(problems),
            "add a [[conflict]] entry or drop the path in packages.toml",
        )
    return tree


def _winner(
    existing: Node, owner: Package, node: Node, package: Package, decision: str | None
) -> tuple[Node, str]:
    """Return the node that gets the path, and a message if the conflict is unresolved.

    `existing` is from `owner`, and `node` from `package`. `decision` is the winner that
    `conflicts` names.
    """
    if decision is not None:
        if decision == package.name:
            return node, ""
        return existing, ""
    if existing.kind is Kind.DIRECTORY and node.kind is Kind.DIRECTORY:
        if "base-files" in (owner.name, package.name):
            return (existing if owner.name == "base-files" else node), ""
    elif owner.name in package.replaces:
        return node, ""
    elif package.name in owner.replaces:
        return existing, ""
    return existing, (
        f"/{node.path}: {owner.name} has {_describe(existing)},"
        f" {package.name} has {_describe(node)}"
    )


def _describe(node: Node) -> str:
    user, group = node.owner
    owner = f"{user or node.uid}:{group or node.gid}"
    return f"{node.kind.name.lower()} {node.mode:04o} {owner} {node.target}".rstrip()


def _same(a: Node, b: Node) -> bool:
    digests = (a.blob.sha256 if a.blob else "", b.blob.sha256 if b.blob else "")
    return digests[0] == digests[1] and (
        replace(a, origin="", blob=None, owner=("", ""))
        == replace(b, origin="", blob=None, owner=("", ""))
    )


def _non_directory_parents(tree: Mapping[str, Node]) -> list[str]:
    """Return a message for each node whose parent is not a directory."""
    found = []
    for path, node in tree.items():
        parent = next(parents(path), "")
        blocker = tree.get(parent)
        if path and parent and blocker is not None and blocker.kind is not Kind.DIRECTORY:
            found.append(
                f"/{path} ({node.origin}) is under /{parent} ({blocker.origin}),"
                " which is not a directory"
            )
    return sorted(found)


@dataclass(frozen=True, slots=True)
class DropResult:
    """The result of `drop`: the sorted removed paths, and the patterns that matched nothing."""

    paths: tuple[str, ...]
    unused: tuple[str, ...]


def drop(tree: dict[str, Node], patterns: Iterable[str]) -> DropResult:
    """Remove the paths that match `patterns`, and the directories that become empty.

    A pattern is matched against the whole path, and `*` and `?` also match `/`. A pattern that
    starts with `!` protects its matches from all other patterns. If a file is removed, its
    remaining hard links keep the content.
    """
    pattern_list = list(patterns)
    rules = {p: re.compile(translate(p.removeprefix("!"))) for p in pattern_list}
    matched: set[str] = set()
    removed: set[str] = set()
    for path in tree:
        hits = [pattern for pattern, rule in rules.items() if rule.match(path)]
        matched.update(hits)
        if hits and not any(pattern.startswith("!") for pattern in hits):
            removed.add(path)
    parents_of_kept = {parent for path in set(tree) - removed for parent in parents(path)}
    removed -= parents_of_kept
    removed |= _emptied(tree, removed)
    _promote_hard_links(tree, removed)
    for path in removed:
        del tree[path]
    return DropResult(tuple(sorted(removed)), tuple(p for p in pattern_list if p not in matched))


def _emptied(tree: Mapping[str, Node], removed: set[str]) -> set[str]:
    """Return the directories that become empty without `removed`, except top-level ones."""
    had_content = {parent for path in removed for parent in parents(path)}
    has_content = {
        parent for path in tree if path not in removed for parent in _parents_if_file(tree, path)
    }
    # A directory that was empty all along stays, and so counts as content of its parents.
    directories = {path for path, node in tree.items() if node.kind is Kind.DIRECTORY}
    empty_before = directories - {parent for path in tree for parent in parents(path)}
    has_content |= {parent for path in empty_before - removed for parent in parents(path)}
    return {path for path in had_content - has_content if "/" in path}


def _parents_if_file(tree: Mapping[str, Node], path: str) -> Iterable[str]:
    return () if tree[path].kind is Kind.DIRECTORY else parents(path)


def _promote_hard_links(tree: dict[str, Node], removed: set[str]) -> None:
    """Move the content of each removed file to the first of its remaining hard links."""
    successors: dict[str, str] = {}
    for path in sorted(tree):
        node = tree[path]
        if node.kind is not Kind.HARDLINK or path in removed or node.target not in removed:
            continue
        successor = successors.setdefault(node.target, path)
        if successor == path:
            tree[path] = replace(tree[node.target], path=path, origin=node.origin)
        else:
            tree[path] = replace(node, target=successor)
