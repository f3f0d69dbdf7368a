"""Finds the owner's network settings that are not in force.

systemd-networkd only logs a file that it may not read, a .netdev device that it cannot create, and
an interface that it fails to set up. This module reports those, and runs the checks of
`network_files` and `bonds`.
"""

from __future__ import annotations

import pwd
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from services.health import bonds, network_files
from services.lib.machine.problems import Problem
from services.lib.systemd import unit_file

_USER = "systemd-network"
_HINT = "see why: sudo networkctl reload; journalctl -b -u systemd-networkd"


def is_needed(root: Path) -> bool:
    """Return whether `collect`, which runs as root, has anything to check.

    That is so if there is a bond. Once networkd has started, it is also so if there is a file in
    /etc/systemd/network, a .netdev file, or a file that not everybody may read.
    """
    if bonds.names(root):
        return True
    return _has_started(root) and any(
        _is_owners(root, path) or path.suffix == ".netdev" or not path.stat().st_mode & stat.S_IROTH
        for path in _files(root)
    )


def collect(root: Path) -> Iterator[Problem]:
    """Yield the files and settings that networkd does not obey, and degraded bonds."""
    networks = {}
    for path in _files(root):
        shown = f"/{path.relative_to(root)}"
        if not _is_readable(path):
            hint = f"give it the mode 0640 and the group {_USER}, and run: sudo networkctl reload"
            yield Problem(
                "network", f"systemd-networkd may not read {shown}", hint, "critical", shown
            )
            continue
        parts = (path, *sorted(path.with_name(f"{path.name}.d").glob("*.conf")))
        settings = unit_file.settings("\n".join(part.read_text(errors="replace") for part in parts))
        networks[shown] = settings
        name = settings.get("NetDev", {}).get("Name")
        # A .netdev file with `[Match]` may be meant for other machines, so its device may be
        # absent.
        if name and not settings.get("Match") and not (root / "sys/class/net" / name).exists():
            message = f"the network interface {name} of {shown} does not exist"
            yield Problem("network", message, _HINT, "critical", name)
    yield from bonds.degraded(root, list(networks.values()))
    if _has_started(root) and any(_is_owners(root, path) for path in _files(root)):
        yield from network_files.unapplied(root, networks)
        yield from network_files.ignored_lines(root, network_files.read_complaints())


def failed_interfaces(root: Path) -> Iterator[Problem]:
    """Yield the interfaces that networkd has failed to set up. Any user can run this check."""
    for path in root.glob("run/systemd/netif/links/[0-9]*"):
        with suppress(FileNotFoundError):
            if b"ADMIN_STATE=failed" in path.read_bytes():
                message = f"the network interface with the index {path.name} could not be set up"
                hint = f"see why: networkctl status {path.name}"
                yield Problem("network", message, hint, "critical", path.name)


def _has_started(root: Path) -> bool:
    return (root / "run/systemd/netif/state").exists()


def _is_owners(root: Path, path: Path) -> bool:
    return path.parent == root / network_files.DIRECTORY


def _files(root: Path) -> list[Path]:
    """Return the files in effect. One in /etc replaces or masks its namesake in /run."""
    by_name = {
        path.name: path for top in ("run", "etc") for path in root.glob(f"{top}/systemd/network/*")
    }
    return sorted(
        path
        for path in by_name.values()
        if path.suffix in (".netdev", ".network") and path.is_file()
    )


def _is_readable(path: Path) -> bool:
    """Return whether networkd's user may read a file, going by its mode, owner and group."""
    status = path.stat()
    if status.st_mode & stat.S_IROTH:
        return True
    user = pwd.getpwnam(_USER)
    if status.st_uid == user.pw_uid:
        return bool(status.st_mode & stat.S_IRUSR)
    return status.st_gid == user.pw_gid and bool(status.st_mode & stat.S_IRGRP)
