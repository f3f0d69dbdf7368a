"""The files of a directory that the daemon asks for, in the order in which it expects them."""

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
        included = Matcher([*include, *(() if "." in followed else followed)])
        excluded = Matcher(exclude)
    except PatternError as error:
        raise BuildKitError(error.message, error.hint) from None
    pending: list[WalkedFile] = []
    """The skipped directories above the current entry."""
    stack = [("", _listing(top), 0, 0)]
    while stack:
        prefix, entries, parent_in, parent_out = stack[-1]
        for entry in entries:
            path = prefix + entry.name
            is_in, state_in = included.match(path, parent_in) if included else (True, 0)
            is_out, state_out = excluded.match(path, parent_out) if excluded else (False, 0)
            if selected := is_in and not is_out:
                yield from pending
                pending.clear()
                yield path, entry
            if (
                entry.is_dir(follow_symlinks=False)
                and (is_in or included.may_change_below(path, False))
                and (not is_out or excluded.may_change_below(path, True))
            ):
                try:
                    stack.append((f"{path}/", _listing(entry.path), state_in, state_out))
                except (PermissionError, FileNotFoundError):
                    if selected:
                        raise
                    continue
                if not selected:
                    pending.append((path, entry))
                break
        else:
            stack.pop()
            del pending[-1:]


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
