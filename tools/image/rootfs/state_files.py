"""What packages and a brand's overlay put into /var, /opt, /srv, /home and /usr/local.

These places are on the STATE partition, which is empty at the first boot and which no update
changes. So their contents go into /usr/share/factory.

- What is in /opt, /srv, /usr/local and /var/www *follows* the release: each boot mounts the
  image's files there, one *top* such as /opt/acme at a time. See `services.package_files`.
- tmpfiles.d(5) creates the rest at each boot if it is missing, and also a directory in those four
  places that has no file of the image. A copy that the machine has not changed is renewed.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from tools.image.tree.nodes import Kind, Node, content, directory, file, parents

FACTORY = "usr/share/factory"
FOLLOWING = "usr/lib/strake/package-files.json"
"""The list for `services.package_files`.

It has the tops under `following`. Under `entries`, it has the type, content, owner and mode of each
path that a machine keeps up to date, in the tops and elsewhere.
"""
TMPFILES = "usr/lib/tmpfiles.d/zz-packages.conf"

_LINKED = {"home": "var/home", "opt": "var/opt", "srv": "var/srv", "usr/local": "var/local"}
_FOLLOWING = re.compile(r"var/(local|opt|srv|www)/[^/]+")
_CREATING_TYPES = "CDFLQdfpqv"
"""The types of tmpfiles.d lines that create their path."""


def on_state(path: str) -> str:
    """Return where a path is on STATE, such as `var/opt/x` for `opt/x`, or "" if it is not."""
    for link, target in {**_LINKED, "var": "var"}.items():
        if f"{path}/".startswith(f"{link}/"):
            return target + path.removeprefix(link)
    return ""


def nodes(state: Iterable[Node], tree: Mapping[str, Node], scripts: str = "") -> Iterator[Node]:
    """Yield the files for /usr/share/factory, and the two lists that put them on STATE.

    The lists are `FOLLOWING` and `TMPFILES`. A path gets no line in the latter if another
    tmpfiles.d file of `tree` already creates it. `scripts` is the origin of the files that the
    packages' scripts have made.
    """
    declared = _declared(tree)
    lines = []
    entries: dict[str, tuple[object, ...]] = {}
    places = {on_state(node.path): node for node in state}
    files = [path for path, node in places.items() if node.kind is not Kind.DIRECTORY]
    following = {top for top in map(_following_top, files) if top}
    for path, node in sorted(places.items()):
        top = _following_top(path)
        if top in following:
            entries[f"/{path}"] = _entry(node)
            for parent in (name for name in parents(path) if name.startswith(top)):
                entries.setdefault(f"/{parent}", _entry(directory(parent, node.origin)))
            yield replace(node, path=f"{FACTORY}/{path}")
            continue
        # If other users cannot enter a directory on STATE, they must not read the copies of its
        # files in the image either. So its counterpart in the image gets the same owner and mode.
        is_private = node.kind is Kind.DIRECTORY and not node.mode & 0o001
        if is_private and any(other.startswith(f"{path}/") for other in files):
            yield replace(node, path=f"{FACTORY}/{path}")
        if path == "var" or path in declared:
            continue
        lines.append(_tmpfiles_line(path, node))
        # A file that a script has made gets no entry, so it is never renewed. It may be part of a
        # database, whose files must not change singly.
        if node.kind is Kind.DIRECTORY or node.origin != scripts:
            entries[f"/{path}"] = _entry(node)
        if _has_content(node):
            yield replace(node, path=f"{FACTORY}/{path}")
    text = "".join(f"{line}\n" for line in ("# The files that packages need on STATE.", *lines))
    yield file(TMPFILES, text.encode(), "tmpfiles.d")
    if entries:
        listed = {"following": [f"/{path}" for path in sorted(following)], "entries": entries}
        yield file(FOLLOWING, json.dumps(listed).encode(), "tmpfiles.d")


def _tmpfiles_line(path: str, node: Node) -> str:
    """Return the line that creates a node at `path` on STATE."""
    name = _escaped(f"/{path}")
    if node.kind is Kind.SYMLINK:
        return f"L {name} - - - - {_escaped(node.target)}"
    # `owner` has the names of the user and the group, or empty strings if only IDs are known.
    user, group = node.owner if all(node.owner) else (str(node.uid), str(node.gid))
    # The prefix `:` applies a mode or an owner only when the path is created.
    attributes = f":{node.mode:04o} :{user} :{group} -"
    if node.kind is Kind.DIRECTORY:
        return f"d {name} {attributes}"
    if _has_content(node):
        source = _escaped(f"/{FACTORY}/{path}")
        return f"C {name} {attributes} {source}"
    return f"f {name} {attributes}"


def _has_content(node: Node) -> bool:
    if node.kind in (Kind.DIRECTORY, Kind.SYMLINK):
        return False
    return node.blob is not None and node.blob.size > 0


def _following_top(path: str) -> str:
    """Return `var/opt/x` for `var/opt/x/y`, or "" outside the places that follow the release."""
    match = _FOLLOWING.match(path)
    return match[0] if match else ""


def _entry(node: Node) -> tuple[object, ...]:
    """Return the fields of a `services.package_files.record.Entry`."""
    digest_or_target = node.blob.sha256 if node.blob else node.target
    return node.kind.value, digest_or_target, node.uid, node.gid, node.mode


def _declared(tree: Mapping[str, Node]) -> set[str]:
    """Return the paths below /var that the tree's tmpfiles.d files create."""
    created = set()
    for path, node in tree.items():
        folder = path.rpartition("/")[0]
        if folder not in ("usr/lib/tmpfiles.d", "etc/tmpfiles.d") or node.blob is None:
            continue
        for line in content(tree, path).decode("utf-8", "replace").splitlines():
            try:
                kind, name, *_ = shlex.split(line, comments=True)
            except ValueError:
                continue
            if kind[:1] in _CREATING_TYPES:
                created.add(on_state(name.strip("/")))
    return created


def _escaped(path: str) -> str:
    """Return a path with the C escapes and the `%%` of tmpfiles.d(5)."""
    data = path.replace("%", "%%").encode("utf-8", "surrogateescape")
    return "".join(
        chr(byte) if 0x20 < byte < 0x7F and byte not in b"\\\"'" else f"\\x{byte:02x}"
        for byte in data
    )
