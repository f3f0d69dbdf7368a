"""The simulated machines of the maintenance test, and the observer that checks their services.

`WorkloadMachine` adds to the simulator's plain machine: health checks that pass after a delay,
programs that fail, images with volumes, jobs, and timers that are due every minute.

`Observer` records a violation if a service loses its last healthy copy, if too many of its
instances move at once, or if a unit starts away from its data.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace

from services.fleet.agent.reconcile import LocalUnit
from services.fleet.model import FleetMachine, Health, Outcome
from services.fleet.registry import changes
from services.fleet.registry.feed import decode_unit
from services.fleet.unit_state import UnitState
from tests.simulators.fleet.machine import SimulatedMachine
from tests.simulators.fleet.world import World

PERIOD_S = 60
"""Each timer is due at the multiples of this."""
NEVER_HEALTHY, NEVER_READY, CRASHES = "/bin/unhealthy", "/bin/hang", "/bin/false"
"""The programs of broken versions."""
WARM_UP_S, RUN_S = (0.5, 8.0), (0.1, 25.0)
"""The ranges of the time until a health check passes, and of the time that a job runs."""
SLOW = "slow"
SLOW_WARM_UP_S = 125.0
WITH_DATA, WITH_IMAGE_VOLUME = ("files", "image"), "image"
"""The services that write to their machine's disk, and the one whose unit file does not show it."""
BATCH = "batch"
"""The job that fleet starts itself, without a timer."""
_GIVES_UP_S = 30.0
"""The time after which a unit that never gets healthy is reported as unhealthy."""


class Observer(World):
    """The simulated world, with a record of the healthy services and of the timers' runs."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.healthy: dict[str, dict[tuple[str, str], str]] = defaultdict(dict)
        """For each service, the unit files of the healthy copies, by unit and machine."""
        self.copies: dict[str, int] = {}
        """For each service that must stay up, the number of its instances."""
        self.broken: set[tuple[str, str]] = set()
        """The pairs of a service and the ID of a machine on which it cannot start."""
        self.runs: dict[str, list[int]] = defaultdict(list)
        """For each job, the due times that have had a completed run, in units of `PERIOD_S`."""
        self.has_evictions = False
        """Whether a machine's metadata drives its units away, which all leave at once."""
        self.data: dict[str, str] = {}
        """For each unit that has written data, the machine that has it."""
        self.finished: list[str] = []
        """The name of each `BATCH` unit, once for every completed run."""

    def started(self, name: str, machine: str) -> None:
        super().started(name, machine)
        service = service_of(name)
        if service in WITH_DATA and self.data.setdefault(name, machine) != machine:
            self.record_violation(f"{name} starts away from its data")
        moving = [unit for unit, where in self.running.items() if len(where) > 1]
        takes_turns = service in self.copies and not self.has_evictions
        if takes_turns and list(map(service_of, moving)).count(service) > 1:
            self.record_violation(f"several instances of {service} move at once")

    def stopped(self, name: str, machine: str, started: float) -> None:
        service = service_of(name)
        was_healthy = self.healthy[service].pop((name, machine), None)
        if was_healthy and service in self.copies and not self.healthy[service]:
            self.record_violation(f"{service} has lost its last healthy copy")


class WorkloadMachine(SimulatedMachine):
    """A machine with systemd's timers, and with fleet's record of their runs."""

    def __init__(self, world: Observer, member: FleetMachine) -> None:
        self._observer = world
        self._stamps: dict[str, float] = {}
        self._timed_runs: dict[str, object] = {}
        """For each job that has started and has not ended, an object for that run.

        A run completes only if its object is still here, and was not removed by a stop or a power
        cut.
        """
        super().__init__(world, member)
        self._poll_timers()

    @property
    def local(self) -> dict[str, LocalUnit]:
        found = super().local
        for name, job in self._timers().items():
            found[name] = replace(found[name], job=job, is_triggered=job in self._timed_runs)
        for name in found:
            if service_of(name) == BATCH:
                found[name] = replace(found[name], is_job=True)
        return found

    def power_off(self) -> None:
        for name in self._local:
            self._observer.stopped(name, self.id, 0.0)
        self._timed_runs.clear()
        super().power_off()

    def start(self, name: str, done: Callable[[], None]) -> None:
        super().start(name, done)
        if service_of(name) == BATCH:
            self._run_batch(name)
            done()
        if name.endswith(".timer"):
            self._stamps[name] = self._last_run(name) or self._world.now
            self._amend(name, last_run=self._stamps[name])

    def stop(self, name: str, deadline: float | None, done: Callable[[], None]) -> None:
        if self._timed_runs.pop(name, None):
            self._world.record_violation(f"a run of {name} is cut short")
        super().stop(name, deadline, done)

    def before_report(self, state: UnitState) -> None:
        """Store a timer's last run with its unit in the registry, as the real agent does."""
        item = self._world.keys.get(f"units/{state.name}")
        if item and state.outcome is Outcome.FINISHED:
            unit = decode_unit(state.name, item.value or b"")
            self._world.commit(changes.put_unit(replace(unit, finished=True)))
        if item and state.last_run:
            unit = decode_unit(state.name, item.value or b"")
            if unit.last_run < state.last_run:
                self._world.commit(changes.put_unit(replace(unit, last_run=state.last_run)))

    def _last_run(self, name: str) -> float:
        item = self._world.keys.get(f"units/{name}")
        return decode_unit(name, item.value or b"").last_run if item else 0.0

    def _up(self, name: str) -> None:
        """End a start: the unit fails if it is broken, and otherwise its health check begins."""
        contents = self._files[name].contents
        state = self._local[name]
        if service_of(name) == BATCH:
            return
        if CRASHES in contents or (service_of(name), self.id) in self._observer.broken:
            self._set(name, "failed")
            self._world.exited(name, self.id)
            return
        super()._up(name)
        has_volumes = service_of(name) == WITH_IMAGE_VOLUME
        self._local[name] = replace(self._local[name], has_volumes=has_volumes)
        if "HealthCheck=" not in contents:
            return

        def check() -> None:
            current = self._local.get(name)
            if current is None or current.since != state.since:
                return  # The unit was stopped or restarted during the warm-up.
            self._amend(name, health=Health.UNHEALTHY if NEVER_HEALTHY in contents else Health.OK)
            if NEVER_HEALTHY not in contents:
                self._observer.healthy[service_of(name)][name, self.id] = contents

        self._amend(name, health=Health.STARTING)
        warm_up = self._world.random.uniform(*WARM_UP_S)
        if service_of(name) == SLOW:
            warm_up = SLOW_WARM_UP_S
        if NEVER_READY not in contents:
            self._world.after(_GIVES_UP_S if NEVER_HEALTHY in contents else warm_up, check)

    def _run_batch(self, name: str) -> None:
        def end() -> None:
            self._local[name] = replace(
                self._local[name], active="inactive", outcome=Outcome.FINISHED
            )
            self._world.exited(name, self.id)

        def finish() -> None:
            if self._timed_runs.get(name) is token:
                del self._timed_runs[name]
                self._observer.finished.append(name)
                end()

        item = self._world.keys.get(f"units/{name}")
        if item and decode_unit(name, item.value or b"").finished:
            end()
        else:
            token = self._timed_runs[name] = object()
            self._world.after(self._world.random.uniform(*RUN_S), finish)

    def _amend(self, name: str, health: Health = Health.OK, last_run: float = 0.0) -> None:
        self._local[name] = replace(self._local[name], health=health, last_run=last_run)

    def _timers(self) -> dict[str, str]:
        """Return the name of the job of each loaded timer."""
        names = (name for name in self._local if name.endswith(".timer"))
        return {name: name.replace(".timer", ".service") for name in names}

    def _poll_timers(self) -> None:
        for name, job in self._timers().items():
            is_ready = self._local[name].active == "active" and job in self._local
            due = int(self._world.now // PERIOD_S)
            if is_ready and job not in self._timed_runs and self._stamps[name] < due * PERIOD_S:
                self._run(name, job, due)
        self._world.after(0.5, self._poll_timers)

    def _run(self, timer: str, job: str, due: int) -> None:
        self._stamps[timer] = self._world.now
        token = self._timed_runs[job] = object()
        self._set(job, "activating")

        def finish() -> None:
            if self._timed_runs.get(job) is token:
                del self._timed_runs[job]
                self._observer.runs[job].append(due)
                self._set(job, "inactive")
                if timer in self._local:
                    self._amend(timer, last_run=self._stamps[timer])

        self._world.after(self._world.random.uniform(*RUN_S), finish)


def service_of(name: str) -> str:
    """Return the name by which clients find a unit: `web` for `web@1.service`."""
    return name.partition(".")[0].partition("@")[0]
