"""Docker Engine's containers that keep failing or are unhealthy, from its API."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from services.health import containers, system
from services.lib import proc
from services.lib.machine.problems import Problem

_HISTORY_S = 600
_AS_IN_PODMAN = {"die": "died", "start": "restart", "stop": "stop", "destroy": "remove"}


def is_needed(root: Path) -> bool:
    """Return whether Docker Engine runs. A request would start it otherwise."""
    return (root / "run/docker.pid").exists() and (root / "run/docker.sock").exists()


def collect(root: Path) -> Iterator[Problem]:
    """Yield the problems of the containers."""
    now = time.time()
    listed = json.loads(_get(root, "containers/json"))
    events = _get(root, f"events?since={int(now) - _HISTORY_S}&until={int(now)}").splitlines()
    return judge(listed, map(json.loads, events), now)


def judge(
    listed: Iterable[Mapping[str, Any]], events: Iterable[Mapping[str, Any]], now: float
) -> Iterator[Problem]:
    """Yield the problems of the listed containers, given Docker's recent events.

    Docker keeps only 256 events, so a container that waits for its restart counts as looping too.
    """
    looping = {problem.subject for problem in containers.looping(_translated(events), now)}
    for container in listed:
        name = container["Names"][0].removeprefix("/")
        hint = f"see why: sudo docker logs --tail=20 {name}"
        if name in looping or container["Status"].startswith("Restarting"):
            message = f"the container {name} keeps exiting, and Docker keeps restarting it"
            yield Problem("container-restarting", message, hint, "critical", name)
        elif "(unhealthy)" in container["Status"]:
            message = f"the container {name} is unhealthy"
            yield Problem("container-unhealthy", message, hint, "critical", name)


def _translated(events: Iterable[Mapping[str, Any]]) -> Iterator[containers.Event]:
    for event in events:
        if event["Type"] == "container" and event["Action"] in _AS_IN_PODMAN:
            yield {
                "PODMAN_EVENT": _AS_IN_PODMAN[event["Action"]],
                "PODMAN_ID": event["Actor"]["ID"],
                "PODMAN_NAME": event["Actor"]["Attributes"].get("name"),
                "PODMAN_EXIT_CODE": event["Actor"]["Attributes"].get("exitCode", "0"),
                "__REALTIME_TIMESTAMP": event["timeNano"] // 1000,
            }


def _get(root: Path, path: str) -> str:
    argv = (
        "curl",
        "-q",
        "-fsS",
        "--unix-socket",
        f"{root}/run/docker.sock",
        f"http://docker/{path}",
    )
    return proc.run(argv, timeout=system.TIMEOUT_S).text
