"""Finds the settings in /etc/systemd/network that systemd-networkd has left out.

networkd calls an interface "configured" even if it has skipped a misspelled line, or the kernel has
refused the MTU. It says nothing of a file that matches no interface.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from services.health.bonds import Settings
from services.health.service_manager import TIMEOUT_S
from services.lib import proc
from services.lib.machine.problems import Problem

DIRECTORY = "etc/systemd/network"

_KIND = "network"
_IDENTITIES = ("Name", "MACAddress", "PermanentMACAddress")
_MAX_ENTRIES = 1000
_RELOAD = "sudo networkctl reload"


def unapplied(root: Path, networks: Mapping[str, Settings]) -> Iterator[Problem]:
    """Yield the static addresses and MTUs that no interface has. `networks` is by path."""
    users = _interfaces_by_file(root)
    for path, settings in networks.items():
        if not (path.startswith(f"/{DIRECTORY}/") and path.endswith(".network")):
            continue
        if path not in users and _is_static(settings):
            message = f"the address in {path} is not in force: no interface uses that file"
            hint = (
                "compare its [Match] with `networkctl status --all`, where an earlier file may"
                f" have the interface, and run: {_RELOAD}"
            )
            yield Problem(_KIND, message, hint, "warning", path)
        wanted = settings.get("Link", {}).get("MTUBytes", "")
        for interface in users.get(path, ()) if wanted.isdecimal() else ():
            # A larger MTU is no problem: networkd raises it for the interface's VLANs.
            if (mtu := int((interface / "mtu").read_text())) < int(wanted):
                message = f"{interface.name} has the MTU {mtu}, but {path} sets {wanted}"
                hint = f"check its maximum and its parent's MTU: networkctl status {interface.name}"
                yield Problem(_KIND, message, hint, "warning", interface.name)


def read_complaints() -> list[dict[str, Any]]:
    """Return networkd's warnings of this boot. Only root can read them. Raises ProgramError."""
    argv = (
        *("journalctl", "--boot", "--quiet", "--priority=warning", f"--lines={_MAX_ENTRIES}"),
        *("--output=json", "--output-fields=MESSAGE,CONFIG_FILE,CONFIG_LINE"),
        "_SYSTEMD_UNIT=systemd-networkd.service",
    )
    return [json.loads(line) for line in proc.run(argv, timeout=TIMEOUT_S).text.splitlines()]


def ignored_lines(root: Path, complaints: Iterable[Mapping[str, Any]]) -> Iterator[Problem]:
    """Yield each file that has not changed since networkd skipped some of its lines.

    The lines are not quoted, because they may hold a key.
    """
    lines: dict[str, set[int]] = {}
    for entry in complaints:
        path, line = str(entry.get("CONFIG_FILE")), str(entry.get("CONFIG_LINE"))
        is_ignored = "ignoring" in str(entry.get("MESSAGE")).lower()
        if not (is_ignored and path.startswith(f"/{DIRECTORY}/") and line.isdecimal()):
            continue
        with suppress(FileNotFoundError):
            if (root / path[1:]).stat().st_mtime <= int(entry["__REALTIME_TIMESTAMP"]) / 1e6:
                lines.setdefault(path, set()).add(int(line))
    for path, numbers in sorted(lines.items()):
        listed = ", ".join(map(str, sorted(numbers)))
        noun = "line" if len(numbers) == 1 else "lines"
        message = f"systemd-networkd ignores {noun} {listed} of {path}"
        hint = f"see why in `journalctl -b -u systemd-networkd`, correct it, and run: {_RELOAD}"
        yield Problem(_KIND, message, hint, "warning", path)


def _is_static(settings: Settings) -> bool:
    """Return whether a file gives an address to one interface, with no pattern or condition."""
    match = settings.get("Match", {})
    is_exact = all(
        key in _IDENTITIES and not re.search(r"[*?[!]", value) for key, value in match.items()
    )
    sections = (settings.get("Network", {}), settings.get("Address", {}))
    return is_exact and any(section.get("Address") for section in sections)


def _interfaces_by_file(root: Path) -> dict[str, list[Path]]:
    """Return the interfaces' directories in /sys, by the .network file that they use."""
    users: dict[str, list[Path]] = {}
    for index in root.glob("sys/class/net/*/ifindex"):
        with suppress(OSError):
            state = root / "run/systemd/netif/links" / index.read_text().strip()
            if found := re.search(r"(?m)^NETWORK_FILE=(.+)", state.read_text(errors="replace")):
                users.setdefault(found[1], []).append(index.parent)
    return users
