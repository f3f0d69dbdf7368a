"""The agent loop: renew the machine's lease, watch its assignments, apply them and report states.

The *registry* is fleet's data in etcd. An *assignment* is the scheduler's order that this machine
have a unit. The agent *releases* a unit that it has unloaded by deleting that assignment.

The pure function `reconcile` decides on the steps for each unit.

While the registry is unreachable or the lease may have expired, units are left unchanged. The
exception is a unit with `CutOff=stop`, which must never run twice. It is stopped before the lease
expires, because the scheduler then starts it on another machine.

A registry that is new or was restored from a backup may be wrong about the units that run here. For
example, it lacks a unit that was started after the backup, and the agent would stop that unit.
`RegistryLossGuard` notices such a registry. It keeps those units running and announces them in the
registry, until the registry agrees with the machine or an operator runs `fleetctl recover`.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Protocol

from services.fleet.agent.assignments import Assignments
from services.fleet.agent.containers import ContainerError
from services.fleet.agent.continuity import PersistentStorage, RegistryLossGuard
from services.fleet.agent.last_address import LastAddress
from services.fleet.agent.reconcile import (
    LINGER_S,
    RUNNING,
    STOP_FRACTION,
    Linger,
    Load,
    LocalUnit,
    Session,
    Start,
    Step,
    Stop,
    Unload,
    as_stopping,
    reconcile,
)
from services.fleet.agent.unit_files import now
from services.fleet.model import CutOff, FleetMachine, JobState, Outcome, Unit
from services.fleet.registry import Registry, StoreError, changes, delegation
from services.fleet.registry.retry import Retry, is_denial
from services.fleet.scoped_tasks import TaskScope
from services.fleet.unit import timers
from services.fleet.unit_state import UnitState
from services.lib.runtime.tasks import until_first_error
from services.lib.systemd.manager import SystemdError

log = logging.getLogger("strake.fleet.agent")

RETRY_DELAY_S = 1.0
"""The delay after a registry error."""
_HEARTBEAT_FAILED = "Server monitor triggered: Monitor timed out before successful heartbeat: "
"""fleet 1.0's log message for missed heartbeats. Existing scripts search the log for it."""
_DEADLINE_POLL_S = 1.0
"""The interval between checks of the lease deadline while there are `CutOff=stop` units."""
_MACHINE_POLL_S = 2.0
"""The interval between checks of the machine's properties, such as a full disk."""
_LEASE_FRACTION = 0.9
"""The lease TTL as a fraction of the setting `agent_ttl`.

When etcd's leader fails, etcd extends all leases, so a dead machine is noticed later. The shorter
TTL leaves a margin for that.
"""
_DELAY_PER_UNIT_S = 0.00025
_MAX_DELAY_S = 0.2
"""The delay between reconciliations: per assigned unit, and at most."""
_SHUTDOWN_REPORT_S = 2.0
"""A registry that does not respond delays a shutdown by this much."""
_SYSTEMD_RETRY_S = 5.0
"""The delay before retrying an action that systemd rejected."""


class LocalUnits(Protocol):
    """The units on this machine; see `services.fleet.agent.unit_manager.UnitManager`."""

    changed: Callable[[], None]

    @property
    def local(self) -> Mapping[str, LocalUnit]:
        """The loaded units, by name."""

    async def load(self, unit: Unit, stop_request: float = 0.0) -> None:
        """Install a unit file and load it into systemd."""

    async def start(
        self, name: str, not_before: float = 0.0, *, finished: bool = False, last_run: float = 0.0
    ) -> None:
        """Start or restart a unit, and record a start time of at least `not_before`."""

    async def stop(self, name: str, deadline: float | None = None) -> None:
        """Stop a unit and its containers, and kill them before `deadline`."""

    async def unload(self, name: str) -> None:
        """Remove a unit file and unload it from systemd."""


class LeaseRecord(PersistentStorage, Protocol):
    """Storage for the lease's expiry time that survives a restart of the agent."""

    lease: float


class Agent:
    """The agent of one machine.

    `machine` is called at each lease renewal to refresh its properties.
    """

    def __init__(
        self,
        registry: Registry,
        machine: Callable[[], FleetMachine],
        units: LocalUnits,
        record: LeaseRecord,
        ttl: float = 30.0,
        last: LastAddress | None = None,
    ) -> None:
        self._last_address = last
        self._started = now()
        self._registry = registry
        self._store = registry.store
        self._machine = machine
        self._units = units
        self._record = record
        self._ttl = math.ceil(_LEASE_FRACTION * ttl)
        self.join_error = ""
        """The reason why the machine cannot join a reachable registry, or an empty string."""
        self.join_attempted = asyncio.Event()
        """Set after the first attempt to join the cluster, whether or not it succeeded."""
        self._expires = record.lease
        """When the lease expires, on the clock of `now`, counted from when a renewal was sent."""
        self._registered = machine()
        self._wakeup = asyncio.Event()
        self._lease = 0
        """The ID of the current lease, or 0 if there is none."""
        self.leases = TaskScope[int]()
        """Runs other parts' tasks for as long as the machine is registered under one lease."""
        self.start_barrier: list[Callable[[], Awaitable[None]]] = []
        """The functions that must return before the first unit is loaded, as when DNS is ready."""
        self._may_load = asyncio.Event()
        self._is_in_sync = False
        """Whether the assignments were read under the current lease and are being watched."""
        machine_id = self._registered.id
        self._loss_guard = RegistryLossGuard(self._store, machine_id, record, self._wakeup.set)
        self._assignments = Assignments(
            self._store, machine_id, self._on_assignment, self._wakeup.set
        )
        self._assigned = self._assignments.by_name
        self._reported: dict[str, UnitState] = {}
        self._released: dict[str, int] = {}
        """For each released unit, the revision of the assignment that requested the release."""
        self._busy: set[str] = set()
        """The units that have steps in progress."""
        self._lingering: set[str] = set()
        """The units that are reported as stopping, but serve until their DNS records are gone."""
        self._reporting = False
        units.changed = self._wakeup.set

    async def run(self) -> None:
        """Run the agent until it is cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._stay_connected(), name="fleet-session")
            group.create_task(self._pass_barrier(), name="fleet-barrier")
            while True:
                self._reconcile(group)
                # Reconciliation gets slower with more units, so batch changes for longer.
                await asyncio.sleep(min(len(self._assigned) * _DELAY_PER_UNIT_S, _MAX_DELAY_S))
                await self._wait()

    async def _pass_barrier(self) -> None:
        waits = (wait() for wait in self.start_barrier)
        for error in await asyncio.gather(*waits, return_exceptions=True):
            if error:
                log.warning("loading units without waiting any longer: %s", error)
        self._may_load.set()

    async def retire(self) -> None:
        """Stop and unload all units, because the cluster has evicted this machine."""
        self._is_in_sync = False
        self._assigned.clear()
        # If the agent gets in sync again meanwhile, it has been admitted again, and this ends.
        while self._units.local and not self._is_in_sync:
            names = self._units.local.keys() - self._busy
            self._busy.update(names)
            steps = Stop(), Unload()
            await until_first_error(*(self._run_steps(name, steps) for name in names))
            if not names:
                await asyncio.sleep(RETRY_DELAY_S)

    async def report_shutdown(self) -> None:
        """After `run` has ended, report that systemd is stopping all units.

        Otherwise they would count as healthy, and keep their DNS records, until the lease expires.
        """
        states = (self._reported.get(name, unit.state) for name, unit in self._units.local.items())
        stopping = [as_stopping(state) for state in states if state.active in RUNNING]
        if not (stopping and self._lease):
            return
        kept = self._loss_guard.kept
        try:
            async with asyncio.timeout(_SHUTDOWN_REPORT_S):
                await self._store.commit(
                    [changes.report(state, self._lease, state.name in kept) for state in stopping]
                )
        except (StoreError, TimeoutError):
            log.info("cannot report the shutdown: the units' DNS records stay until the lease ends")

    async def keep_lease(self) -> None:
        """After `run` has ended, renew the lease until cancelled, so that units can stop."""
        while self._lease:
            sent_at = now()
            with suppress(StoreError):
                if not await self._store.renew(self._lease):
                    return
                self._record.lease = sent_at + self._ttl
            await asyncio.sleep(min(self._ttl / 6, _MACHINE_POLL_S))

    async def _wait(self) -> None:
        """Wait for a change, or until the `CutOff=stop` units must be stopped.

        The event loop's clock does not advance during system suspend, so CLOCK_BOOTTIME is polled.
        """
        has_stop_units = any(unit.cut_off is CutOff.STOP for unit in self._units.local.values())
        # If the deadline has passed already, only a change ends the wait, or the loop would spin.
        has_deadline = has_stop_units and self._time_to_cut_off() > 0
        while not self._wakeup.is_set():
            if has_deadline and self._time_to_cut_off() <= 0:
                break
            timeout = min(self._time_to_cut_off(), _DEADLINE_POLL_S) if has_deadline else None
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout):
                    await self._wakeup.wait()
        self._wakeup.clear()

    def _time_to_cut_off(self) -> float:
        """Return the seconds left until the `CutOff=stop` units must be stopped.

        The last `STOP_FRACTION` of the lease's TTL is reserved for stopping them.
        """
        return self._expires - STOP_FRACTION * self._ttl - now()

    # Lease and assignments

    async def _stay_connected(self) -> None:
        """Keep the lease alive and watch the assignments, reconnecting after registry errors."""
        disconnected = False
        retry = Retry(RETRY_DELAY_S)
        while True:
            try:
                revision, announced_revision = await self._connect()
                self.join_attempted.set()
                if disconnected:
                    log.info("reconnected to the registry")
                disconnected = False
                self._is_in_sync = True
                retry.reset()
                self._wakeup.set()
                await until_first_error(
                    self._keep_alive(),
                    self._watch_registration(revision),
                    self._assignments.follow(revision),
                    self._loss_guard.run(announced_revision, self._report_again),
                )
            except StoreError as error:
                if not disconnected:
                    prefix = "" if self.join_error or is_denial(error) else _HEARTBEAT_FAILED
                    log.warning("%sunits keep running without the registry: %s", prefix, error)
                disconnected = True
                self._is_in_sync = False
                self.join_attempted.set()
                self._wakeup.set()
                await retry.pause(error)

    async def _connect(self) -> tuple[int, int]:
        """Register the machine, read its assignments, and check them against the local units.

        Return two revisions of etcd, from which the watches go on: that of the assignments, and
        that at which the kept units were announced.
        """
        await self._renew(register=True)
        revision = await self._assignments.read()
        if not await self._loss_guard.verify(self._units.local, self._assigned):
            # The registry is new or was restored. A restored one may still have this machine's
            # lease, with outdated keys attached to it, so take a new lease.
            await self._registry.open()
            self._lease = 0
            await self._renew()
        self._reported.clear()
        self._released.clear()
        self._loss_guard.review(self._units.local, self._assigned)
        return revision, await self._loss_guard.announce(self._units.local, self._lease)

    async def _keep_alive(self) -> None:
        """Renew the lease after a third of its TTL, or when the machine's properties change.

        Raises StoreError once `_renew` has had to take a new lease, so that the agent reconnects.
        """
        lease = self._lease
        loop = asyncio.get_running_loop()
        while lease == self._lease:
            due = loop.time() + self._ttl / 3
            while (seconds_left := due - loop.time()) > 0 and self._describe() == self._registered:
                await asyncio.sleep(min(seconds_left, _MACHINE_POLL_S))
            await self._renew()
        raise StoreError("the machine's lease has expired")

    async def _watch_registration(self, revision: int) -> None:
        key = f"machines/{self._registered.id}"
        async for _ in self._store.watch(key, revision + 1, only_deletes=True):
            raise StoreError("the machine's registration has been removed")

    def _describe(self) -> FleetMachine:
        return replace(self._machine(), kept=tuple(sorted(self._loss_guard.kept)))

    async def _renew(self, register: bool = False) -> None:
        """Renew the lease. If it has expired, obtain a new lease and register the machine again.

        The machine is also registered if `register` is set or its properties have changed.
        """
        sent_at = now()
        machine = self._describe()
        alive = self._lease and await self._store.renew(self._lease)
        if not alive:
            await self._require_unique_id(machine)
            self._is_in_sync = False  # The units may have been reassigned to other machines.
            self._lease = await self._store.grant(self._ttl)
            self._reported.clear()
        if register or not alive or machine != self._registered:
            await self._register(machine)
        if self._time_to_cut_off() <= 0:
            # The `CutOff=stop` units were stopped for the old expiry, and may now run again.
            self._wakeup.set()
        self._expires = max(self._expires, sent_at + self._ttl)
        self._record.lease = self._expires

    async def _require_unique_id(self, machine: FleetMachine) -> None:
        duplicate = self._clone_address(await self._registry.find_duplicate(machine))
        if duplicate:
            self.join_error = f"machine ID {machine.id} is already in use by {duplicate}"
            raise StoreError(self.join_error, "give each machine its own /etc/machine-id")
        self.join_error = ""

    async def _register(self, machine: FleetMachine) -> None:
        await self._registry.join(machine, self._lease)
        self._registered = machine
        if self._last_address:
            self._last_address.save(machine.address)
        if self.leases.current != self._lease:
            self.leases.begin(self._lease)

    def _clone_address(self, address: str) -> str:
        """Return `address` if another machine there uses this machine's ID, or else "".

        `address` is that of an existing registration with this ID, or "" if there is none. After a
        change of address, say from 10.0.0.1 to 10.0.0.2, that registration may be this machine's
        own:

        - If this machine has registered 10.0.0.1 since it booted, the registration is its own.
        - If 10.0.0.1 was registered in an earlier boot, there are two possibilities. The machine
          has moved, and the old registration will soon expire. Or its disk is a copy, and the
          original still runs at 10.0.0.1 and renews the registration. To tell which, this raises
          StoreError during the agent's first three TTLs, and the agent keeps retrying. A
          registration that still exists after that time is another machine's.
        """
        if not address:
            return ""
        if not self._last_address or address != self._last_address.address:
            return address
        if self._last_address.is_of_this_boot:
            return ""
        if now() < self._started + 3 * self._ttl:
            raise StoreError(
                f"waiting for this machine's earlier registration at {address} to expire"
            )
        return address

    def _on_assignment(self, name: str, is_new_or_gone: bool) -> None:
        self._loss_guard.advance()  # From now on, a backup from before this change is outdated.
        if is_new_or_gone:
            # The registry stores a unit's state only while the unit has an assignment, so what was
            # reported before no longer counts.
            self._report_again(name)

    def _report_again(self, name: str) -> None:
        self._reported.pop(name, None)
        self._released.pop(name, None)
        self._wakeup.set()

    # Reconciliation

    def _reconcile(self, group: asyncio.TaskGroup) -> None:
        session = Session(self._expires, self._ttl, self._is_in_sync)
        local = self._units.local
        if self._is_in_sync:
            self._loss_guard.review(local, self._assigned)
        kept = self._loss_guard.kept
        plan = reconcile(
            self._assigned, local, self._reported, self._busy, session, now(), kept, self._lingering
        )
        self._busy.update(plan.steps)
        for name, steps in plan.steps.items():
            group.create_task(self._run_steps(name, steps), name=f"fleet-{name}")
        # Leave out the releases that are done, but that the watch has not confirmed yet.
        releases = plan.releases.items() - self._released.items()
        if (plan.reports or releases) and not self._reporting:
            self._reporting = True
            group.create_task(self._report(plan.reports, dict(releases)), name="fleet-report")

    async def _run_steps(self, name: str, steps: Sequence[Step]) -> None:
        """Run the steps for one unit in order."""
        try:
            for step in steps:
                match step:
                    case Load(unit, stop_request):
                        await self._may_load.wait()
                        await self._units.load(unit, stop_request)
                    case Start():
                        await self._start(name)
                    case Linger():
                        self._lingering.add(name)
                        self._wakeup.set()
                        await asyncio.sleep(LINGER_S)
                    case Stop(deadline):
                        log.info("stopping %s: %s", name, self._stop_reason(name, deadline))
                        await self._units.stop(name, deadline)
                    case Unload():
                        await self._units.unload(name)
        except (SystemdError, ContainerError, StoreError, OSError) as error:
            log.warning("%s: %s", name, error)
            await asyncio.sleep(_SYSTEMD_RETRY_S)
        finally:
            self._busy.discard(name)
            self._lingering.discard(name)
            self._wakeup.set()

    async def _start(self, name: str) -> None:
        """Start a unit, unless a second copy of it might then run on another machine.

        That matters for a unit with `CutOff=stop` or `CutOff=stay`. If its start is put off, the
        next reconciliation plans it again. A run-once unit that has finished on any machine is only
        recorded as started, and a timer goes on from the last run that the registry has.
        """
        assigned = self._assigned.get(name)
        if assigned is None:
            return
        requirements = assigned.unit.requirements
        history = Unit(name, "")  # By default, it has neither finished nor had a last run.
        if requirements.run_once or timers.is_timer(name):
            history = await self._registry.unit(name) or history
        if requirements.cut_off is not CutOff.KEEP:
            # After a restore, another machine may still keep a copy. And the earlier steps may have
            # taken so long that this machine has lost contact with the registry since.
            allowed = await self._loss_guard.may_start_exclusive(name)
            if not (allowed and self._is_in_sync and self._time_to_cut_off() > 0):
                await asyncio.sleep(RETRY_DELAY_S)
                return
        await self._units.start(
            name,
            assigned.assignment.restarted,
            finished=history.finished,
            last_run=history.last_run,
        )

    def _stop_reason(self, name: str, deadline: float | None) -> str:
        assigned = self._assigned.get(name)
        if deadline is not None:
            return "it has CutOff=stop, and the machine has lost contact with the registry"
        if assigned is None:
            return "it is no longer assigned to this machine"
        if assigned.assignment.desired is JobState.INACTIVE:
            return assigned.reason
        if assigned.assignment.hash != self._units.local[name].state.hash:
            return "its unit file has changed"
        return "its desired state is loaded"

    def _has_finished(self, state: UnitState) -> bool:
        assigned = self._assigned.get(state.name)
        run_once = assigned is not None and assigned.unit.requirements.run_once
        return run_once and state.outcome is Outcome.FINISHED

    async def _record_run(self, state: UnitState) -> None:
        try:
            await self._registry.record_run(state)
        except StoreError as error:
            # A worker writes this record through a member of etcd. A member of an older release
            # refuses that request, and the run then simply stays unrecorded.
            if delegation.REFUSAL not in error.message:
                raise

    async def _report(self, reports: Sequence[UnitState], releases: Mapping[str, int]) -> None:
        """Write unit states to the registry, and release the units that have been unloaded."""
        try:
            if reports:
                await self._write_states(reports)
            if releases:
                await self._release(releases)
        except StoreError as error:
            log.info("cannot report unit states: %s", error)
            await asyncio.sleep(RETRY_DELAY_S)
        finally:
            self._reporting = False
            self._wakeup.set()

    async def _write_states(self, reports: Sequence[UnitState]) -> None:
        lease = self._lease
        kept = self._loss_guard.kept
        await until_first_error(
            *map(self._registry.finish, filter(self._has_finished, reports)),
            *(self._record_run(state) for state in reports if state.last_run),
        )
        await self._store.commit(
            [changes.report(state, lease, state.name in kept) for state in reports]
        )
        # The states vanish with their lease. If it was replaced meanwhile, they are reported again.
        if lease == self._lease:
            self._reported.update({state.name: state for state in reports})

    async def _release(self, releases: Mapping[str, int]) -> None:
        """Release units. `releases` has the revision of each unit's assignment.

        Each release has two transactions, which both delete the assignment. The first also gives up
        the ownership of the unit, and applies only if this machine is the owner. If the first does
        not apply, the second is used.
        """
        machine_id = self._registered.id
        alternatives = [
            changes.release(name, machine_id, revision) for name, revision in releases.items()
        ]
        applied = await self._store.commit([as_owner for as_owner, _ in alternatives])
        fallbacks = [
            fallback for (_, fallback), done in zip(alternatives, applied, strict=True) if not done
        ]
        if fallbacks:
            await self._store.commit(fallbacks)
        # Until the watch shows that an assignment is gone, remember not to release it again.
        self._released.update(
            {name: revision for name, revision in releases.items() if name in self._assigned}
        )
