"""Store the *layer* of a brand's packages, and add it to a root tree.

The layer is what dpkg has changed when it installed those packages in a scratch copy of the base.
It is stored in these files:

    layer.tar, layer.json   the new and changed files, with the names of their owners
    report.json             the accounts, the enabled units and the other fields of `Report`

The build applies the base's packages, the base's overlay, the layer, and the brand's overlay, in
that order. The layer follows the base's overlay, because the packages' scripts have seen that
overlay's /etc, and may have changed it.

A tree maps paths to nodes, and a node's `origin` is the package or overlay that it comes from.
STATE is a machine's writable partition. The `InstallLock` has the IDs of the packages' accounts,
and their privileged files, as `./strake lock` has recorded them.
"""

from __future__ import annotations

import json
import stat
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from services.lib.release import notices
from tools import install_lock
from tools.image.errors import ImageError
from tools.image.rootfs import apply, first_boot, state_files, sysusers
from tools.image.rootfs.sysusers import Accounts, User
from tools.image.tree import layers, tarball
from tools.image.tree.nodes import Blob, Kind, Node, content, file
from tools.install_lock import InstallLock
from tools.package_settings import FirstBoot

NOTICES = "added"
"""The name of the archive with the copyright notices of the layer's packages."""
SCRIPTS = "maintainer scripts"
"""The origin of the layer's files that belong to no package."""
SYSUSERS = "usr/lib/sysusers.d/zz-packages.conf"

_UNITS = "usr/lib/systemd/system"
_RELOCK = "./strake lock --keep-versions"
_INIT_UNIT = """\
[Unit]
Description=The init script {name}
Wants=network-online.target
After=network-online.target

[Service]
Type=forking
GuessMainPID=no
RemainAfterExit=yes
Environment=SYSTEMCTL_SKIP_REDIRECT=true
ExecStart=/etc/init.d/{name} start
ExecStop=/etc/init.d/{name} stop

[Install]
WantedBy=multi-user.target
"""


@dataclass(frozen=True, slots=True)
class Report:
    """What an installation has done, besides changing files. The field names are JSON keys.

    Attributes:
        users: each new user, without its IDs, and the name of its primary group.
        members: each new pair of a user and a further group.
        enabled: the units that would be enabled on Debian.
        removed: the paths of the base that are gone.
        own_packages: those of `packages` that do not come from Debian.
        static: the accounts that every Debian system has, as the text of a sysusers.d file.
        read: the files and directories of the brand's overlay that scripts and triggers read.
    """

    users: tuple[tuple[User, str], ...] = ()
    groups: tuple[str, ...] = ()
    members: tuple[tuple[str, str], ...] = ()
    enabled: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
    packages: tuple[str, ...] = ()
    own_packages: tuple[str, ...] = ()
    static: str = ""
    read: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Installed:
    """The layer's nodes by path, and its report."""

    nodes: Mapping[str, Node]
    report: Report

    def without(self, rules: Iterable[FirstBoot]) -> Installed:
        """Return the layer without the files that each machine makes for itself."""
        nodes = dict(self.nodes)
        for rule in rules:
            first_boot.leave_out(nodes, rule)
        return replace(self, nodes=nodes)

    @property
    def state(self) -> dict[str, Node]:
        """The files that a machine gets on STATE, by their real paths, such as var/opt/x."""
        places = ((state_files.on_state(path), node) for path, node in self.nodes.items())
        return {place: node for place, node in places if place}

    @property
    def privileged(self) -> list[str]:
        """The absolute paths of the files that are setuid or setgid, or have capabilities."""
        return sorted(f"/{path}" for path, node in self.nodes.items() if _is_privileged(node))


def is_below(path: str, places: Iterable[str]) -> bool:
    """Return whether a path is one of these files, or is in one of these directories."""
    return any(f"{path}/".startswith(f"{place.rstrip('/')}/") for place in places)


def write(layer: Installed, directory: Path, epoch: int) -> None:
    """Store a layer in a directory."""
    archive = tarball.write(layer.nodes, directory / "layer.tar", epoch)
    (directory / "layer.json").write_text(tarball.dump_index(archive))
    (directory / "report.json").write_text(json.dumps(asdict(layer.report), indent=1) + "\n")


def load(directory: Path) -> Installed:
    """Return the layer that `write` has stored."""
    fields = json.loads((directory / "report.json").read_text())
    lists = {key: tuple(value) for key, value in fields.items() if isinstance(value, list)}
    lists["users"] = tuple((User(**user), group) for user, group in fields["users"])
    lists["members"] = tuple(map(tuple, fields["members"]))
    archive = tarball.load_index(directory / "layer.json", directory / "layer.tar")
    return Installed(archive.tree(), Report(**lists, static=fields["static"]))


def add_files(tree: dict[str, Node], layer: Installed, listed: Collection[str]) -> None:
    """Apply the layer to a tree, except for the files that belong on STATE.

    A package and the base's overlay may have a file at the same path. The package's file wins if
    the brand has asked for that package by name, which `listed` says. If the package was installed
    only as a dependency, the base's file stays. For example, a mere dependency on kmod does not
    replace the base's `modprobe`.

    If both have a directory at the same path, the tree's directory keeps its owner and mode. The
    exception is a directory that the layer gives to an account other than root:root.
    """
    for path in layer.report.removed:
        if not state_files.on_state(path):
            layers.remove(tree, path)
    for path, node in sorted(layer.nodes.items()):
        old = tree.get(path)
        is_from_base = old is not None and old.origin in ("overlay", apply.ORIGIN)
        is_dependency = node.origin in layer.report.packages and node.origin not in listed
        if state_files.on_state(path) or (is_from_base and is_dependency):
            continue
        _add_node(tree, path, node)
    apply.overlay(tree, list(_init_script_units(tree, layer.report)))
    apply.overlay(tree, list(_id_ranges(tree)))


def _add_node(tree: dict[str, Node], path: str, node: Node) -> None:
    old = tree.get(path)
    if old is not None and old.kind is node.kind is Kind.DIRECTORY:
        if node.owner != ("root", "root"):
            tree[path] = node
    elif old is not None and old.kind is Kind.SYMLINK and node.kind is Kind.DIRECTORY:
        raise ImageError(f"{node.origin} has the directory /{path}, which is a link in the base")
    else:
        apply.overlay(tree, [node])


def with_access(node: Node, layer: Installed) -> Node:
    """Return a file of the brand's overlay with the owner and mode of the layer's file at its path.

    git stores neither owners nor modes, but a package's config file often needs them: it has a
    password, or its service writes to it. If the layer has no regular file at that path, the node
    is returned unchanged.
    """
    old = layer.nodes.get(node.path)
    if old is None or not (old.kind is node.kind is Kind.FILE):
        return node
    return in_place_of(old, node)


def in_place_of(old: Node, node: Node) -> Node:
    """Return the file `node` with the owner and the read and write permissions of the file `old`.

    If `node` is executable, whoever may read it may execute it: over a file with mode 0640, it gets
    0750. The result is never setuid or setgid.
    """
    mode = old.mode & 0o666
    if node.mode & stat.S_IXUSR:
        mode |= (mode & 0o444) >> 2
    return replace(node, mode=mode, uid=old.uid, gid=old.gid, owner=old.owner)


def accounts(report: Report, ids: InstallLock, known: Accounts) -> Node:
    """Return the sysusers.d file for the accounts that the rest of the tree does not define.

    Raises:
        ImageError: an account has no locked ID, or the tree gives it another one.
    """
    created = [("user", user.name, ids.users) for user, _ in report.users]
    created += [("group", name, ids.groups) for name in report.groups]
    defined = {
        "user": {name: user.uid for name, user in known.users.items()},
        "group": known.groups,
    }
    for kind, name, locked in created:
        if name not in locked:
            raise ImageError(
                f"a package creates the {kind} {name}, which has no ID in {install_lock.FILE}",
                "lock the brand's packages again",
                command=_RELOCK,
            )
        if defined[kind].get(name, locked[name]) != locked[name]:
            raise ImageError(
                f"the {kind} {name} has the ID {defined[kind][name]} in sysusers.d, but"
                f" {locked[name]} in {install_lock.FILE}",
                "give it the ID that your releases had, in both places",
            )
    owner_ids = install_lock.OWNER_IDS
    # `OWNER_IDS` are reserved for the system accounts that a machine's owner creates later. The `r`
    # line makes systemd-sysusers take new IDs from that range. Then come the accounts that every
    # Debian system has, except those whose name or ID the tree uses already.
    lines = [f"r - {owner_ids[0]}-{owner_ids[-1]}", *sysusers.unclaimed(report.static, known)]
    lines += [f"g {name} {ids.groups[name]}" for name in report.groups if name not in known.groups]
    lines += [
        sysusers.user_line(user, ids.users[user.name], group)
        for user, group in report.users
        if user.name not in known.users
    ]
    lines += [f"m {user} {group}" for user, group in report.members]
    return file(SYSUSERS, "".join(f"{line}\n" for line in lines).encode(), "sysusers.d")


def notices_in(tree: Mapping[str, Node]) -> tuple[notices.Notice, ...]:
    """Return the copyright notices of the packages that a layer has added to a tree."""
    path = f"{notices.DIRECTORY}/{NOTICES}{notices.SUFFIX}"
    return notices.unpack(content(tree, path), path) if path in tree else ()


def require_allowed(layer: Installed, ids: InstallLock) -> None:
    """Raise ImageError if the layer has a privileged file that `lock` has not recorded."""
    if unknown := sorted(set(layer.privileged) - set(ids.privileged)):
        origin = layer.nodes[unknown[0].removeprefix("/")].origin
        raise ImageError(
            f"{origin} gives {unknown[0]} privileges, but"
            f" {install_lock.FILE} does not list that file",
            "lock the brand's packages again",
            command=_RELOCK,
        )


def _is_privileged(node: Node) -> bool:
    # The only extended attribute that a layer records is the one for file capabilities.
    is_setid = node.mode & (stat.S_ISUID | stat.S_ISGID)
    return node.kind is Kind.FILE and bool(is_setid or node.xattrs)


def _init_script_units(tree: Mapping[str, Node], report: Report) -> Iterator[Node]:
    """Yield a service for each enabled init script that has no unit.

    On Debian, systemd-sysv-generator makes these units at boot. The image lacks that generator.
    """
    for unit in report.enabled:
        name = unit.removesuffix(".service")
        if f"etc/init.d/{name}" in tree and f"{_UNITS}/{unit}" not in tree:
            text = _INIT_UNIT.format(name=name)
            yield file(f"{_UNITS}/{unit}", text.encode(), tree[f"etc/init.d/{name}"].origin)


def _id_ranges(tree: Mapping[str, Node]) -> Iterator[Node]:
    """Yield login.defs and adduser.conf with a lower limit for the IDs of new system accounts.

    An account that a machine's owner creates must not get an ID that is reserved for the brand.
    """
    first = install_lock.OWNER_IDS[0]
    for path, settings in (
        ("etc/login.defs", f"SYS_UID_MIN {first}\nSYS_GID_MIN {first}\n"),
        ("etc/adduser.conf", f"FIRST_SYSTEM_UID={first}\nFIRST_SYSTEM_GID={first}\n"),
    ):
        if path in tree:
            text = content(tree, path) + f"\n# Lower IDs belong to the image.\n{settings}".encode()
            yield replace(tree[path], blob=Blob.of(text))
