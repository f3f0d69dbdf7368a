"""The files of a directory that the BuildKit daemon asks for, in the order that it expects."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from services.lib.buildkit.errors import BuildKitError
from services.lib.oci.ignore import Matcher, PatternError, compile_pattern, has_wildcard

_MAX_LINKS = 255

WalkedFile = tuple[str, os.DirEntry[str]]
"""A path relative to the top, and its directory entry."""


def walk(
    top: str, include: Sequence[str] = (), exclude: Sequence[str] = (), follow: Sequence[str] = ()
) -> Iterator[WalkedFile]:
    """Yield the selected entries depth first, with names in the order of their bytes.

    The directories above a selected entry are yielded too. Symbolic links are not followed, but a
    path in `follow` selects itself, the links on its way, and their targets below `top`.

    Raises:
        BuildKitError: a pattern is not valid.
        OSError: a selected directory cannot be read.
    """
    try:
        followed = follow_links(top, follow)
        # "." stands for the whole tree, so it must not narrow the selection.
        includes = Matcher([*include, *(() if "." in followed else followed)])
        excludes = Matcher(exclude)
    except PatternError as error:
        raise BuildKitError(error.message, error.hint) from None
    # The open directories that are not selected themselves. They are yielded only once an entry
    # below them is.
    skipped_parents: list[WalkedFile] = []
    # Each open directory has its path, its remaining entries, and the states of both matchers.
    stack = [("", _listing(top), 0, 0)]
    while stack:
        prefix, entries, parent_include, parent_exclude = stack[-1]
        for entry in entries:
            path = prefix + entry.name
            is_included, include_state = (
                includes.match(path, parent_include) if includes else (True, 0)
            )
            is_excluded, exclude_state = (
                excludes.match(path, parent_exclude) if excludes else (False, 0)
            )
            selected = is_included and not is_excluded
            if selected:
                yield from skipped_parents
                skipped_parents.clear()
                yield path, entry
            # A directory that is not selected is entered only if a pattern may select a path in it.
            if (
                entry.is_dir(follow_symlinks=False)
                and (is_included or includes.may_change_below(path, selected=False))
                and (not is_excluded or excludes.may_change_below(path, selected=True))
            ):
                try:
                    stack.append((f"{path}/", _listing(entry.path), include_state, exclude_state))
                except (PermissionError, FileNotFoundError):
                    if selected:
                        raise
                    continue
                if not selected:
                    skipped_parents.append((path, entry))
                break  # Go on in the subdirectory. This one's iterator keeps its place.
        else:
            stack.pop()
            if skipped_parents:
                skipped_parents.pop()


def _listing(directory: str) -> Iterator[os.DirEntry[str]]:
    with os.scandir(directory) as entries:
        return iter(sorted(entries, key=lambda entry: os.fsencode(entry.name)))


def follow_links(top: str, paths: Iterable[str]) -> list[str]:
    """Return patterns for the paths, the links that they pass, and those links' targets.

    `top` is the root for absolute links and for `..`, so the result never leaves it.
    """
    found: set[str] = set()
    seen: set[str] = set()
    todo = [(_inside(path), 0) for path in paths]
    while todo:
        path, depth = todo.pop()
        if path in seen or depth > _MAX_LINKS:
            continue
        seen.add(path)
        # Find the first link on the way. If `a` links to `b`, the path `a/x` gives the pattern `a`,
        # and the search goes on with `b/x`. A path without links is a pattern itself.
        names = path.split("/")
        for count in range(1, len(names) + 1):
            head = "/".join(names[:count])
            rest = names[count:]
            targets = list(_link_targets(top, head))
            todo += [(_inside("/".join([target, *rest])), depth + 1) for target in targets]
            if targets or not rest:
                found.add(head)
                break
    return sorted(found)


def _inside(path: str) -> str:
    """Normalise a path as if the top were the root: `/a/../../b` gives `b`."""
    return posixpath.normpath(f"/{path.lstrip('/')}")[1:] or "."


def _link_targets(top: str, pattern: str) -> Iterator[str]:
    parent, last = posixpath.split(pattern)
    names = [last]
    if has_wildcard(last):
        with suppress(OSError):
            names = list(filter(compile_pattern(last).fullmatch, os.listdir(f"{top}/{parent}")))
    for name in names:
        with suppress(OSError):
            yield posixpath.join(parent, os.readlink(posixpath.join(top, parent, name)))
