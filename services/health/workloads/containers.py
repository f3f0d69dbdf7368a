"""Observe containers as workloads, from the `inspect` of podman or Docker Engine.

A container *has a policy* if its restart policy is `always` or `unless-stopped`. It *has a unit* if
its label PODMAN_SYSTEMD_UNIT names one.
"""

from __future__ import annotations

import datetime
import json
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from services.health.workloads.judge import Observation, Phase
from services.lib.machine.workloads import Kind, Workload

Inspection = Mapping[str, Any]

_RESTART_POLICIES = ("always", "unless-stopped")
_ORDERLY_EXITS = (0, 130, 137, 143)
"""Success, and the statuses after SIGINT, SIGKILL and SIGTERM."""
_UNIT_LABEL = "PODMAN_SYSTEMD_UNIT"
_HEALTH_DEFAULTS = {"StartPeriod": 0, "Interval": 30e9, "Timeout": 30e9, "Retries": 3}
"""The engines' defaults for a health check. Times are in nanoseconds."""
_NOT_EXPECTED = Observation(Phase.NOT_EXPECTED)


@dataclass(frozen=True, slots=True)
class EngineView:
    """The containers of one engine, by name.

    Attributes:
        boot_time: the Unix time of the boot.
        is_starting: whether the unit that starts containers by their restart policy is at work.
    """

    kind: Kind
    user: str
    containers: Mapping[str, Inspection]
    boot_time: float
    is_starting: bool = False

    def listed(self, *, starts_at_boot: bool) -> Iterator[Workload]:
        """Yield the containers as workloads.

        A container that has a unit is judged through that unit, so it is yielded only if it has a
        health check. `starts_at_boot` says whether the engine starts the containers that have a
        policy. Those are recorded with the directory of their files, by which `observe` tells a
        container that the engine has lost from one that was removed.
        """
        for name, container in self.containers.items():
            if starts_at_boot and _has_policy(container) and not _unit(container):
                directory = container.get("StaticDir") or os.path.dirname(container["HostnamePath"])
                yield Workload(self.kind, name, self.user, directory, must_start=True)
            elif _health(container) or not _unit(container):
                yield Workload(self.kind, name, self.user)

    def observe(self, workload: Workload, now: float) -> Observation:
        """Observe one container."""
        container = self.containers.get(workload.name)
        if container is None:
            is_lost = workload.source and os.path.exists(workload.source)
            cause = f"is unknown to {self.kind}, although its files exist"
            return Observation(Phase.DOWN, cause) if is_lost else _NOT_EXPECTED
        state = container["State"]
        started = self._time(container, "StartedAt")
        if state["Status"] == "running":
            return _running(container, started, now)
        if state["Status"] == "paused" or self._was_stopped(container):
            return _NOT_EXPECTED
        # Without a policy, it counts only if something, such as a script, has started it.
        has_crashed = started and state["ExitCode"] not in _ORDERLY_EXITS and not _unit(container)
        is_expected = has_crashed or (workload.must_start and _has_policy(container))
        if not is_expected:
            return _NOT_EXPECTED
        if started:
            return Observation(Phase.DOWN, f"has exited with status {state['ExitCode']}", started)
        if self.is_starting:
            return Observation(Phase.STARTING)
        return Observation(Phase.DOWN, "was not started")

    def units_stopped_by_owner(self) -> set[str]:
        """Return the units whose container was stopped in this boot, as by `docker stop`."""
        return {
            _unit(container)
            for container in self.containers.values()
            if self._time(container, "FinishedAt") and self._was_stopped(container)
        }

    def _was_stopped(self, container: Inspection) -> bool:
        state = container["State"]
        # The policy `always` starts a container at boot even if it was stopped before, as by a
        # drain hook. So only a stop in this boot counts.
        is_always = container["HostConfig"]["RestartPolicy"]["Name"] == "always"
        if is_always and not self._time(container, "FinishedAt"):
            return False
        if self.kind is Kind.PODMAN:
            return bool(state.get("StoppedByUser"))
        # Docker Engine has no such field. Had the container crashed, it would be restarting it.
        return state["Status"] == "exited" and not state["Error"]

    def _time(self, container: Inspection, key: str) -> float:
        """Return a time of the container's state in seconds since the boot, or 0 if it is older."""
        time = datetime.datetime.fromisoformat(container["State"][key])
        return max(time.timestamp() - self.boot_time, 0)


def inspect_all(run: Callable[..., str]) -> list[Inspection]:
    """Inspect all containers. `run` runs the engine's command, and returns its output."""
    listing = ("ps", "--all", "--quiet", "--no-trunc")
    if not (ids := run(*listing).split()):
        return []
    # This fails, but prints the others, if a container of `run --rm` has ended meanwhile.
    inspections: list[Inspection] = json.loads(run("container", "inspect", *ids, check=False))
    missing = set(ids) - {inspection["Id"] for inspection in inspections}
    if missing and (still_listed := missing.intersection(run(*listing).split())):
        inspections += json.loads(run("container", "inspect", *still_listed))
    return inspections


def by_name(inspections: Iterable[Inspection]) -> dict[str, Inspection]:
    return {inspection["Name"].removeprefix("/"): inspection for inspection in inspections}


def _running(container: Inspection, started: float, now: float) -> Observation:
    health = _health(container)
    if health == "starting" and now - started < _longest_start_s(container):
        return Observation(Phase.STARTING, started=started)
    if health in ("starting", "unhealthy"):
        return Observation(Phase.DOWN, "is not healthy", started)
    restarts = container["RestartCount"]
    return Observation(Phase.RUNNING, started=started, running_since=started, restarts=restarts)


def _longest_start_s(container: Inspection) -> float:
    """Return the time by which the engine has a verdict, if it runs the health check at all."""
    if container["Config"].get("StartupHealthCheck"):
        return float("inf")
    given = {
        key: value for key, value in (container["Config"]["Healthcheck"] or {}).items() if value
    }
    check = _HEALTH_DEFAULTS | given
    attempts = check["Retries"] + 1
    longest_ns = check["StartPeriod"] + attempts * (check["Interval"] + check["Timeout"])
    return float(longest_ns) / 1e9


def _has_policy(container: Inspection) -> bool:
    return container["HostConfig"]["RestartPolicy"]["Name"] in _RESTART_POLICIES


def _health(container: Inspection) -> str:
    return str((container["State"].get("Health") or {}).get("Status", ""))


def _unit(container: Inspection) -> str:
    return str((container["Config"]["Labels"] or {}).get(_UNIT_LABEL, ""))
