"""The rules for a Containerfile that extends the operating system with `FROM strake`.

A release contains only the root file system. A machine mounts other file systems over some of its
directories, above all /var, and would not see the files that the Containerfile has put there. Such
files are therefore an error, unless they are temporary.

Some directories are links into /var. For example, `COPY tool /usr/local/bin/` writes to
/var/local/bin, and the error advises /usr/bin instead.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from fnmatch import fnmatchcase

from tools.containerfile.errors import ContainerfileError
from tools.containerfile.stage import Stage
from tools.containerfile.syntax import Instruction
from tools.image.tree import layers
from tools.image.tree.layers import Tree
from tools.image.tree.nodes import Kind, Node

NAME = "strake"

_LINKED = {
    "var/local": "usr/local",
    "var/opt": "opt",
    "var/srv": "srv",
    "var/home": "home",
    "var/roothome": "root",
}
"""Directories in /var, each with the symbolic link that leads to it."""
_TEMPORARY = ("tmp", "run", "var/tmp", "var/cache", "var/log", "var/roothome/.cache")
_BACKUPS = ("etc/.pwd.lock", "etc/group-", "etc/gshadow-", "etc/passwd-", "etc/shadow-")
"""What systemd-sysusers leaves behind."""
_SHARED = "would be the same on every machine", "remove it; each machine creates its own"
_FOR_BOOTC = "has no effect, because the system does not use bootc"
_REFUSED = {
    "etc/machine-id": _SHARED,
    "etc/ssh/ssh_host_*_key": _SHARED,
    "usr/lib/bootc/kargs.d/*": (_FOR_BOOTC, "set kernel_arguments in brand.toml"),
    "usr/lib/bootc/bound-images.d/*": (_FOR_BOOTC, "add a [[container_image]] to brand.toml"),
}
"""The problem and the remedy, by pattern of paths."""
_MOUNTED_OVER = ("var", "boot", "dev", "media", "mnt", "oem", "proc", "state", "sys", "etc/selinux")
_ONLY_FOR_CONTAINERS = ("CMD", "ENTRYPOINT", "EXPOSE", "HEALTHCHECK", "STOPSIGNAL", "VOLUME")
_PACKAGE_MANAGER = re.compile(
    r"""(?:^|[;&|(\n]|\b(?:then|do|else)\s)\s*(?:\["|sudo\s+|env\s+|\w+=\S*\s+)*(?:/usr/bin/)?"""
    r"""(apt-get|apt|aptitude|dpkg|dnf5?|microdnf|yum|rpm|rpm-ostree|apk|zypper)(?![\w./=-])"""
)
"""Matches a package manager where a shell command begins, also after `sudo`, `env` or `NAME=value`.

It matches `cd /tmp && apt-get update`, but not `echo apt`. Group 1 is the program's name.
"""
_MAX_LISTED = 10


def directories() -> tuple[str, ...]:
    """Return the directories that a machine creates at boot, and that commands expect."""
    local = (f"var/local/{name}" for name in ("bin", "lib", "sbin", "share"))
    return (*_LINKED, *local, "var/cache", "var/lib", "var/log", "var/tmp")


def check_command(script: str) -> None:
    """Raise ContainerfileError if a RUN command calls a package manager."""
    if match := _PACKAGE_MANAGER.search(script):
        raise ContainerfileError(
            f"{match[1]} cannot run: the system has no package manager, and RUN has no network",
            "list the Debian packages under packages in the [add] table of brand.toml, and lock"
            " them; they are installed before the Containerfile runs",
            command="./strake lock",
        )


def check_instruction(instruction: Instruction) -> None:
    """Raise ContainerfileError if an instruction would have no effect on a machine."""
    if instruction.name in _ONLY_FOR_CONTAINERS:
        raise ContainerfileError(
            f"{instruction.name} has no effect on a machine, which boots systemd",
            "remove it; to start a program, COPY a unit to /usr/lib/systemd/system, and RUN"
            " systemctl enable",
        )


def changes(base: Mapping[str, Node], stage: Stage, log: Callable[[str], None]) -> Tree:
    """Return the layer that the stage adds to the system, without temporary files.

    Raises:
        ContainerfileError: a machine would not see some of the files, or must not get them.
    """
    added = stage.tree.keys() - base.keys()
    temporary = {path for path in added if _is_in(path, _TEMPORARY + _BACKUPS)}
    if files := sorted(p for p in temporary if stage.tree[p].kind is not Kind.DIRECTORY):
        log(f"leave out {len(files)} temporary files, such as /{_as_written(files[0])}")
    hidden = {path for path in added - temporary if _is_in(path, _MOUNTED_OVER)}
    # For /var/lib/app/data, the error lists only that path, and not its parent /var/lib/app. An
    # empty directory that every machine creates anyway, such as /var/lib, is no error.
    leaves = hidden - {path.rpartition("/")[0] for path in added}
    if lost := sorted(leaves - set(directories())):
        raise _hidden_error(stage, lost)
    dropped = temporary | hidden
    layer = layers.changes(base, {p: node for p, node in stage.tree.items() if p not in dropped})
    for node in layer.values():
        _check_file(node, stage)
    return layer


def _check_file(node: Node, stage: Stage) -> None:
    for pattern, (problem, remedy) in _REFUSED.items():
        if fnmatchcase(node.path, pattern) and not _is_placeholder(node):
            where = stage.written_by[node.path]
            raise ContainerfileError(f"{where}: /{node.path} {problem}", remedy)


def _is_placeholder(node: Node) -> bool:
    """Return whether a file is empty, or marks a machine ID as not yet set."""
    return node.blob is not None and node.blob.read().strip() in (b"", b"uninitialized")


def _is_in(path: str, folders: tuple[str, ...]) -> bool:
    return any(f"{path}/".startswith(f"{folder}/") for folder in folders)


def _as_written(path: str) -> str:
    """Return a path as its author would write it, such as opt/x for var/opt/x."""
    for target, link in _LINKED.items():
        if _is_in(path, (target,)):
            return link + path.removeprefix(target)
    return path


def _hidden_error(stage: Stage, paths: list[str]) -> ContainerfileError:
    first, *others = paths
    written = _as_written(first)
    place = f"/{written}" if written == first else f"/{written} is /{first}, which"
    lines = [f"{stage.written_by[first]}: {place} would be hidden on a machine"]
    lines += [f"  {stage.written_by[p]}: so would /{_as_written(p)}" for p in others[:_MAX_LISTED]]
    if len(others) > _MAX_LISTED:
        lines.append(f"  and {len(others) - _MAX_LISTED} more")
    return ContainerfileError("\n".join(lines), _remedy(first, stage.tree[first]))


def _remedy(path: str, node: Node) -> str:
    if not _is_in(path, ("var",)):
        return "a machine mounts something else there; put the file below /usr or /etc"
    reason = "/var belongs to the machine, and updates do not change it"
    if _is_in(path, ("var/local",)):
        return f"{reason}; use /usr{path.removeprefix('var/local')}"
    if _is_in(path, ("var/opt",)):
        return f"{reason}; use /usr/lib{path.removeprefix('var/opt')}"
    if node.kind is Kind.DIRECTORY:
        return f"{reason}; use StateDirectory= in a unit, or `d /{path}` in /usr/lib/tmpfiles.d"
    return (
        f"{reason}; put the file below /usr, or in /usr/share/factory/{path} with the line"
        f" `C /{path}` in /usr/lib/tmpfiles.d, which copies it once"
    )
