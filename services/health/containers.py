"""Containers that podman's own restart policy keeps restarting, from podman's journal events."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from services.health import system
from services.lib import proc
from services.lib.machine.problems import Problem

Event = Mapping[str, Any]

_MIN_QUICK_RESTARTS = 6
"""So many in a minute are no periodic job, even if each run ends with status 0."""
_EVENTS = (
    *("journalctl", "--boot", "--quiet", "--since=-10min", "--lines=1000", "--output=json"),
    "--output-fields=PODMAN_EVENT,PODMAN_ID,PODMAN_EXIT_CODE,_UID",
    "PODMAN_TYPE=container",
    *(f"PODMAN_EVENT={name}" for name in ("died", "restart", "stop", "remove")),
)


def is_needed(root: Path) -> bool:
    """Return whether one of root's containers has just exited, or users can run their own."""
    if any(root.glob("var/lib/systemd/linger/*")):
        return True
    try:
        return time.time() - (root / "run/libpod/exits").stat().st_mtime < system.STABLE_S
    except OSError:
        return False


def collect(root: Path) -> Iterator[Problem]:
    """Yield the containers that are in a crash loop now."""
    lines = proc.run(_EVENTS, timeout=2 * system.TIMEOUT_S).text.splitlines()
    return looping(map(json.loads, lines), time.time())


def looping(events: Iterable[Event], now: float) -> Iterator[Problem]:
    """Yield the containers that were restarted after several failures in a row, and recently."""
    histories: dict[tuple[str, str], list[Event]] = {}
    for event in events:
        key = str(event.get("_UID")), str(event.get("PODMAN_ID"))[:12]
        if event["PODMAN_EVENT"] in ("stop", "remove"):
            histories.pop(key, None)
        else:
            histories.setdefault(key, []).append(event)
    for (uid, container), history in histories.items():
        restarts = _restarts_after_failure(history)
        fails = len(restarts) >= system.MIN_RESTARTS and now - restarts[-1] < system.STABLE_S
        recent = [
            event
            for event in history
            if event["PODMAN_EVENT"] == "restart" and now - _time(event) < system.STABLE_S
        ]
        if not fails and len(recent) < _MIN_QUICK_RESTARTS:
            continue
        message = f"the container {container} keeps exiting, and podman keeps restarting it"
        hint = f"see why: sudo podman logs --tail=20 {container}"
        if uid != "0":
            hint = f"log in as the user with UID {uid}, and {hint.replace('sudo ', '')}"
        yield Problem("container-restarting", message, hint, "critical", container)


def _restarts_after_failure(history: Iterable[Event]) -> list[float]:
    """Return the times of the restarts since the container last exited successfully."""
    times: list[float] = []
    has_failed = False
    for event in history:
        if event["PODMAN_EVENT"] == "died":
            has_failed = event.get("PODMAN_EXIT_CODE", "0") != "0"
            if not has_failed:
                times.clear()
        elif has_failed:
            times.append(_time(event))
    return times


def _time(event: Event) -> float:
    return int(event["__REALTIME_TIMESTAMP"]) / 1e6
