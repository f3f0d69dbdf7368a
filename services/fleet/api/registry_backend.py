"""The API backend that reads and writes the registry, which is fleet's state in etcd.

Every machine can serve it, whether or not it leads the scheduler. It only writes desired states and
goals. The scheduler and the machines' agents then act on those.

It reads these keys directly:

    units/NAME            a submitted unit
    holder/NAME           the ID of the machine that owns the unit
    placed/MACHINE/NAME   the assignment of a unit to a machine
    states/MACHINE/NAME   the state that the machine reports for it
    machines/MACHINE      the registration of a live machine
    kept/NAME/MACHINE     a unit that the machine keeps running although the registry has lost it
    engine                the scheduler's leader
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import contextmanager

from services.fleet import architecture
from services.fleet.api import journal_relay
from services.fleet.api.backend import (
    Event,
    MachineTimeout,
    MetadataChange,
    QueryResult,
    ScheduledUnit,
    Unavailable,
    UnitQuery,
)
from services.fleet.api.events import EventTranslator, as_scheduled, holder_keys
from services.fleet.api.goal_backend import NO_LEADER, GoalBackend
from services.fleet.engine import ClusterState, explain, moves, step
from services.fleet.engine.explain import global_targets
from services.fleet.events import Ready
from services.fleet.goals import DrainReport, Intent, PlannedMove, Rebalance, Update
from services.fleet.model import FleetMachine, JobState, Removal, Unit
from services.fleet.registry import (
    Change,
    Guard,
    Item,
    Registry,
    StoreError,
    changes,
    retained_units,
    variables,
)
from services.fleet.registry.feed import decode_unit, decode_units
from services.fleet.registry.members import MemberHealth
from services.fleet.unit_state import UnitState
from services.lib.errors import StrakeError
from services.lib.runtime.tasks import until_first_error

_EPSILON_S = 0.001
_DISCARD_TTL_S = 30
_DEAD = ("failed", "inactive")
_SNAPSHOT_TTL_S = 0.2
"""`explain` reuses a snapshot for this long, because clients ask about many units in a row."""

HealthCheck = Callable[[], Awaitable[Sequence[MemberHealth]]]


@contextmanager
def _translate_errors() -> Iterator[None]:
    try:
        yield
    except StoreError as error:
        raise Unavailable(error.message, error.hint) from error


class RegistryBackend:
    """A `Backend` that uses the registry. Store errors are re-raised as Unavailable."""

    def __init__(self, registry: Registry, health: HealthCheck | None = None) -> None:
        self._registry = registry
        self._health = health
        self._view: ClusterState | None = None
        self._goals = GoalBackend(registry, self._read_snapshot)

    # --- queries

    async def machines(self) -> Sequence[FleetMachine]:
        with _translate_errors():
            return await self._registry.machines()

    async def units(self) -> Sequence[ScheduledUnit]:
        kinds = ("units/", "holder/", "placed/", "states/")
        with _translate_errors():
            results = await until_first_error(*map(self._registry.store.read, kinds))
        units, *related = [items for items, _revision in results]
        keys = {item.key: item for items in related for item in items}
        return [as_scheduled(unit, item.revision, keys) for unit, item in decode_units(units)]

    async def unit(self, name: str) -> ScheduledUnit | None:
        with _translate_errors():
            keys = dict(await self._registry.get(f"units/{name}", f"holder/{name}"))
            item = keys.get(f"units/{name}")
            if item is None:
                return None
            keys.update(await self._registry.get(*holder_keys(name, keys)))
        return as_scheduled(decode_unit(name, item.value or b""), item.revision, keys)

    async def states(self, unit: str = "") -> Sequence[UnitState]:
        with _translate_errors():
            return await self._registry.states(unit)

    # --- units

    async def put(self, unit: Unit) -> None:
        with _translate_errors():
            # x86-64 machines do not declare the metadata key `architecture`, and get it only when
            # a unit asks for it. The scheduler's leader may be too old to add it, so add it here.
            if architecture.is_asked_for(unit.requirements):
                key = architecture.KEY
                machines = await self._registry.machines()
                unlabelled = [machine.id for machine in machines if key not in machine.metadata]
                await self._registry.default_metadata(unlabelled, key, architecture.DEFAULT)
            await self._registry.put(unit)

    async def set_desired(
        self, name: str, desired: JobState, known: ScheduledUnit | None = None
    ) -> None:
        with _translate_errors():
            stored = (known.unit, known.revision) if known else None
            await self._registry.set_desired(name, desired, stored)

    async def restart(self, name: str) -> None:
        """Restart a unit on every machine that runs it.

        A request to restart is a time stamp. An agent restarts a unit that it started before that
        time. The stamp is not the current time, because the machines' clocks may differ. If the
        latest start that a machine has reported was at 1000.0, the stamp is 1000.001.
        """
        with _translate_errors():
            await self._registry.restart(name, await self._next_request(name))

    async def revive(self, name: str) -> None:
        """Start a launched unit again on the machines where it has failed or ended."""
        with _translate_errors():
            unit = await self._registry.unit(name)
            states = await self._registry.states(name)
            # `since` is the time of the unit's last start on that machine, or 0 if it had none.
            dead = [state for state in states if state.since and state.active in _DEAD]
            if unit is None or not dead:
                return
            if not unit.requirements.is_global:
                await self.restart(name)
                return
            # Restarting a global unit would also hit the machines on which it is running well. So
            # write the request only into the assignments of the machines where it is down.
            for state in dead:
                key = f"placed/{state.machine}/{name}"
                item = (await self._registry.get(key)).get(key)
                if item and item.value:
                    fields = changes.load(item.value) | {"restarted": state.since + _EPSILON_S}
                    guard = Guard(key, revision=item.revision)
                    change = Change((guard,), ((key, changes.dump(fields)),))
                    await self._registry.store.commit([change])

    async def stop(self, name: str) -> None:
        with _translate_errors():
            await self._registry.stop(name, await self._next_request(name))

    async def _next_request(self, name: str) -> float:
        """Return a time stamp that is later than a unit's starts and its earlier requests."""
        unit = await self._registry.unit(name)
        states = await self._registry.states(name)
        last_request = unit.restarted if unit else 0.0
        starts = [state.since for state in states]
        return max([last_request, *starts]) + _EPSILON_S

    async def destroy(self, name: str) -> None:
        with _translate_errors():
            await self._registry.destroy(name)

    async def put_variables(self, name: str, variables_id: str, values: Mapping[str, str]) -> None:
        with _translate_errors():
            await self._registry.store.commit([variables.put(name, variables_id, values)])

    async def variables(self, name: str, variables_id: str) -> Mapping[str, str] | None:
        with _translate_errors():
            return await variables.read(self._registry.store, name, variables_id)

    async def is_assigned(self, name: str, machine: str) -> bool:
        key = f"placed/{machine}/{name}"
        with _translate_errors():
            item = (await self._registry.get(key)).get(key)
        if item is None:
            return False
        return changes.decode_assignment(item.value or b"").desired is not JobState.INACTIVE

    async def explain(self, name: str) -> Sequence[str]:
        """Return the reasons for a unit's placement, or for why it is pending.

        If the unit is assigned to a live machine, the reason is in that assignment. Only otherwise
        is a snapshot of the whole cluster read.
        """
        scheduled = await self.unit(name)
        with _translate_errors():
            machine = scheduled.machine if scheduled else ""
            key = f"placed/{machine}/{name}"
            registration = f"machines/{machine}"
            items = await self._registry.get(key, registration, "engine")
            notes = await self._goals.explain(name)
            if "engine" not in items:
                notes.append(NO_LEADER)
            fields = changes.load(items[key].value or b"") if key in items else {}
            is_assigned = fields.get("desired", JobState.INACTIVE) != JobState.INACTIVE
            if registration in items and is_assigned:
                return (f"{name} is on {machine[:8]}: {fields['reason']}", *notes)
            return (*explain(await self._recent_snapshot(name), name), *notes)

    async def global_targets(self, name: str) -> Sequence[str]:
        with _translate_errors():
            view = await self._recent_snapshot(name)
        return global_targets(view, name) if name in view.jobs else ()

    async def _recent_snapshot(self, name: str) -> ClusterState:
        if self._view is None or name not in self._view.jobs:
            self._view = await self._read_snapshot()
            asyncio.get_running_loop().call_later(_SNAPSHOT_TTL_S, self._drop_snapshot)
        return self._view

    def _drop_snapshot(self) -> None:
        self._view = None

    async def query_machine(self, machine: str, query: UnitQuery) -> QueryResult:
        with _translate_errors():
            try:
                return await journal_relay.query_machine(self._registry.store, machine, query)
            except TimeoutError:
                hint = "check that fleet is running on that machine"
                raise MachineTimeout(f"machine {machine} did not respond", hint) from None

    async def _read_snapshot(self) -> ClusterState:
        """Build the engine's view of the cluster from a snapshot, without making any decisions."""
        view = ClusterState()
        async with self._registry.feed() as feed:
            async for events in feed:
                for event in events:
                    if isinstance(event, Ready):
                        return view
                    step(view, event)
        return view

    # --- machines

    async def update_metadata(self, updates: Sequence[MetadataChange]) -> None:
        by_machine: dict[str, dict[str, str]] = defaultdict(dict)
        for update in updates:
            by_machine[update.machine][update.key] = update.value
        with _translate_errors():
            for machine, metadata in by_machine.items():
                await self._registry.change_machine(machine, metadata)

    async def cordon(self, machine: str, cordoned: bool) -> None:
        with _translate_errors():
            await self._registry.change_machine(machine, cordoned=cordoned)

    # --- goals

    async def drain(
        self, machine: str, *, force: bool = False, keep_single_writers: bool = False
    ) -> DrainReport:
        with _translate_errors():
            return await self._goals.drain(
                machine, force=force, keep_single_writers=keep_single_writers
            )

    async def drain_report(self, machine: str) -> DrainReport | None:
        with _translate_errors():
            return await self._goals.drain_report(machine)

    async def rebalance(self) -> Sequence[PlannedMove]:
        with _translate_errors():
            return await self._goals.rebalance()

    async def is_moving(self, name: str) -> bool:
        with _translate_errors():
            view = await self._read_snapshot()
        rebalancings = (goal for goal in view.goals.values() if isinstance(goal, Rebalance))
        planned = (move for goal in rebalancings if not goal.done for move in goal.moves or ())
        if name not in view.jobs:
            return False
        return moves.is_moving(view, view.jobs[name]) or any(move.name == name for move in planned)

    async def update(self, update: Update) -> Update:
        with _translate_errors():
            return await self._goals.update(update)

    async def find_update(self, update_id: str) -> Update | None:
        with _translate_errors():
            goal = await self._goals.goal(update_id)
        return goal if isinstance(goal, Update) else None

    async def unfinished_updates(self) -> Sequence[Update]:
        with _translate_errors():
            return [update for update in await self._goals.updates() if not update.done]

    async def interruptions(self, intent: Intent) -> dict[str, str]:
        with _translate_errors():
            return await self._goals.interruptions(intent)

    async def obstacle(self) -> str:
        with _translate_errors():
            return await self._goals.obstacle()

    # --- the registry itself

    async def recover(
        self, names: Collection[str], discard: bool, trust_workers: bool = False
    ) -> None:
        """Settle the named units that machines keep running although the registry has lost them.

        For example, web.service was started after the backup from which the registry is restored.
        Its machine announces the unit and its file under `kept/web.service/MACHINE`, and the unit
        is submitted again from that file. With `discard`, the announcement gets the field `discard`
        instead. The machine then obeys the registry, and stops web.service.

        Announcements that workers have left behind, for units that they no longer keep, are deleted
        first.
        """
        store = self._registry.store
        with _translate_errors():
            current, obsolete = await retained_units.announcements(store)
            await store.commit(
                [
                    Change((Guard(item.key, revision=item.revision),), deletes=(item.key,))
                    for item in obsolete
                ]
            )
            selected = [item for item in current if item.key.split("/")[1] in names]
            if not (discard or trust_workers):
                await self._refuse_workers_files(selected)
            for item in selected:
                _, name, machine = item.key.split("/")
                if not item.value:
                    continue
                if discard:
                    value = changes.dump(changes.load(item.value) | {"discard": True})
                    # If the machine dies before it has obeyed, this lease removes the announcement.
                    lease = await store.grant(_DISCARD_TTL_S)
                    guard = Guard(item.key, exists=True)
                    await store.commit([Change((guard,), puts=((item.key, value),), lease=lease)])
                else:
                    await self._adopt(decode_unit(name, item.value), machine)

    async def _refuse_workers_files(self, announcements: Sequence[Item]) -> None:
        """Raise StrakeError if only workers announce a unit file that the registry lacks.

        A worker is a machine that is no member of etcd, and may not submit units. Once submitted,
        its file could run on any machine. The file is accepted if a member announces the same text.
        """
        on_members = {
            retained_units.unit_file(item)
            for item in announcements
            if not retained_units.is_by_worker(item)
        }
        for item in announcements:
            name, text = retained_units.unit_file(item)
            machine = item.key.rpartition("/")[2]
            if (name, text) in on_members:
                continue
            known = await self._registry.unit(name)
            if known is None or known.contents != text:
                raise StrakeError(
                    f"only the worker {machine[:8]} has this version of {name}",
                    "submit the unit file yourself, or pass --trust-workers to accept the worker's",
                )

    async def _adopt(self, unit: Unit, machine: str) -> None:
        """Submit a kept unit. The engine places it on the machine that keeps it."""
        registered = await self.unit(unit.name)
        await self._registry.put(unit)
        key = f"placed/{machine}/{unit.name}"
        item = (await self._registry.get(key)).get(key)
        if item and changes.decode_assignment(item.value or b"").desired is JobState.INACTIVE:
            # The restored registry tells the machine to give the unit up, and the engine waits for
            # the machine's confirmation. A machine that keeps the unit never sends one, so this
            # writes the confirmation for it.
            await self._registry.store.commit(changes.release(unit.name, machine, item.revision))
        # The registry has the unit on another machine. Take it away from there.
        if registered and registered.machine not in ("", machine):
            alive = await self._registry.get(f"machines/{registered.machine}")
            reason = f"it runs on {machine[:8]}"
            removal = Removal(
                unit.name, registered.machine, reason, machine_gone=not alive, is_holder=True
            )
            await self._registry.write([removal])

    async def etcd_health(self) -> Sequence[MemberHealth]:
        return await self._health() if self._health else ()

    # --- events

    async def events(self) -> AsyncIterator[Event]:
        with _translate_errors():
            # Any read tells etcd's current revision, after which the stream begins.
            _, revision = await self._registry.store.read("version")
        return self._follow(revision + 1)

    async def _follow(self, revision: int) -> AsyncIterator[Event]:
        translator = EventTranslator(self._registry)
        try:
            async for items in self._registry.store.watch("", revision):
                for event in await translator.translate(items):
                    yield event
        except StoreError:
            return  # End the stream. The client reconnects.
