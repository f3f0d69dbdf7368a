"""Work out the layer: the files that a brand's packages and their scripts have added or changed.

It is the difference between two trees: a scratch copy of the base before dpkg has run in it, and
that copy afterwards.

Owners are recorded by name, because the IDs in the scratch root need not be those of the image.
The links with which scripts enable units stay out of the layer, because in an image the presets
decide which units are enabled. The layer's report lists those units instead.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from fnmatch import fnmatchcase

from tools.image.errors import ImageError
from tools.image.rootfs.installed import SCRIPTS, Installed, Report
from tools.image.rootfs.sysusers import User
from tools.image.tree.nodes import Kind, Node, content
from tools.install.rules import InstallRules

_TEMPORARY = (
    "dev",
    "proc",
    "run/*",
    "tmp/*",
    "var/tmp/*",
    "root/*",
    "boot/*",
    "sys/*",
    "*/__pycache__*",
)
_DOCUMENTATION = tuple(
    f"usr/share/{name}*" for name in ("bug/", "doc/", "doc-base/", "info/", "lintian/", "man/")
)
_ENABLING_LINK = re.compile(
    r"etc/systemd/(?P<manager>system|user)/[^/]+\.(wants|requires|upholds)(?P<unit>/[^/]+)?"
)
"""A directory such as multi-user.target.wants, or with the group `unit`, a link in it."""
_UNIT_IN_ETC = re.compile(r"etc/(?P<below_etc>systemd/(?:system|user)/[^/]+\.[a-z]+)")
_INIT_LINK = re.compile(r"etc/rc[2-5S]\.d/S\d\d(?P<name>.+)")


def difference(
    before: Mapping[str, Node],
    after: Mapping[str, Node],
    rules: InstallRules,
    own_packages: Collection[str],
) -> Installed:
    """Return the layer. Documentation is left out, except that of the brand's `own_packages`.

    `rules.restore` matches files that the base image drops from its packages, such as
    usr/bin/iconv. They go into the layer even if they are unchanged. `rules.leave_out` matches
    files that never go into it, such as etc/group. A node's `origin` is its package, or "" if a
    script has made it.

    Raises:
        ImageError: the primary group of a new user does not exist.
    """
    users = _rows(after, "etc/passwd")
    groups = _rows(after, "etc/group")
    # The third field of a row is the UID or the GID.
    user_names = {int(row[2]): name for name, row in users.items()}
    group_names = {int(row[2]): name for name, row in groups.items()}
    nodes = {}
    for path, node in after.items():
        is_wanted = _is_changed(before.get(path), node) or _matches(path, rules.restore)
        is_documentation = _matches(path, _DOCUMENTATION) and node.origin not in own_packages
        is_left_out = _matches(path, (*rules.leave_out, *_TEMPORARY)) or _enables(node)
        if not is_wanted or is_documentation or is_left_out:
            continue
        node = replace(node, origin=node.origin or SCRIPTS, path=_unit_path(node, after))
        node = _with_named_owner(node, user_names, group_names)
        nodes[node.path] = _without_contents_of_logs(node)
    known_users = _rows(before, "etc/passwd")
    known_groups = _rows(before, "etc/group")
    report = Report(
        users=tuple(_user(row, group_names) for row in users.values() if row[0] not in known_users),
        groups=tuple(sorted(groups.keys() - known_groups.keys())),
        members=tuple(sorted(_members(groups) - _members(known_groups))),
        enabled=tuple(sorted(_enabled(after.values(), rules) - _enabled(before.values(), rules))),
        removed=tuple(sorted(before.keys() - after.keys())),
    )
    return Installed(nodes, report)


def _is_changed(old: Node | None, new: Node) -> bool:
    """Return whether a node belongs in the layer. `old` is its path's node before dpkg, if any.

    The scratch root starts with all files owned by root and without capabilities. So another owner
    or an xattr is always the work of the installation.
    """
    if old is None or new.xattrs or (new.uid, new.gid) != (0, 0):
        return True
    if new.kind is not Kind.FILE and f"{new.path}/".startswith("var/"):
        # A machine's /var is empty, and packages expect Debian's directories and links there.
        return True
    return _signature(old) != _signature(new)


def _signature(node: Node) -> tuple[object, ...]:
    """Return what is compared to tell whether a node has changed."""
    # All files are written to the scratch root as readable and writable by their owner, so a
    # difference in those two bits is no change.
    return node.kind, node.mode | 0o600, node.blob.sha256 if node.blob else node.target


def _matches(path: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(path, pattern) for pattern in patterns)


def _enables(node: Node) -> bool:
    """Return whether a node is one that `systemctl enable` makes: a dependency or an alias."""
    # An alias is a link in /etc/systemd that a script has made, so it has no `origin`. A link to
    # /dev/null is no alias: it masks a unit.
    is_alias = node.kind is Kind.SYMLINK and node.target != "/dev/null" and node.origin == ""
    return bool(
        _ENABLING_LINK.fullmatch(node.path) or (is_alias and _UNIT_IN_ETC.fullmatch(node.path))
    )


def _unit_path(node: Node, tree: Mapping[str, Node]) -> str:
    """Return a node's path in the layer.

    A unit file in /etc/systemd moves to /usr/lib/systemd, because presets apply only to the units
    there. It stays in /etc if it overrides a unit of the same name in /usr.
    """
    found = _UNIT_IN_ETC.fullmatch(node.path)
    if found and node.kind is Kind.FILE and f"usr/lib/{found['below_etc']}" not in tree:
        return f"usr/lib/{found['below_etc']}"
    return node.path


def _with_named_owner(node: Node, users: Mapping[int, str], groups: Mapping[int, str]) -> Node:
    """Record the owner by name, with IDs of 0. If either ID has no name, keep both IDs."""
    user = users.get(node.uid)
    group = groups.get(node.gid)
    return replace(node, uid=0, gid=0, owner=(user, group)) if user and group else node


def _without_contents_of_logs(node: Node) -> Node:
    if node.blob is not None and node.path.startswith("var/log/"):
        return replace(node, blob=node.blob.of(b""))
    return node


def _enabled(nodes: Iterable[Node], rules: InstallRules) -> set[str]:
    """Return the system units that the links among `nodes` enable.

    An enabled init script, such as etc/rc2.d/S01acme, counts as acme.service. If a unit of that
    name exists, the init script is ignored, as systemd ignores it. Units whose files `[leave_out]`
    excludes from the layer are not returned.
    """
    found = set()
    init_scripts = set()
    units = set()
    for node in nodes:
        name = node.path.rpartition("/")[2]
        link = _ENABLING_LINK.fullmatch(node.path)
        if link and link["manager"] == "system" and link["unit"]:
            found.add(name)
        elif script := _INIT_LINK.fullmatch(node.path):
            init_scripts.add(f"{script['name'].removesuffix('.sh')}.service")
        elif node.path == f"usr/lib/systemd/system/{name}":
            units.add(name)
    found |= init_scripts - units
    return {
        name for name in found if not _matches(f"usr/lib/systemd/system/{name}", rules.leave_out)
    }


def _rows(tree: Mapping[str, Node], path: str) -> dict[str, list[str]]:
    """Return the fields of each line of etc/passwd or etc/group, by the account's name."""
    rows = (line.split(":") for line in content(tree, path).decode().splitlines())
    return {row[0]: row for row in sorted(rows)}


def _members(groups: Mapping[str, list[str]]) -> set[tuple[str, str]]:
    """Return each pair of a user and a group. The fourth field of a group lists its members."""
    return {(user, name) for name, row in groups.items() for user in row[3].split(",") if user}


def _user(row: list[str], group_names: Mapping[int, str]) -> tuple[User, str]:
    """Return a user of etc/passwd, with 0 in place of its IDs, and its primary group's name."""
    name, _, _, gid, gecos, home, shell = row
    if int(gid) not in group_names:
        raise ImageError(f"a package's script gave the user {name} a group that does not exist")
    return User(name, 0, 0, gecos.rstrip(","), home, shell), group_names[int(gid)]
