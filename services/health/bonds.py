"""Finds bonds that have lost a link.

A bond fails over silently, so nobody would notice the first failed link until the last one fails.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from services.lib.machine.problems import Problem

KIND = "bond-degraded"

Settings = Mapping[str, Mapping[str, str]]
"""A .network file, by section and key."""

_IDENTITIES = {"Name", "MACAddress", "PermanentMACAddress"}
"""The keys of `[Match]` that name particular interfaces."""


def names(root: Path) -> list[str]:
    """Return the bonds of the machine."""
    return _text(root / "sys/class/net/bonding_masters").split()


def degraded(root: Path, networks: Sequence[Settings]) -> Iterator[Problem]:
    """Yield a problem for each bond that is up, but has fewer working links than it should.

    A bond should have all of its present members, and at least as many as the .network files in
    `networks` assign to it. So an interface that has disappeared is noticed too.
    """
    interfaces = root / "sys/class/net"
    for bond in names(root):
        if problem := _problem(interfaces, bond, networks):
            yield problem


def _problem(interfaces: Path, bond: str, networks: Sequence[Settings]) -> Problem | None:
    is_up = int(_text(interfaces / bond / "flags") or "0", 16) & 1  # IFF_UP
    members = _text(interfaces / bond / "bonding/slaves").split()
    down = [name for name in members if not _carries_traffic(interfaces, bond, name)]
    total = max(len(members), _configured(bond, networks))
    working = len(members) - len(down)
    if not is_up or working == total:
        return None
    reasons = [f"{name} is down" for name in down]
    if len(members) < total:
        reasons.append("an interface is missing")
    message = f"the bond {bond} has {working} of {total} links: {', '.join(reasons)}"
    hint = f"check the cables and the switch, and see: cat /proc/net/bonding/{bond}"
    is_stuck = any(_is_used_without_carrier(interfaces, bond, name) for name in down)
    if is_stuck:
        message += "; it has no link monitoring, so it does not fail over"
        hint = "check the cables, add MIIMonitorSec=100ms to its .netdev file, and reboot"
    return Problem(KIND, message, hint, "critical" if is_stuck or not working else "warning", bond)


def _is_used_without_carrier(interfaces: Path, bond: str, name: str) -> bool:
    """Return whether a bond without link monitoring sends packets to a member that is down."""
    intervals = (_text(interfaces / bond / "bonding" / key) for key in ("miimon", "arp_interval"))
    is_active = _text(interfaces / name / "bonding_slave/state") == "active"
    return is_active and all(interval == "0" for interval in intervals)


def _carries_traffic(interfaces: Path, bond: str, name: str) -> bool:
    """Return whether the bond can use its member `name`.

    The carrier is checked too, because a bond without link monitoring reports every link as up.
    With LACP, a bond uses only the members of its active aggregator.
    """
    member = interfaces / name
    has_link = _text(member / "carrier") == "1"
    is_up = _text(member / "bonding_slave/mii_status") == "up"
    active = _text(interfaces / bond / "bonding/ad_aggregator")
    is_aggregated = not active or _text(member / "bonding_slave/ad_aggregator_id") == active
    return has_link and is_up and is_aggregated


def _configured(bond: str, networks: Sequence[Settings]) -> int:
    """Return how many interfaces the .network files assign to a bond.

    For example, `Name=eth0 eth1` with `Bond=bond0` counts as two. A file counts as none if its
    number of interfaces is unknown: if it has a pattern such as `Name=en*`, or another key such as
    `Driver=`. An interface must match all keys of a file, so the key with the fewest values
    decides.
    """
    count = 0
    for settings in networks:
        match = settings.get("Match", {})
        if settings.get("Network", {}).get("Bond") == bond and match.keys() <= _IDENTITIES:
            count += min((_count_names(value) for value in match.values()), default=0)
    return count


def _count_names(value: str) -> int:
    return 0 if any(char in value for char in "*?[!") else len(value.split())


def _text(path: Path) -> str:
    try:
        return path.read_text().strip()
    except OSError:
        return ""
