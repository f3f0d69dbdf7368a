"""Protects the keys of disks when /etc is reverted, and names the disks that this affects."""

from __future__ import annotations

from collections.abc import Iterator

from services.etcmerge.machine import LocalFiles
from services.etcmerge.snapshot import EtcFile
from services.lib.machine import mounts

_KEY_DIRECTORIES = ("/etc/luks/", "/etc/cryptsetup-keys.d/")


def holds_key(machine: LocalFiles, path: str, replacement: EtcFile | None) -> bool:
    """Return whether a file must stay: a key is never deleted, nor replaced while it is in use."""
    volumes = []
    # A line of crypttab is `NAME DEVICE [KEY_FILE [OPTIONS]]`.
    for words in _table(machine, mounts.CRYPTTAB):
        name = words[0]
        key_file = words[2] if len(words) > 2 else None
        if path in (key_file, f"/etc/cryptsetup-keys.d/{name}.key"):
            volumes.append(name)
    if machine.read(path) is None:
        return False
    if replacement is None:
        return bool(volumes) or path.startswith(_KEY_DIRECTORIES)
    return any(machine.path(f"/dev/mapper/{name}").exists() for name in volumes)


def in_use(machine: LocalFiles) -> dict[str, str]:
    """Return the open volumes and the mounts that /etc sets up, each with a warning of its loss."""
    return dict(_in_use(machine))


def _in_use(machine: LocalFiles) -> Iterator[tuple[str, str]]:
    for name, *_ in _table(machine, mounts.CRYPTTAB):
        if machine.path(f"/dev/mapper/{name}").exists():
            yield name, f"the volume {name} is in use, but the next boot will not unlock it"
    mounted_paths = {mounted.path for mounted in mounts.mounted(machine.root)}
    for mount in mounts.configured(machine.root):
        if mount.target in mounted_paths:
            yield mount.target, f"{mount.target} is in use, but the next boot will not mount it"


def _table(machine: LocalFiles, path: str) -> list[list[str]]:
    entry = machine.read(machine.resolve(path))
    return list(mounts.table(entry.text)) if entry else []
