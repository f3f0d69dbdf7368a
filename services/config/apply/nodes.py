"""Plans files, directories and links."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from services.config.apply import once
from services.config.apply.steps import (
    MakeDirectory,
    MakeLink,
    Owner,
    Remove,
    Step,
    Write,
    WriteMarker,
)
from services.config.desired import DesiredState, Directory, EnvFile, File, Instance, Link, Remote
from services.config.hostnames import HOSTNAME
from services.config.machine import MachineView, Node
from services.config.writable_paths import LINKS, SELINUX, resolve, within
from services.lib.machine.secret_settings import has_secret

DEFAULTS = (
    HOSTNAME,
    "/etc/ca-certificates.conf",
    "/etc/containers/containers.conf",
    "/etc/containers/storage.conf",
    "/etc/environment",
    "/etc/fstab",
    "/etc/inputrc",
    "/etc/iscsi/initiatorname.iscsi",
    "/etc/iscsi/iscsid.conf",
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/etc/networks",
    "/etc/nsswitch.conf",
    "/etc/nvme/hostnqn",
    "/etc/security/opasswd",
    "/etc/sudoers.d/core",
    "/etc/sysctl.conf",
    *(f"/etc/systemd/{name}.conf" for name in ("journald", "logind", "resolved", "timesyncd")),
)
"""Files that this image ships but Flatcar and Fedora CoreOS configs expect to create.

They can be replaced without `overwrite`.
"""
_OTHER_DEFAULTS = re.compile(
    r"""/etc/(?:(?:cni|containers|default|dhcp|initramfs|kernel|ld\.so\.conf\.d|lvm|mdadm|modprobe\.d
            |nvme|profile\.d|python3[\d.]*|security/limits\.d|ssh/sshd?_config\.d|sudoers\.d|sv
            |sysctl\.d|systemd|terminfo|udev|ufw|vim)/.+
        |(?:e2scrub|gai|idmapd|locale|multipath|nfs|nftables|pam|sudo_logsrvd|vconsole|xattr)\.conf
        |bash\.bashrc|bindresvport\.blacklist|debian_version|issue\.net|skel/\.profile|sub[gu]id)""",
    re.VERBOSE,
)
"""Other files of the image that Flatcar or Fedora CoreOS lacks.

They can be replaced without `overwrite` as long as they have not been changed on this machine.
"""
_CHANGES_TO_ETC = "/state/etc/upper"
"""The upper directory of the overlay on /etc. It has the files that this machine has changed."""
_LINKED_AT_BOOT = ("/etc/default/locale", "/etc/vconsole.conf")
"""systemd-tmpfiles makes these links, so they are among the changes of every machine.

They can be replaced without `overwrite`, unless they have become regular files.
"""
_SETTINGS_FOR_ROOT = (
    "/etc/coreos/update.conf",
    "/etc/flatcar/update.conf",
    "/etc/flannel/options.env",
)
"""Only root's programs need these files. With a secret, the usual mode becomes 0600."""


def steps(desired: DesiredState, machine: MachineView, refusals: list[str]) -> Iterator[Step]:
    """Yield the steps for directories, then files, then links."""
    desired = _without_selinux_files(desired)
    for directory in desired.directories:
        yield from _directory(directory, machine, refusals)
    variables: dict[str, list[EnvFile]] = {}
    for item in desired.env_files:
        variables.setdefault(item.path, []).append(item)
    for file in _files_to_write(desired, machine).values():
        if is_on_new_mount(file.path, desired):
            yield _unmounted_file(file)
        else:
            in_file = variables.get(file.path, ())
            yield from _file(file, in_file, desired.instance, machine, refusals)
    for link in desired.links:
        yield from _link(link, machine, refusals)


def _files_to_write(desired: DesiredState, machine: MachineView) -> dict[str, File]:
    """Return the pending files, and those in which the config only sets variables, by path."""
    files = {file.path: file for file in pending_files(desired, machine)}
    for item in desired.env_files:
        if item.path not in files:
            source = next((path for path in (item.path, item.base) if _is_file(machine, path)), "")
            files[item.path] = File(item.path, machine.content(source) if source else b"")
        if item.secret:
            file = files[item.path]
            files[item.path] = replace(file, mode=(file.mode or 0o600) & 0o700)
    return files


def _without_selinux_files(desired: DesiredState) -> DesiredState:
    return replace(
        desired,
        directories=tuple(item for item in desired.directories if not within(item.path, SELINUX)),
        files=tuple(item for item in desired.files if not within(item.path, SELINUX)),
        links=tuple(item for item in desired.links if not within(item.path, SELINUX)),
    )


def is_on_new_mount(path: str, desired: DesiredState) -> bool:
    """Return whether `path` is on a filesystem that is mounted only while the config is applied."""
    return any(
        entry.path and within(resolve(path), resolve(entry.path)) for entry in desired.filesystems
    )


def pending_files(desired: DesiredState, machine: MachineView) -> tuple[File, ...]:
    """Return one `File` per path, without those that are written once and have been.

    `runcmd` runs only once, and may edit the files of its config. Writing them on every boot would
    undo that, so in such a config all files are written once, as in cloud-init.
    """
    all_once = any(script.name == "runcmd" for script in desired.scripts)
    pending = []
    for file in _folded(desired.files):
        if (file.once or all_once) and not file.fingerprint:
            file = replace(file, once=True, fingerprint=_fingerprint(file))
        entry = once.Entry(desired.instance.id, file.fingerprint)
        if file.once and machine.node(file.path) and once.is_done(machine, _marker(file), entry):
            continue
        pending.append(file)
    return tuple(pending)


def _folded(files: Sequence[File]) -> Iterator[File]:
    """Merge the entries for each path. An entry replaces the earlier ones, unless it appends."""
    groups: dict[str, list[File]] = {}
    for file in files:
        if not file.keep_existing:
            groups[file.path] = []
        groups.setdefault(file.path, []).append(file)
    for first, *others in groups.values():
        appended = [*first.append]
        for other in others:
            appended += other.append
            first = replace(
                first,
                mode=first.mode if other.mode is None else other.mode,
                user=other.user or first.user,
                group=other.group or first.group,
                own_parents=first.own_parents or other.own_parents,
                once=first.once or any(isinstance(part, Remote) for part in other.append),
            )
        yield replace(first, append=tuple(appended))


def _fingerprint(file: File) -> str:
    parts: list[bytes | str] = [
        part if isinstance(part, bytes) else repr((part.url, part.headers, part.fallback))
        for part in (file.content, *file.append)
    ]
    return once.fingerprint([repr((file.mode, file.user, file.group)), *parts], Instance())


def _marker(file: File) -> str:
    is_volatile = any(within(file.path, top) for top in ("/run", "/tmp", "/var/run"))
    directory = once.VOLATILE_DIRECTORY if is_volatile else once.DIRECTORY
    return once.path_of("file", file.path, directory)


def _refused(
    item: File | Directory | Link, machine: MachineView, node: Node | None, refusals: list[str]
) -> bool:
    """Return whether `item` cannot be created at its path, and add the reason to `refusals`."""
    if machine.is_read_only(item.path):
        reason = "is on the read-only system: use /etc, /opt, /usr/local or /var"
    elif node is not None and node.kind == "directory" and not isinstance(item, Directory):
        reason = "is a directory"
    else:
        return False
    refusals.append(f"{item.path} {reason}")
    return True


def _file(
    item: File,
    variables: Sequence[EnvFile],
    instance: Instance,
    machine: MachineView,
    refusals: list[str],
) -> Iterator[Step]:
    """Yield the write of a file, unless it is refused or the file is as the config wants it.

    A file that is written only once also gets its marker, even if the write is not needed.
    """
    node = machine.node(item.path)
    if _refused(item, machine, node, refusals):
        return
    present = _present_content(item, node, machine)
    if present is None and item.keep_existing:
        refusals.append(f"{item.path} is not a regular file, so its content cannot be kept")
        return
    content = _new_content(item, present or b"", variables, machine)
    is_for_root = item.path in _SETTINGS_FOR_ROOT and item.mode in (None, 0o644) and not item.group
    if is_for_root and has_secret(content.decode(errors="replace")):
        item = replace(item, mode=0o600)
    entry = once.Entry(instance.id, item.fingerprint)
    marker = once.marker(_marker(item), [entry]) if item.once else None
    if node and present == content and _has_mode_and_owner(item, node, machine):
        if marker:
            yield WriteMarker(marker)
    elif node and present != content and not (item.keep_existing or _may_replace(item, machine)):
        refusals.append(f"{item.path} exists and `overwrite` is not set")
    else:
        owner = Owner(item.user, item.group)
        yield Write(
            item.path, content, item.mode, owner, own_parents=item.own_parents, marker=marker
        )


def _new_content(
    item: File, present: bytes, variables: Sequence[EnvFile], machine: MachineView
) -> bytes:
    fragments = [_bytes(part) for part in item.append]
    if item.keep_existing and item.once:
        fragments = _missing(fragments, present, again=bool(machine.node(_marker(item))))
    start = present if item.keep_existing else _bytes(item.content)
    content = start + b"".join(fragments)
    for env_file in variables:
        content = _with_variables(content, env_file)
    return content


def _may_replace(item: File | Link, machine: MachineView) -> bool:
    if item.overwrite or item.path in DEFAULTS:
        return True
    if item.path in _LINKED_AT_BOOT and not _is_file(machine, item.path):
        return True
    changed = _CHANGES_TO_ETC + item.path.removeprefix("/etc")
    return _OTHER_DEFAULTS.fullmatch(item.path) is not None and machine.node(changed) is None


def _present_content(item: File, node: Node | None, machine: MachineView) -> bytes | None:
    """Return the file's content, b"" if it is missing, or None if it is not a regular file.

    A link to a file of the read-only system stands for a default, which appending starts from.
    """
    if node is None:
        return b""
    if node.kind == "file":
        return machine.content(item.path)
    if node.kind == "link" and item.keep_existing:
        link = posixpath.join(posixpath.dirname(item.path), machine.readlink(item.path))
        target = posixpath.normpath(link)
        if within(target, "/usr") and machine.is_read_only(target) and _is_file(machine, target):
            return machine.content(target)
    return None


def _missing(fragments: list[bytes], present: bytes, *, again: bool) -> list[bytes]:
    """Return the fragments that have not been appended yet.

    A power cut can come between a write and its marker, and the file then ends with all fragments.
    `again` means that fragments were appended earlier, from an older config or on another instance.
    Each fragment is then looked for in the whole file.
    """
    if present.endswith(b"".join(fragments)):
        return []
    if not again:
        return fragments
    lines = b"\n" + present  # with the newlines, a fragment matches only at the start of a line
    return [part for part in fragments if b"\n" + part not in lines]


def _unmounted_file(item: File) -> Write:
    """Plan a file on a filesystem that is not mounted yet, so existing content is checked later."""
    content = b"".join(
        map(_bytes, item.append if item.keep_existing else (item.content, *item.append))
    )
    return Write(
        item.path,
        content,
        item.mode,
        Owner(item.user, item.group),
        append=item.keep_existing,
        exclusive=not (item.overwrite or item.keep_existing),
        resumed=item.once,
    )


def _bytes(content: bytes | Remote) -> bytes:
    if isinstance(content, Remote):
        raise TypeError("remote content was not fetched")
    return content


def _has_mode_and_owner(item: File | Directory, node: Node, machine: MachineView) -> bool:
    """Return whether a node has the configured mode and owner."""
    return (
        item.mode in (None, node.mode)
        and (not item.user or _resolve_id(item.user, machine.uid) == node.uid)
        and (not item.group or _resolve_id(item.group, machine.gid) == node.gid)
    )


def _resolve_id(name: str, lookup: Callable[[str], int | None]) -> int | None:
    return int(name) if name.isdecimal() else lookup(name)


def _directory(item: Directory, machine: MachineView, refusals: list[str]) -> Iterator[Step]:
    if item.path in LINKS:
        item = replace(item, path=LINKS[item.path])
    node = machine.node(item.path)
    if _refused(item, machine, node, refusals):
        return
    if node and node.kind == "directory":
        if not _has_mode_and_owner(item, node, machine):
            yield MakeDirectory(item.path, item.mode, Owner(item.user, item.group))
        return
    if node and not item.overwrite:
        refusals.append(f"{item.path} exists and is not a directory")
        return
    if node:
        yield Remove(item.path)
    yield MakeDirectory(item.path, item.mode, Owner(item.user, item.group))


def _link(item: Link, machine: MachineView, refusals: list[str]) -> Iterator[Step]:
    node = machine.node(item.path)
    if _refused(item, machine, node, refusals):
        return
    if (
        node
        and node.kind == "link"
        and not item.hard
        and machine.readlink(item.path) == item.target
    ):
        return
    if node and not _may_replace(item, machine):
        refusals.append(f"{item.path} exists and `overwrite` is not set")
        return
    yield MakeLink(item.path, item.target, item.hard, Owner(item.user, item.group))


def _with_variables(content: bytes, env_file: EnvFile) -> bytes:
    """Set each variable in its first line, or in a new last line, and drop its other lines."""
    lines = content.decode("utf-8", "surrogateescape").splitlines()
    for key, value in env_file.values:
        indexes = [n for n, line in enumerate(lines) if line.partition("=")[0].strip() == key]
        for extra in reversed(indexes[1:]):
            del lines[extra]
        index = indexes[0] if indexes else len(lines)
        lines[index : index + 1] = [f"{key}={value}"]
    return "".join(f"{line}\n" for line in lines).encode("utf-8", "surrogateescape")


def _is_file(machine: MachineView, path: str) -> bool:
    node = machine.node(path) if path else None
    return node is not None and node.kind == "file"
