"""The owners, modes and symlinks of a brand's overlay, which git and Pants do not carry.

A brand states them in its own tmpfiles.d(5) files:

    z /etc/acme/token 0640 root acme
    Z /etc/acme/keys ~0750 root acme
    L /etc/localtime - - - - ../usr/share/zoneinfo/Europe/Berlin

`z` sets the mode and owner of a path, `Z` also those of everything below it, and `L` (or `L+`)
makes a symlink. The build carries out these lines, rather than leaving them to systemd-tmpfiles on
the machine. That way they work in the read-only /usr, are in effect from the start of a boot, and
are not mistaken for changes that the machine's owner has made to /etc. Lines with other modifiers,
such as `z!`, or with specifiers, such as `%h`, are left to the machine.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from tools.image.errors import ImageError
from tools.image.rootfs.state_files import FACTORY, on_state
from tools.image.tree.nodes import Kind, Node, real_path, symlink

FILES = re.compile(r"(usr/lib|lib|etc)/tmpfiles\.d/[^/]+\.conf")

_PRIVATE = (
    "etc/NetworkManager/system-connections/*",
    "etc/credstore/*",
    "etc/credstore.encrypted/*",
    "etc/cryptsetup-keys.d/*",
    "etc/krb5.keytab",
    "etc/ppp/*-secrets",
    "etc/ssh/ssh_host_*_key",
    "etc/wireguard/*",
    "etc/wpa_supplicant/*.conf",
    "var/roothome/*",
    "var/home/core/.ssh*",
    "var/spool/cron/crontabs/*",
)
"""The paths that only their owner may read."""
_CRONTAB = re.compile(r"var/spool/cron/crontabs/(?P<user>[^/]+)")
_HOME_OF_CORE = re.compile(r"var/home/core(/.*)?")
_MODE = re.compile(r"-|~?[0-7]{1,4}")


@dataclass(frozen=True, slots=True)
class Rule:
    """A line of type `z`, `Z` or `L`. `path` is relative to the root, and `-` changes nothing."""

    type: str
    path: str
    mode: str = "-"
    user: str = "-"
    group: str = "-"
    target: str = "-"

    def adjusts(self, path: str) -> bool:
        """Return whether the line sets the mode or the owner of a path."""
        if self.type == "L":
            return False
        patterns = PurePosixPath(_real(self.path)).parts
        parts = PurePosixPath(_real(path)).parts
        if self.type == "Z":  # It also adjusts what is below a match.
            parts = parts[: len(patterns)]
        return len(parts) == len(patterns) and all(map(fnmatchcase, parts, patterns))


def parse(text: str) -> Iterator[Rule]:
    """Yield the lines of a tmpfiles.d file that the build carries out."""
    for line in text.splitlines():
        try:
            kind, path, *rest = shlex.split(line)
        except ValueError:
            continue
        if kind in ("z", "Z", "L", "L+") and "%" not in line:
            # The prefix `:`, which means "only when creating the path", is ignored.
            fields = [field.lstrip(":") or "-" for field in rest]
            mode, user, group, _age, target = (fields + ["-"] * 5)[:5]
            yield Rule(kind.removesuffix("+"), path.strip("/"), mode, user, group, target)


def of(nodes: Iterable[Node]) -> dict[str, list[Rule]]:
    """Return the rules of an overlay, by the path of the file that has them."""
    found = {
        node.path: list(parse(node.blob.read().decode("utf-8", "replace")))
        for node in nodes
        if node.blob and FILES.fullmatch(node.path)
    }
    return {path: rules for path, rules in sorted(found.items()) if rules}


def is_private(path: str) -> bool:
    """Return whether a path is private without a rule, as a crontab is."""
    return any(fnmatchcase(_real(path), pattern) for pattern in _PRIVATE)


def with_access(node: Node, rules: Iterable[Rule]) -> Node:
    """Return a node of the overlay with the owner and mode that its path and the rules give it.

    Raises:
        ImageError: a rule for it is invalid.
    """
    if is_private(node.path):
        node = replace(node, mode=node.mode & 0o700)
    if crontab := _CRONTAB.fullmatch(_real(node.path)):
        node = replace(node, owner=(crontab["user"], "root"))
    elif _HOME_OF_CORE.fullmatch(_real(node.path)):
        node = replace(node, owner=("core", "core"))
    for rule in rules:
        if rule.adjusts(node.path):
            node = _with_owner(replace(node, mode=_mode(node, rule)), rule)
    return node


def links(rules: Iterable[Rule], tree: Mapping[str, Node]) -> Iterator[Node]:
    """Yield the symlinks in /usr and /etc. A link replaces a file, but never a directory.

    If a line has no target, the link points to the same path below /usr/share/factory, as
    tmpfiles.d(5) specifies.
    """
    for rule in rules:
        folder, _, name = rule.path.rpartition("/")
        path = f"{real_path(tree, folder)}/{name}"
        is_directory = path in tree and tree[path].kind is Kind.DIRECTORY
        is_in_image = path.startswith(("usr/", "etc/")) and not on_state(path)
        if rule.type == "L" and is_in_image and not is_directory:
            target = f"/{FACTORY}/{rule.path}" if rule.target == "-" else rule.target
            yield symlink(path, target, "brand")


def _real(path: str) -> str:
    """Resolve the base's links to /usr and to STATE, a machine's writable partition.

    For example, lib/x becomes usr/lib/x, opt/x becomes var/opt/x, and root/x var/roothome/x.
    """
    path = re.sub(r"^root(?=/|$)", "var/roothome", path)
    return on_state(path) or re.sub(r"^(?=(s?bin|lib)/)", "usr/", path)


def _mode(node: Node, rule: Rule) -> int:
    """Return a node's mode under a rule.

    With `~`, a file that is not executable stays so: `~0750` gives it 0640, and gives a directory
    or a program 0750.
    """
    if not _MODE.fullmatch(rule.mode):
        raise ImageError(
            f"the overlay's tmpfiles.d line for /{rule.path} has the invalid mode {rule.mode}",
            "write an octal mode, such as 0640",
        )
    if rule.mode == "-":
        return node.mode
    mode = int(rule.mode.removeprefix("~"), 8)
    if rule.mode.startswith("~") and node.kind is not Kind.DIRECTORY:
        is_executable = node.mode & 0o111
        mode &= 0o777 if is_executable else 0o666
    return mode


def _with_owner(node: Node, rule: Rule) -> Node:
    """Return a node with the user and group of a rule, where `-` keeps the node's.

    A node has either two names, in `owner`, or two IDs, in `uid` and `gid`. So `acme:500` is an
    error. Only root can be converted from one form to the other: `0:acme` is read as `root:acme`,
    and `root:500` as `0:500`.
    """
    has_names = all(node.owner)
    current_user, current_group = node.owner if has_names else (str(node.uid), str(node.gid))
    stated = (
        current_user if rule.user == "-" else rule.user,
        current_group if rule.group == "-" else rule.group,
    )
    # Try to read both as names, and then both as IDs.
    user, group = ("root" if name == "0" else name for name in stated)
    if not (user.isdecimal() or group.isdecimal()):
        return replace(node, owner=(user, group))
    uid, gid = ("0" if name == "root" else name for name in stated)
    if uid.isdecimal() and gid.isdecimal():
        no_names = ("", "")
        return replace(node, uid=int(uid), gid=int(gid), owner=no_names)
    raise ImageError(
        f"the overlay's tmpfiles.d gives /{node.path} to {user}:{group}, a name and a number",
        "give both the user and the group by name, or both by number",
    )
