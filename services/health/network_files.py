"""Finds the settings in /etc/systemd/network that systemd-networkd has left out.

The module `network` runs these checks, because networkd reports none of these cases as a failure:

- It calls an interface "configured" even if it has skipped a misspelled line, or the kernel has
  refused the MTU.
- It says nothing of a file that matches no interface.
- It calls an interface "configuring" for ever if the interface has no carrier, or has no address
  that reaches a gateway.
"""

from __future__ import annotations

import json
import re
import socket
import sys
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
    """Yield the static addresses, routes and MTUs that no interface has.

    `networks` maps the path of each file to its settings, by section and key.
    """
    interfaces = _interfaces_by_file(root)
    for path, settings in networks.items():
        if not (path.startswith(f"/{DIRECTORY}/") and path.endswith(".network")):
            continue
        if path not in interfaces and _is_static(settings):
            message = f"the address in {path} is not in force: no interface uses that file"
            hint = (
                "compare its [Match] with `networkctl status --all`, where an earlier file may"
                f" have the interface, and run: {_RELOAD}"
            )
            yield Problem(_KIND, message, hint, "warning", path)
        for interface in interfaces.get(path, ()):
            yield from _pending(root, interface, path, settings)
        yield from _small_mtus(interfaces.get(path, ()), path, settings)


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

    The lines are not quoted, because they may hold a secret, such as a WireGuard key.
    """
    lines: dict[str, set[int]] = {}
    for entry in complaints:
        path = str(entry.get("CONFIG_FILE"))
        line = str(entry.get("CONFIG_LINE"))
        is_ignored = "ignoring" in str(entry.get("MESSAGE")).lower()
        if not (is_ignored and path.startswith(f"/{DIRECTORY}/") and line.isdecimal()):
            continue
        with suppress(FileNotFoundError):
            changed_at = (root / path.removeprefix("/")).stat().st_mtime
            logged_at = int(entry["__REALTIME_TIMESTAMP"]) / 1e6
            if changed_at <= logged_at:
                lines.setdefault(path, set()).add(int(line))
    for path, numbers in sorted(lines.items()):
        listed = ", ".join(map(str, sorted(numbers)))
        noun = "line" if len(numbers) == 1 else "lines"
        message = f"systemd-networkd ignores {noun} {listed} of {path}"
        hint = f"see why in `journalctl -b -u systemd-networkd`, correct it, and run: {_RELOAD}"
        yield Problem(_KIND, message, hint, "warning", path)


def _small_mtus(interfaces: Iterable[Path], path: str, settings: Settings) -> Iterator[Problem]:
    wanted = settings.get("Link", {}).get("MTUBytes", "")
    if not wanted.isdecimal():
        return
    for interface in interfaces:
        # A larger MTU is no problem: networkd raises it for the interface's VLANs.
        mtu = int((interface / "mtu").read_text())
        if mtu < int(wanted):
            message = f"{interface.name} has the MTU {mtu}, but {path} sets {wanted}"
            hint = f"check its maximum and its parent's MTU: networkctl status {interface.name}"
            yield Problem(_KIND, message, hint, "warning", interface.name)


def _pending(root: Path, interface: Path, path: str, settings: Settings) -> Iterator[Problem]:
    """Yield the address or the routes that networkd is still waiting to set up."""
    name = interface.name
    state = _state(root, interface)
    if state.get("ADMIN_STATE") != "configuring":
        return
    if state.get("OPER_STATE") in ("no-carrier", "dormant"):
        is_optional = state.get("REQUIRED_FOR_ONLINE") == "no"
        if _is_static(settings) and not is_optional:
            message = f"the address in {path} is not in force: {name} has no carrier"
            hint = "check its cable; if it may be unplugged, add RequiredForOnline=no under [Link]"
            yield Problem(_KIND, message, hint, "warning", name)
        return
    gateways = {settings.get(section, {}).get("Gateway", "") for section in ("Network", "Route")}
    for gateway in sorted(gateways):
        if _is_unused_gateway(root, gateway):
            message = f"the route through {gateway} in {path} is not in force"
            hint = (
                f"use a gateway in a subnet of {name}, or add GatewayOnLink=yes under [Route],"
                f" and run: {_RELOAD}"
            )
            yield Problem(_KIND, message, hint, "warning", f"{name}/{gateway}")


def _is_unused_gateway(root: Path, gateway: str) -> bool:
    """Return whether `gateway` is an IP address that no route of the kernel has.

    /proc shows addresses in hexadecimal, and those of IPv4 in the CPU's byte order: 10.0.0.1 is
    `0100000A` on x86-64. A value that is no address, such as `_dhcp4`, gives False.
    """
    try:
        if ":" in gateway:
            table = "ipv6_route"
            word = socket.inet_pton(socket.AF_INET6, gateway).hex()
        else:
            number = int.from_bytes(socket.inet_pton(socket.AF_INET, gateway), sys.byteorder)
            table = "route"
            word = f"{number:08X}"
        return word not in (root / "proc/self/net" / table).read_text().split()
    except (OSError, ValueError):
        return False


def _state(root: Path, interface: Path) -> dict[str, str]:
    """Return networkd's state of the interface that has this directory in /sys."""
    try:
        index = (interface / "ifindex").read_text().strip()
        text = (root / "run/systemd/netif/links" / index).read_text(errors="replace")
    except OSError:
        return {}
    return dict(re.findall(r"(?m)^(\w+)=(.*)", text))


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
    interfaces: dict[str, list[Path]] = {}
    for interface in root.glob("sys/class/net/*"):
        if path := _state(root, interface).get("NETWORK_FILE"):
            interfaces.setdefault(path, []).append(interface)
    return interfaces
