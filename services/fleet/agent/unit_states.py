"""The states of the local units: systemd's status, combined with what fleet knows about them.

A D-Bus signal about a unit queues a refresh. A refresh reads the unit's status from systemd, finds
the cause of any problem, and publishes the result in `local`, from which the agent reports it.

A unit is *displaced* if a unit of the machine itself has its name. systemd's status is then about
that other unit, and is not reported. A unit whose file could not be installed is treated alike.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

from services.fleet.agent import diagnosis
from services.fleet.agent.outcomes import DEPENDENCY_FAILED, RunHistory
from services.fleet.agent.ownership import Ownership
from services.fleet.agent.reconcile import RUNNING, LocalUnit
from services.fleet.agent.timer_runs import TimerRuns
from services.fleet.agent.unit_files import UnitFiles, now
from services.fleet.agent.usage import UsageMeter
from services.fleet.model import NEVER_RAN, Data, Outcome, Resources, Unit
from services.fleet.unit_state import UnitState
from services.lib.systemd.manager import JobEnded, Signal, Systemd, UnitStatus

_POLL_S = 5.0
"""The polling interval for a unit that is being waited for, in case a D-Bus signal is missed."""
_SAMPLE_S = 10.0
_SAMPLE_PER_UNIT_S = 0.5
"""The usage sampling interval: a base, plus a delay per unit that keeps the CPU cost bounded."""
_NOT_LOADED = UnitStatus("error", "inactive", "dead")


@dataclass(slots=True, eq=False)
class Entry:
    """Everything that the agent knows about one local unit."""

    unit: Unit
    ends: bool = False
    """Whether the unit's program is meant to end."""
    is_job: bool = False
    """Whether it has then done its work, unlike a service that only sets something up."""
    required: frozenset[str] = frozenset()
    """The units whose failure or stop keeps this unit from running."""
    restarts_always: bool = False
    timer: TimerRuns | None = None
    since: float = 0.0
    """The Unix time at which fleet started the unit, or 0 if it has not, or has stopped it."""
    stop_request: float = 0.0
    """The time stamp of the last request to stop the unit that the agent has carried out."""
    run: RunHistory = field(default_factory=RunHistory)
    refusal: str = ""
    """Why the unit file is not installed, or an empty string if it is."""
    override: str = ""
    """Why the running unit is not the one that the unit file describes."""
    stopping: bool = False
    """Whether fleet has begun to stop the unit, and has not yet succeeded."""
    stop_error: str = ""
    was_pulled_in: bool = False
    """Whether a timer, a socket or another unit had started the run that fleet last stopped."""
    status: UnitStatus = _NOT_LOADED
    unchecked: bool = False
    """Whether a systemd job, such as a start, has ended since the last check for an override."""
    published: int = 0
    """The sequence number of the status that the unit's state is based on."""
    saved: dict[str, Any] = field(default_factory=dict)
    """What has been written to disk about the unit's run, for the agent's next process."""


class UnitStates:
    """The local units and their states, which stay current while `monitor` runs."""

    def __init__(
        self, machine_id: str, files: UnitFiles, systemd: Systemd, ownership: Ownership
    ) -> None:
        self.entries: dict[str, Entry] = {}
        self.local: dict[str, LocalUnit] = {}
        """The complete states. A new unit is absent until its status has been read."""
        self.changed: Callable[[Entry, UnitState | None], None] = lambda entry, before: None
        """A callback for each changed state, which also receives the previous state."""
        self.amend: Callable[[Unit, UnitState], UnitState] = lambda unit, state: state
        """A function that adds the health, the address and the ports to a state."""
        self.subscribed = asyncio.Event()
        self._machine_id = machine_id
        self._files = files
        self._systemd = systemd
        self._ownership = ownership
        self._dirty: set[str] = set()
        self._timers: dict[str, TimerRuns] = {}
        self._status_reads = 0
        self._wakeup = asyncio.Event()
        self._refreshed = asyncio.Event()

    def restore(self, entry: Entry) -> None:
        """Add an installed unit, with what a previous agent recorded about it."""
        name = entry.unit.name
        saved = self._files.run(name)
        entry.saved = saved
        entry.since = self._files.started(name)
        entry.stopping = self._files.stopping(name)
        entry.stop_request = saved.get("stop_request", 0.0)
        if entry.timer:
            entry.timer.last_run = saved.get("last_run", 0.0)
        with suppress(ValueError):
            entry.run = RunHistory(Outcome(saved.get("outcome", "")), saved.get("cause", ""))
        self.add(entry)

    def add(self, entry: Entry) -> None:
        self.entries[entry.unit.name] = entry
        if entry.timer:
            self._timers[entry.unit.name] = entry.timer

    def forget(self, name: str) -> None:
        self._timers.pop(name, None)
        del self.entries[name]
        self.local.pop(name, None)

    def interrupt_runs(self, job: str) -> None:
        """Note that the unit `job` is being stopped, so that its timers do not count this run."""
        for timer in self._timers_of(job):
            timer.was_interrupted |= timer.is_triggered

    def _timers_of(self, job: str) -> list[TimerRuns]:
        return [timer for timer in self._timers.values() if timer.settings.job == job]

    async def monitor(self) -> None:
        """Track state changes and resource usage until cancelled."""
        async with asyncio.TaskGroup() as group:
            watch = self._systemd.watch(self._on_signal, self._on_subscribed)
            group.create_task(watch, name="fleet-systemd")
            group.create_task(self._measure(), name="fleet-usage")
            while True:
                await self._wakeup.wait()
                self._wakeup.clear()
                names = self._dirty
                self._dirty = set()
                await self.refresh(names)

    def refresh_soon(self, names: Iterable[str]) -> None:
        """Queue a refresh of some units."""
        self._dirty.update(names)
        if self._dirty:
            self._wakeup.set()

    def amend_again(self) -> None:
        """Update the states, because the results of `amend` may have changed."""
        for name, local in list(self.local.items()):
            if (state := self.amend(self.entries[name].unit, local.state)) != local.state:
                self.local[name] = replace(local, state=state)
                self.changed(self.entries[name], local.state)

    async def refresh(self, names: Iterable[str]) -> None:
        """Read the status of some units from systemd, and update their states."""
        entries = [self.entries[name] for name in names if name in self.entries]
        installed = [entry.unit.name for entry in entries if not entry.refusal]
        statuses = await self._systemd.status(installed) if installed else {}
        self._status_reads += 1
        reading = self._status_reads
        for entry in entries:
            entry.status = statuses.get(entry.unit.name, _NOT_LOADED)
        # Copy these values now, because other tasks may change the entries during each `await`.
        readings = [(entry, entry.status, entry.since) for entry in entries]
        for entry, status, since in readings:
            await self._diagnose_and_publish(entry, status, since, reading)
        self._refreshed.set()  # This wakes `wait_for`, whose next wait is on the new event.
        self._refreshed = asyncio.Event()

    async def _diagnose_and_publish(
        self, entry: Entry, status: UnitStatus, since: float, reading: int
    ) -> None:
        displaced = entry.refusal or await self._diagnose(entry, status)
        # The diagnosis takes time. Meanwhile, another refresh may have published a later
        # reading, or the unit may have been started, stopped or replaced. This reading is then
        # dropped.
        is_current = entry.published < reading and entry.since == since
        if is_current and self.entries.get(entry.unit.name) is entry:
            entry.published = reading
            self._publish(entry, _NOT_LOADED if displaced else status, displaced)

    async def wait_for(self, entry: Entry, condition: Callable[[UnitStatus], bool]) -> None:
        """Wait until a unit's status satisfies `condition`."""
        await self.refresh([entry.unit.name])
        while not condition(entry.status):
            try:
                async with asyncio.timeout(_POLL_S):
                    await self._refreshed.wait()
            except TimeoutError:
                await self.refresh([entry.unit.name])

    async def _diagnose(self, entry: Entry, status: UnitStatus) -> str:
        """Record the cause of any problem in `entry`. Return why the unit is displaced, or ""."""
        name = entry.unit.name
        run = entry.run
        if displaced := await self._ownership.displaced(name):
            return displaced
        if status.active == "failed" or status.load != "loaded" or "auto-restart" in status.sub:
            run.failure = await diagnosis.failure(self._systemd, name, status) or run.failure
        if run.cause == DEPENDENCY_FAILED:
            run.cause = await diagnosis.failed_dependency(self._systemd, entry.required)
        if status.active == "active" and entry.unchecked:
            entry.unchecked = False
            entry.override = await self._ownership.overridden(name)
        if entry.timer:
            await self._follow_runs(entry, entry.timer, status)
        return ""

    async def _follow_runs(self, entry: Entry, timer: TimerRuns, status: UnitStatus) -> None:
        """Note whether the unit that a timer starts, its job, is running. Count a finished run."""
        # The stamp is the time at which the timer last started its job. systemd sets it after it
        # has queued that start. Reading the stamp before the job's status therefore never pairs a
        # new stamp with the idle status from before that run.
        stamp = timer.stamp()
        name = timer.settings.job
        statuses = await self._systemd.status([name])
        job_status = statuses.get(name, _NOT_LOADED)
        is_running = job_status.active in RUNNING and job_status.sub != "exited"
        job = self.entries.get(name)
        # While `is_triggered` is set, a move to another machine waits for the job to end. For a
        # server that a timer merely starts, that wait would be in vain. So the flag is set only if
        # the job is expected to end: its file says so, or else fleet has not started it and it does
        # not have `Restart=always`.
        may_end = job is not None and (job.ends or not (job.since or job.restarts_always))
        timer.is_triggered = is_running and may_end
        # If fleet has started the timer and it is no longer active, the machine is probably
        # shutting down. The job may have been cut short then, so its run is not counted.
        is_shutting_down = bool(entry.since) and status.active != "active"
        if not (is_running or is_shutting_down):
            timer.on_idle(stamp, is_waiting=status.active == "active" and not entry.stopping)

    def _publish(self, entry: Entry, status: UnitStatus, displaced: str) -> None:
        """Build a unit's state and store it in `local`. `displaced` is a cause or ""."""
        unit = entry.unit
        run = entry.run
        timer = entry.timer
        run.was_up |= status.active == "active"
        run.settle(status, now())
        active, sub, outcome, cause = _as_reported(entry, status, displaced)
        previous = self.local.get(unit.name)
        before = previous.state if previous else None
        follows_image = unit.requirements.data is Data.AS_IMAGE
        state = UnitState(
            name=unit.name,
            machine=self._machine_id,
            hash=unit.hash,
            load=status.load,
            active=active,
            sub=sub,
            since=entry.since,
            used=before.used if before else Resources(),
            outcome=outcome,
            cause=cause,
            restarts=run.restarts,
            last_run=timer.last_run if timer else 0.0,
            has_volumes=self._files.volumes(unit.name).exists() if follows_image else None,
        )
        # The reconciler stops a unit if the cluster's request is later than this time. Until a stop
        # has succeeded, -1 makes every request look new, so that a failed stop is tried again.
        stop_request = -1.0 if entry.stopping else entry.stop_request
        local = LocalUnit(
            state=self.amend(unit, state),
            cut_off=unit.requirements.cut_off,
            stop_request=stop_request,
            contents=unit.contents,
            job=timer.settings.job if timer else "",
            is_triggered=timer is not None and timer.is_triggered,
            is_job=entry.is_job and not entry.stopping,
        )
        self._save(entry)
        if local != previous:
            self.local[unit.name] = local
            self.changed(entry, before)

    def _save(self, entry: Entry) -> None:
        run = entry.run
        fields = {"outcome": run.outcome, "cause": run.cause, "stop_request": entry.stop_request}
        fields["last_run"] = entry.timer.last_run if entry.timer else 0.0
        fields = {key: value for key, value in fields.items() if value}
        if fields != entry.saved and not entry.refusal:
            with suppress(OSError):  # The state is still correct as long as this agent runs.
                self._files.record_run(entry.unit.name, fields)
                entry.saved = fields

    def _on_subscribed(self) -> None:
        self.subscribed.set()
        self.refresh_soon(self.entries)

    def _on_signal(self, signal: Signal) -> None:
        entry = self.entries.get(signal.name)
        if entry is not None and not entry.refusal:
            entry.run.observe(signal, now())
            entry.unchecked |= isinstance(signal, JobEnded)
            if isinstance(signal, JobEnded) and signal.result == "canceled":
                self.interrupt_runs(signal.name)
            self.refresh_soon(
                [signal.name, *(timer.name for timer in self._timers_of(signal.name))]
            )

    async def _measure(self) -> None:
        meter = UsageMeter()
        while True:
            await asyncio.sleep(_SAMPLE_S + _SAMPLE_PER_UNIT_S * len(self.local))
            reported = {
                name: local.state.used
                for name, local in self.local.items()
                if local.state.outcome is not Outcome.REFUSED
            }
            measured = meter.sample(reported, now()) if reported else {}
            for name, local in list(self.local.items()):
                used = measured.get(name, Resources())
                if used != local.state.used:
                    self.local[name] = replace(local, state=replace(local.state, used=used))
                    self.changed(self.entries[name], local.state)
            # The count of restarts is reset once a unit has stayed up, which no signal announces.
            self.refresh_soon(name for name, entry in self.entries.items() if entry.run.restarts)


def _as_reported(entry: Entry, status: UnitStatus, displaced: str) -> tuple[str, str, Outcome, str]:
    """Return the active state, the substate, the outcome and the cause that the cluster sees."""
    outcome, cause = entry.run.verdict(status, started=bool(entry.since), ends=entry.ends)
    active = status.active
    sub = status.sub
    if displaced or (entry.override and active in RUNNING):
        outcome = Outcome.REFUSED
        cause = displaced or entry.override
    if entry.stopping:
        active = "deactivating"
        outcome = Outcome.NONE
        cause = entry.stop_error
    elif entry.since and active not in RUNNING and outcome in NEVER_RAN:
        # systemd calls a unit that could not even be started `inactive`. Older clients do not
        # read `outcome`, so they would miss the failure.
        active = "failed"
        sub = "failed"
    return active, sub, outcome, cause
