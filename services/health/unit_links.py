"""Finds the system's enabled units from their links, so that systemd is asked about few units."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from services.health import system
from services.health.service_manager import ServiceManager

_OWN_DIRECTORIES = ("etc/systemd/system", "run/systemd/system")
_DIRECTORIES = (*_OWN_DIRECTORIES, "run/systemd/generator")
_BOOT_TARGETS = frozenset(
    f"{name}.target"
    for name in """swap local-fs sysinit sockets timers paths basic remote-fs multi-user graphical
    default""".split()
)
"""The targets of a normal boot. A unit that one of them wants is meant to run.

That holds even if the target is not active, as when a hanging unit holds up multi-user.target.
"""
_CHECKED_ELSEWHERE = ("systemd-cryptsetup@", "systemd-remount-fs.", "nftables.")
_OFTEN_INACTIVE = r"(?m)^(?:Type=oneshot|Condition(?!FileIsExecutable)|ExecCondition)"
"""Matches the file of a service that may rightly be inactive: a one-off or a conditional one.

A service with only `ConditionFileIsExecutable=/usr/sbin/nginx` is still expected to run, because
that line merely says that its program is installed.
"""
_CYCLES = "run/strake/ordering-cycles"
"""The messages about ordering cycles, which strake-units.service copies from the journal."""
TRIGGERS = (".timer", ".path", ".socket")


@lru_cache(maxsize=1)  # Each report has its own manager, and calls this function twice.
def wanted(root: Path, manager: ServiceManager) -> frozenset[str]:
    """Return the enabled units that are inactive, although the boot or an active unit wants them.

    Mounts are left out, because they have a check of their own. The image enables many units that
    are rightly inactive, such as one-off services. So a unit is returned only if the machine's
    owner has enabled it or given it a drop-in, or if it is a daemon of the image.

    The units that systemd has dropped to break an ordering cycle are always returned.
    """
    has_booted = manager.state("basic.target") == "active"
    found = set(left_out_of_cycles(root))
    for link, wanted_by in _links(root):
        name = link.name
        if manager.state(name) != "inactive" or name.endswith(".mount"):
            continue
        if name.startswith(_CHECKED_ELSEWHERE):
            continue
        is_wanted_by_boot = has_booted and wanted_by in _BOOT_TARGETS
        if manager.state(wanted_by) != "active" and not is_wanted_by_boot:
            continue
        if _is_owners(root, link) or _is_daemon(root, name):
            found.add(name)
    return frozenset(found)


def own_triggers(root: Path, manager: ServiceManager) -> set[str]:
    """Return the active timers, path units and sockets that the owner has written or enabled."""
    names = {
        link.name
        for link, _ in _links(root)
        if link.name.endswith(TRIGGERS) and _is_owners(root, link)
    }
    for directory in _OWN_DIRECTORIES:
        names.update(entry.name for entry in _entries(f"{root}/{directory}") if _is_file(entry))
    return {name for name in names if name.endswith(TRIGGERS) and manager.state(name) == "active"}


def left_out_of_cycles(root: Path) -> list[str]:
    """Return the units whose start systemd dropped at boot, to break an ordering cycle."""
    try:
        return re.findall(r"Job (\S+)/start deleted", (root / _CYCLES).read_text(errors="replace"))
    except FileNotFoundError:
        return []


def _links(root: Path) -> Iterator[tuple[os.DirEntry[str], str]]:
    """Yield each link that enables a unit, with the unit that wants it.

    For example, `multi-user.target.wants/web.service` is wanted by multi-user.target. Templates,
    whose names have "@.", are skipped.
    """
    for directory in _DIRECTORIES:
        for entry in _entries(f"{root}/{directory}"):
            wanted_by, _, relation = entry.name.rpartition(".")
            if relation in ("wants", "requires", "upholds") and "@." not in wanted_by:
                yield from ((link, wanted_by) for link in _links_in(entry.path))


def _links_in(directory: str) -> Iterator[os.DirEntry[str]]:
    return (link for link in _entries(directory) if "@." not in link.name and link.is_symlink())


def _is_owners(root: Path, link: os.DirEntry[str]) -> bool:
    """Return whether the owner has enabled the unit, or has given it a drop-in.

    All links of the image are dated at the build, so one with another date is the owner's.
    """
    with suppress(FileNotFoundError):
        if link.stat(follow_symlinks=False).st_mtime != system.build_time(root):
            return True
    return os.path.isdir(f"{root}/etc/systemd/system/{link.name}.d")


def _is_daemon(root: Path, name: str) -> bool:
    """Return whether this is a service of the image that should always run, such as a database."""
    if not name.endswith(".service"):
        return False
    try:
        with open(f"{root}/usr/lib/systemd/system/{name}", errors="replace") as file:
            return not re.search(_OFTEN_INACTIVE, file.read())
    except OSError:
        return False


def _is_file(entry: os.DirEntry[str]) -> bool:
    return entry.is_file(follow_symlinks=False)


def _entries(directory: str) -> list[os.DirEntry[str]]:
    try:
        with os.scandir(directory) as entries:
            return list(entries)
    except OSError:
        return []
