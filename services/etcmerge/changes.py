"""Find the administrator's changes to /etc, by comparing it with the image."""

from __future__ import annotations

import os
from collections.abc import Iterator

from services.etcmerge import certificates, record
from services.etcmerge.machine import LocalFiles
from services.etcmerge.snapshot import Snapshot
from services.lib.certificates import ca_store

LETTERS = {"added": "A", "deleted": "D", "modified": "M", "conflict": "C"}
_FROM_USR = "/etc/selinux"
"""A read-only mount, whose files are neither in the image's /etc nor the administrator's."""


def paths(machine: LocalFiles) -> Iterator[str]:
    """Yield the path of everything in /etc. Symlinks are not followed."""
    for parent, directories, names in os.walk(machine.path("/etc")):
        if parent == str(machine.path(_FROM_USR)):
            directories.clear()
            continue
        for name in (*directories, *names):
            yield f"/{os.path.relpath(os.path.join(parent, name), machine.root)}"


def find(machine: LocalFiles, image: Snapshot) -> Iterator[tuple[str, str]]:
    """Yield the path and state of every file that differs from the image's, sorted by path."""
    conflicts = record.load(machine).conflicts
    for path in sorted({*paths(machine), *image}):
        if state := _state_of(machine, path, image):
            yield path, "conflict" if state == "modified" and path in conflicts else state


def _state_of(machine: LocalFiles, path: str, image: Snapshot) -> str:
    """Return "added", "deleted" or "modified", or "" if the path is no change."""
    file = machine.path(path)
    shipped = image.get(path)
    if shipped is None and not file.is_symlink():  # A new symlink may be a generated one.
        return "" if file.is_dir() else "added"
    local = machine.read(path)
    directory, _, name = path.rpartition("/")
    entry = local or shipped
    if directory == ca_store.STORE and entry and certificates.is_generated(name, entry):
        return ""
    if local is None:
        return "deleted"
    if shipped is None:
        return "added"
    return "modified" if local != shipped else ""
