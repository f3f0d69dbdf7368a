"""Loading, starting, stopping and unloading of the local units through systemd.

The agent decides what should happen to each unit, and calls `load`, `start`, `stop` or `unload`.
These rules apply here:

- A unit is not installed if the machine has its own unit of that name. Its `refusal` says so.
- Starts and stops are recorded on disk, so that a restarted agent finishes an interrupted one.
- Stopping a unit also stops its containers.
- A unit that went down because of a dependency, such as one in `Requires=`, is *revived*: it is
  started again when that dependency is back.

Each unit has an `Entry`. Its `since` is the time at which fleet started the unit, or 0, and its
`run` records how that start went. A unit is *displaced* if a unit of the machine has since taken
its name, and *pulled in* if a timer, a socket or another unit has started it. An *override* is a
drop-in on the machine that replaces the unit's `ExecStart=`, and fleet does not start such a unit.

A unit with `CutOff=stop` must be gone before the lease expires, because the cluster then starts it
elsewhere.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial

from services.fleet import unit as units
from services.fleet.agent import containers as container_support
from services.fleet.agent import image_volumes, timer_runs
from services.fleet.agent.containers import ContainerError, Containers
from services.fleet.agent.outcomes import RunHistory
from services.fleet.agent.ownership import Ownership
from services.fleet.agent.reconcile import RUNNING, LocalUnit
from services.fleet.agent.stopping import REFUSED_BY_UNIT, Stopper
from services.fleet.agent.unit_files import UnitFiles
from services.fleet.agent.unit_states import Entry, UnitStates
from services.fleet.model import CANNOT_STOP, CutOff, Option, Outcome, Unit
from services.fleet.unit import fleet_section, service, timers, variables
from services.fleet.unit_state import UnitState
from services.lib.runtime.tasks import Owner, until_first_error
from services.lib.systemd.manager import Systemd, SystemdError

log = logging.getLogger("strake.fleet.agent")

_BOOT_TARGET = "multi-user.target."
"""How the links for `WantedBy=multi-user.target` begin, as in `multi-user.target.wants/NAME`.

They need no daemon-reload, because that target has already started its dependencies.
"""
_STRONG_DEPENDENCIES = ("Requires", "Requisite", "BindsTo", "PartOf")
_KILL_MARGIN = 0.1
"""How long before the lease expires a `CutOff=stop` unit is killed, as a part of `agent_ttl`."""

FetchVariables = Callable[[str, str], Awaitable[variables.Variables | None]]
"""Returns the variables for a unit's name and their ID, or None. Raises StoreError."""


class UnitManager:
    """The units that fleet has installed on this machine.

    Their states stay current while `monitor` runs. Methods raise SystemdError, ContainerError,
    OSError, BusError and StoreError.
    """

    def __init__(
        self, machine_id: str, files: UnitFiles, systemd: Systemd, ttl: float, fetch: FetchVariables
    ) -> None:
        self.changed: Callable[[], None] = lambda: None
        """A callback that is invoked whenever a unit state may have changed."""
        self._files = files
        self._systemd = systemd
        self._fetch = fetch
        self._ownership = Ownership(files, systemd)
        self._containers = Containers()
        self._stopper = Stopper(files, systemd, self._containers, _KILL_MARGIN * ttl)
        self._states = UnitStates(machine_id, files, systemd, self._ownership)
        self._states.changed = self._on_changed
        self._entries = self._states.entries
        self._observers: list[Callable[[str], object]] = []
        self._to_revive: set[str] = set()
        """The units to revive as soon as they have finished stopping."""
        self._cleanups: dict[str, asyncio.Task[None]] = {}
        self._tasks = Owner()

    @property
    def local(self) -> Mapping[str, LocalUnit]:
        """The loaded units, by name."""
        return self._states.local

    @property
    def declared_disk(self) -> int:
        """The total bytes of disk that the local units request."""
        return sum(entry.unit.requirements.resources.disk for entry in self._entries.values())

    def observe(self, observer: Callable[[str], object]) -> None:
        """Call `observer` with a unit's name whenever its entry in `local` has changed or gone."""
        self._observers.append(observer)

    def amend(self, function: Callable[[Unit, UnitState], UnitState]) -> None:
        """Pass all current and future states through `function`, which must not raise."""
        self._states.amend = function
        self._states.amend_again()

    async def open(self) -> None:
        """Adopt the units that a previous agent installed, and resume its interrupted stops."""
        for name, text in self._files.units():
            try:
                options = units.parse(text)
                unit = Unit(name, text, requirements=units.stored_requirements(name, options))
            except units.UnitError as error:
                log.warning("cannot read %s: %s", name, error)
                unit = Unit(name, text)
                options = ()
            self._states.restore(_entry(unit, options))
            if self._files.stopping(name) and not await self._ownership.displaced(name):
                with suppress(SystemdError):
                    await self._stopper.request(name)
        await self._states.refresh(tuple(self._entries))

    async def monitor(self) -> None:
        """Track state changes and resource usage until cancelled."""
        try:
            await self._states.monitor()
        finally:
            await self._tasks.cancel()

    async def load(self, unit: Unit, stop_request: float = 0.0) -> None:
        """Install a unit file and load it into systemd, unless the name belongs to the machine.

        `stop_request` is the time stamp of the last request to stop the unit that has been carried
        out. It is only stored here, so that the agent does not carry out that request again.
        """
        name = unit.name
        options = units.parse(unit.contents)
        entry = _entry(unit, options)
        before = self._entries.get(name)
        entry.stop_request = stop_request
        entry.saved = self._files.run(name)
        entry.refusal = await self._ownership.conflict(unit)
        if not entry.refusal:
            try:
                await self._install(unit, options)
            except OSError as error:
                entry.refusal = f"its unit file cannot be written: {error.strerror}"
        if entry.refusal:
            log.warning("not loading %s: %s", name, entry.refusal)
            await self._uninstall(name)
        # A new version of a timer goes on from the last run of the version before it.
        if entry.timer and before and before.timer and entry.timer.settings.catches_up:
            entry.timer.last_run = before.timer.last_run
        self._states.add(entry)
        await self._states.refresh([name])
        self._revive_started_too_early(name)
        if before and before.was_pulled_in and before.unit.contents != unit.contents:
            # The old version ran only because other units required it, and stopping it took them
            # down. Starting them again also starts the new version.
            self._revive_dependents(name)

    async def start(
        self, name: str, not_before: float = 0.0, *, finished: bool = False, last_run: float = 0.0
    ) -> None:
        """Start or restart a unit, and record a start time of at least `not_before`.

        If the unit has already `finished`, on whichever machine, only record that. A timer goes on
        from its `last_run`.
        """
        await self._states.subscribed.wait()
        entry = self._entries[name]
        if entry.refusal:  # The conflict may have been resolved.
            await self.load(entry.unit, entry.stop_request)
            entry = self._entries[name]
        if entry.timer and not entry.refusal:
            try:
                entry.timer.resume(last_run)
            except OSError as error:
                log.warning("%s may miss or repeat a run: %s", name, error)
        if not (entry.refusal or finished):
            await self._start(entry)
        entry.since = max(time.time(), not_before)
        if not entry.refusal:
            # Record the start last, so that it is repeated if the agent is killed before this.
            entry.since = self._files.record_start(name, entry.since)
        await self._states.refresh([name])

    async def stop(self, name: str, deadline: float | None = None) -> None:
        """Stop a unit and its containers. Kill them before `deadline`, a CLOCK_BOOTTIME value."""
        entry = self._entries[name]
        if not entry.stopping:
            entry.was_pulled_in = not entry.since and entry.status.active in RUNNING
        entry.since = 0.0
        if entry.status.active in RUNNING:
            self._states.interrupt_runs(name)
        if not (entry.refusal or await self._ownership.displaced(name)):
            entry.stopping = True
            with suppress(OSError):  # Let the next agent resume the stop if this one is killed.
                self._files.record_stopping(name)
            try:
                wait_for = partial(self._states.wait_for, entry)
                await self._stopper.stop(entry.unit, wait_for, deadline)
            except (SystemdError, ContainerError) as error:
                entry.stop_error = f"{CANNOT_STOP}: {error.message}"
                self._states.refresh_soon([name])
                raise
            if entry.status.active == "failed":
                await self._reset_failed(name)
        self._files.record_stop(name)
        entry.stopping = False
        entry.stop_error = ""
        entry.run = RunHistory()
        await self._states.refresh([name])

    async def unload(self, name: str) -> None:
        """Remove a unit file and unload it from systemd."""
        await self._uninstall(name)
        self._states.forget(name)
        self._notify(name)

    async def stop_cut_off_units(self) -> None:
        """Stop and unload the `CutOff=stop` units, because the lease will no longer be renewed."""

        async def tear_down(name: str) -> None:
            try:
                await self.stop(name)
                await self.unload(name)
            except (SystemdError, ContainerError) as error:
                log.warning("%s: %s", name, error)

        names = [name for name, local in self.local.items() if local.cut_off is CutOff.STOP]
        await until_first_error(*map(tear_down, names))

    async def _install(self, unit: Unit, options: tuple[Option, ...]) -> None:
        name = unit.name
        before = self._entries.get(unit.name)
        changed = before is None or bool(before.refusal) or before.unit.contents != unit.contents
        await self._install_variables(name, unit.requirements.variables)
        self._files.write(name, unit.contents)
        self._files.write_drop_in(name, _drop_in(unit, options))
        volumes = image_volumes.drop_in(unit, options, self._files.volumes(name))
        self._files.write_drop_in(name, volumes, "-volumes")
        # systemd may already have loaded the units that `[Install]` adds dependencies to.
        links = units.links(name, unit.contents) if changed else ()
        adds_dependencies = any(not link.startswith(_BOOT_TARGET) for link in links)
        if adds_dependencies or await self._systemd.needs_reload(name):
            await self._systemd.reload()

    async def _install_variables(self, name: str, variables_id: str) -> None:
        if variables_id and self._files.has_variables(name, variables_id):
            return
        values = await self._fetch(name, variables_id) if variables_id else None
        if variables_id and values is None:
            log.warning("%s cannot start, because the cluster does not have its variables", name)
        self._files.write_variables(name, variables.files(variables_id, values) if values else {})

    async def _uninstall(self, name: str) -> None:
        self._files.write_variables(name, {})
        if self._files.has(name):
            self._files.remove(name)
            # systemd keeps a unit loaded while other units refer to it.
            if await self._systemd.needs_reload(name):
                await self._systemd.reload()

    async def _start(self, entry: Entry) -> None:
        """Start or restart a unit. If that is refused, record the cause in `entry.run`."""
        name = entry.unit.name
        if cleanup := self._cleanups.get(name):
            await cleanup
        obstacle = await self._ownership.conflict(entry.unit)
        if not obstacle:
            obstacle = await self._ownership.overridden(name)
        if obstacle:
            entry.run.rejected(obstacle)
            log.warning("not starting %s: %s", name, obstacle)
            return
        # Finish an interrupted stop first. A unit with containers is also stopped before a restart,
        # because systemd's own restart would leave the old containers running.
        if entry.stopping or (entry.since and await self._has_containers(entry.unit)):
            await self.stop(name)
        if entry.since:
            await self._reset_failed(name)  # This also resets systemd's start rate limit.
        try:
            await self._queue_or_stop_first(entry)
        except SystemdError as error:
            log.warning("cannot start %s: %s", name, error.reason)
            entry.run.rejected(f"systemd refused to start it: {error.reason.rstrip('.')}")

    async def _queue_or_stop_first(self, entry: Entry) -> None:
        name = entry.unit.name
        try:
            await self._queue(entry)
        except SystemdError as error:
            # systemd refuses to restart a running unit that has `RefuseManualStop=yes`. `stop`
            # can end such a unit, so stop it and then start it. With `RefuseManualStart=yes`
            # that start would be refused too, so the unit is left running.
            if not (error.name == REFUSED_BY_UNIT and entry.status.active in RUNNING):
                raise
            if await self._systemd.get(name, "RefuseManualStart"):
                raise
            await self.stop(name)
            await self._queue(entry)

    async def _queue(self, entry: Entry) -> None:
        """Have systemd queue a start job, or a restart job if fleet has started the unit before."""
        begin = self._systemd.restart if entry.since else self._systemd.start
        entry.run = RunHistory.starting(entry.status.active)
        entry.run.queued(await begin(entry.unit.name))

    async def _reset_failed(self, name: str) -> None:
        with suppress(SystemdError):
            await self._systemd.reset_failed(name)

    async def _has_containers(self, unit: Unit) -> bool:
        """Return whether a unit has containers. If that cannot be found out, assume that it has."""
        try:
            return bool(await self._containers.of(unit))
        except ContainerError:
            return True

    # Reactions to state changes

    def _on_changed(self, entry: Entry, before: UnitState | None) -> None:
        name = entry.unit.name
        state = self.local[name].state
        # STOPPED means that something other than fleet has stopped the unit, such as `systemctl`.
        if state.outcome is Outcome.STOPPED and before and before.outcome is not Outcome.STOPPED:
            self._cleanups[name] = self._tasks.start(self._clean_up(entry.unit))
        if name in self._to_revive and state.active != "deactivating":
            self._to_revive.discard(name)
            self._revive(entry)
        if _is_up(state) and before and not _is_up(before):
            self._revive_dependents(name)
        self.changed()
        self._notify(name)

    def _notify(self, name: str) -> None:
        for observer in self._observers:
            # The event loop calls the observer, so that an error in it cannot abort the caller.
            asyncio.get_running_loop().call_soon(observer, name)

    def _revive_dependents(self, name: str) -> None:
        for other in self._dependents(name):
            if other.status.active == "deactivating":
                self._to_revive.add(other.unit.name)
            else:
                self._revive(other)

    def _revive_started_too_early(self, name: str) -> None:
        """Revive the dependents that systemd refused, as with "Unit db.service not found"."""
        for other in self._dependents(name):
            if f"Unit {name} " in other.run.cause:
                self._revive(other)

    def _dependents(self, name: str) -> list[Entry]:
        return [entry for entry in self._entries.values() if name in entry.required]

    def _revive(self, entry: Entry) -> None:
        """Have the agent start a unit again if fleet had started it, and a dependency took it down.

        This only resets `since` to 0. The agent then sees a unit that should run and has not been
        started, and calls `start`.
        """
        down = entry.run.outcome in (Outcome.STOPPED, Outcome.NOT_STARTED)
        if entry.since and down and entry.status.active not in RUNNING:
            log.info(
                "starting %s again, because a unit that it depends on is back", entry.unit.name
            )
            entry.since = 0.0
            self._files.record_stop(entry.unit.name)
            self._states.refresh_soon([entry.unit.name])

    async def _clean_up(self, unit: Unit) -> None:
        """Stop the containers of a unit that something other than fleet has stopped."""
        try:
            await self._containers.stop(unit)
        except ContainerError as error:
            log.warning("%s: %s", unit.name, error)
        finally:
            self._cleanups.pop(unit.name, None)


def _entry(unit: Unit, options: tuple[Option, ...]) -> Entry:
    name = units.check_name(unit.name)
    required = frozenset(
        other
        for key in _STRONG_DEPENDENCIES
        for other in fleet_section.dependencies(name, options, key)
    )
    return Entry(
        unit,
        ends=unit.requirements.run_once or service.is_oneshot(options),
        is_job=unit.requirements.run_once or service.is_job(options),
        required=required,
        restarts_always=service.setting(options, "Restart") == "always",
        timer=_timer(unit),
    )


def _timer(unit: Unit) -> timer_runs.TimerRuns | None:
    """Return a new record of a timer's runs, or None for other units and for global timers.

    A global timer never moves, and has its own runs on each machine.
    """
    if not timers.is_timer(unit.name) or unit.requirements.is_global:
        return None
    return timer_runs.TimerRuns(unit.name, timers.read(unit.name, unit.contents))


def _drop_in(unit: Unit, options: tuple[Option, ...]) -> str:
    if (timer := _timer(unit)) and timer.settings.catches_up:
        return timer_runs.DROP_IN
    return container_support.drop_in(unit, options)


def _is_up(state: UnitState) -> bool:
    return state.active in ("active", "reloading") or state.outcome is Outcome.FINISHED
