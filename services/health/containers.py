"""Containers that keep restarting or are unhealthy, from podman's events in the journal."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from services.health import system
from services.health.service_manager import ServiceManager
from services.lib import proc
from services.lib.machine.problems import Problem

Event = Mapping[str, Any]

_MIN_QUICK_RESTARTS = 6
"""So many in a minute are no periodic job, even if each run ends with status 0."""
_EVENTS = (
    *("journalctl", "--boot", "--quiet", "--since=-10min", "--lines=1000", "--output=json"),
    "--output-fields=PODMAN_EVENT,PODMAN_ID,PODMAN_NAME,PODMAN_EXIT_CODE,_UID",
    "PODMAN_TYPE=container",
    *(f"PODMAN_EVENT={name}" for name in ("died", "restart", "stop", "remove")),
)


def is_needed(root: Path) -> bool:
    """Return whether one of root's containers has just exited, or users can run their own."""
    if any(root.glob("var/lib/systemd/linger/*")):
        return True
    try:
        # podman's monitor adds a file to this directory whenever a container exits.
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
            histories.pop(key, None)  # Somebody has ended it on purpose, so it starts afresh.
        else:
            histories.setdefault(key, []).append(event)
    for (uid, short_id), history in histories.items():
        container = str(history[-1].get("PODMAN_NAME") or short_id)
        if not _is_looping(history, now):
            continue
        message = f"the container {container} keeps exiting, and podman keeps restarting it"
        hint = f"see why: sudo podman logs --tail=20 {container}"
        if uid != "0":
            hint = f"log in as the user with UID {uid}, and {hint.replace('sudo ', '')}"
        yield Problem("container-restarting", message, hint, "critical", container)


def with_failed_check(manager: ServiceManager) -> list[str]:
    """Return the IDs of the containers whose last health check has failed. Raises StrakeError.

    podman runs each check in a transient unit, which is then in the state `failed`.
    """
    failed = (name for name, unit in manager.listed.items() if unit.active == "failed")
    return [match[1] for name in failed if (match := re.fullmatch(system.HEALTH_CHECK, name))]


def unhealthy(manager: ServiceManager, uid: int = 0) -> Iterator[Problem]:
    """Yield the containers that podman calls unhealthy, after their start period and retries."""
    for container_id in with_failed_check(manager):
        matches = (f"_UID={uid}", f"PODMAN_ID={container_id}", "PODMAN_EVENT=health_status")
        argv = ("journalctl", "--boot", "--quiet", "--lines=1", "--output=json", *matches)
        event = json.loads(proc.run(argv, timeout=system.TIMEOUT_S).text or "{}")
        # Without events in the journal, the failed check is all that is known.
        if event.get("PODMAN_HEALTH_STATUS", "unhealthy") == "unhealthy":
            name = event.get("PODMAN_NAME", container_id[:12])
            hint = f"see why: {'' if uid else 'sudo '}podman logs --tail=20 {name}"
            yield system.unit_problem(
                "container-unhealthy", name, "is unhealthy", hint, manager.user, noun="container"
            )


def _is_looping(history: list[Event], now: float) -> bool:
    restarts = _restarts_after_failure(history)
    keeps_failing = len(restarts) >= system.MIN_RESTARTS and now - restarts[-1] < system.STABLE_S
    recent_restarts = [
        event
        for event in history
        if event["PODMAN_EVENT"] == "restart" and now - _time(event) < system.STABLE_S
    ]
    return keeps_failing or len(recent_restarts) >= _MIN_QUICK_RESTARTS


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
