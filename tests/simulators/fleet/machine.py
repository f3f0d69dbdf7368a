"""A simulated machine: a fake systemd that outlives agent crashes, and an agent."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from services.fleet.agent.reconcile import (
    LINGER_S,
    AssignedUnit,
    Linger,
    Load,
    LocalUnit,
    Session,
    Start,
    Step,
    Stop,
    Unload,
    reconcile,
)
from services.fleet.model import FleetMachine, Unit
from services.fleet.registry import Change, Item
from services.fleet.registry.changes import decode_assignment, join, release, report
from services.fleet.registry.feed import decode_unit
from services.fleet.unit_state import UnitState
from tests.simulators.fleet.world import TTL_S, World

HEARTBEAT_S = TTL_S / 3
TIMEOUT_S = 2.0
"""After this time without a response, the connection counts as broken."""
TICK_S = 1.0
"""The interval between periodic reconciliations."""
START_S, STOP_S = (0.05, 0.6), (0.05, 4.0)
"""The shortest and the longest time that a start and a stop take."""


class SimulatedMachine:
    """A simulated machine. It boots and joins the cluster on creation."""

    def __init__(self, world: World, member: FleetMachine) -> None:
        self.member = member
        self.id = member.id
        self.can_receive = self.can_send = True
        """Whether messages from and to the registry are delivered."""
        self._unanswered = False
        """Whether a response was lost, after which `send_request` drops all further requests."""
        self.powered = False
        self._world = world
        self._boot_count = 0
        self._local: dict[str, UnitState] = {}
        self._files: dict[str, Unit] = {}
        self._stop_requests: dict[str, float] = {}
        self._expires = 0.0
        self.agent: _Agent | None = None
        world.watchers.append(self._on_changes)
        self.power_on()

    # Fault injection

    def power_on(self) -> None:
        """Boot the machine and start its agent."""
        self.powered = True
        self._boot_count = self._boot_count + 1
        self._expires = 0.0
        self.start_agent()

    def power_off(self) -> None:
        """Cut the power, which kills the agent and all units."""
        self.powered = False
        self.stop_agent()
        for name in self._local:
            self._world.exited(name, self.id)
        self._local = {}

    def start_agent(self) -> None:
        """Start an agent, which adopts the units of the previous agent."""
        if self.powered and self.agent is None:
            self.agent = _Agent(self._world, self)
            self.agent.start()

    def stop_agent(self) -> None:
        """Kill the agent. Units keep running."""
        self.agent = None

    def connect(self, can_receive: bool, can_send: bool) -> None:
        """Set the link state in each direction. After a full recovery, reread the assignments."""
        self.can_receive = can_receive
        self.can_send = can_send
        self._unanswered = False
        if can_receive and can_send and self.agent is not None:
            self.agent.read()

    def send_request(self, request: Callable[[], Callable[[], None]]) -> None:
        """Run `request` at the registry, then run the callback that it returns on this machine.

        Suppose that the machine can send but not receive. Its first request still arrives, on the
        connection that is already open. Later requests would need a new connection, which cannot be
        opened without a reply, so they are dropped.
        """

        def arrive() -> None:
            if self.can_send and not self._unanswered and not self._world.down:
                self._unanswered = not self.can_receive
                callback = request()
                self._world.send(lambda: self._deliver(agent, callback))

        agent = self.agent
        self._world.send(arrive)

    def _deliver(self, agent: _Agent | None, callback: Callable[[], None]) -> None:
        """Run the callback of a response, unless the agent that sent the request has died."""
        if self.can_receive and agent is not None and agent is self.agent:
            callback()

    def _on_changes(self, items: Sequence[Item]) -> None:
        if self.agent is not None and self.can_receive:
            prefix = f"placed/{self.id}/"
            if any(item.key.startswith(prefix) for item in items):
                self.agent.read()

    # systemd

    @property
    def local(self) -> dict[str, LocalUnit]:
        """The units loaded in the fake systemd."""
        return {
            name: LocalUnit(
                state, self._files[name].requirements.cut_off, self._stop_requests[name]
            )
            for name, state in self._local.items()
        }

    @property
    def expires(self) -> float:
        """The lease's expiry time, which survives a restart of the agent."""
        return self._expires

    def renewed(self, expires: float) -> None:
        """Record a later expiry time for the lease."""
        self._expires = max(self._expires, expires)

    def load(self, unit: Unit, stop_request: float) -> None:
        """Load a unit without starting it.

        `stop_request` is the time of the operator's last request to stop the unit. The reconciler
        reads it back from `local`, to tell a new request from one that it has carried out.
        """
        state = UnitState(unit.name, self.id, unit.hash, "loaded", "inactive", "dead")
        self._local[unit.name] = state
        self._files[unit.name] = unit
        self._stop_requests[unit.name] = stop_request

    def start(self, name: str, done: Callable[[], None]) -> None:
        """Start or restart a unit, and call `done` when the job finishes."""
        state = self._local[name]
        if state.active != "active":
            self._world.started(name, self.id)
        self._local[name] = replace(state, active="activating", since=self._world.now)
        self._run_job(START_S, name, lambda: self._up(name), done)

    def stop(self, name: str, deadline: float | None, done: Callable[[], None]) -> None:
        """Stop a unit no later than `deadline`, and call `done` when the job finishes."""
        state = self._local[name]
        if state.active == "active":
            self._world.stopped(name, self.id, state.since)
        self._local[name] = replace(state, active="deactivating", since=0.0)
        longest = (
            STOP_S[1] if deadline is None else max(0.0, min(STOP_S[1], deadline - self._world.now))
        )
        self._run_job((0.0, longest), name, lambda: self._end(name), done)

    def unload(self, name: str) -> None:
        self._local.pop(name, None)

    def before_report(self, state: UnitState) -> None:
        """A hook for subclasses, which runs just before a state is written to the registry."""

    def _up(self, name: str) -> None:
        self._set(name, "active")

    def _end(self, name: str) -> None:
        self._set(name, "inactive")
        self._world.exited(name, self.id)

    def _set(self, name: str, active: str) -> None:
        self._local[name] = replace(self._local[name], active=active)

    def _run_job(
        self,
        span: tuple[float, float],
        name: str,
        action: Callable[[], None],
        done: Callable[[], None],
    ) -> None:
        """Simulate a systemd job, which finishes even if the agent that queued it has died.

        After a random number of seconds within `span`, `action` changes the unit's state, and
        `done` is called. A power failure in between cancels both.
        """
        boot_count = self._boot_count
        transition = self._local[name].active

        def finish() -> None:
            if self.powered and boot_count == self._boot_count and name in self._local:
                # If the state is no longer "activating", say, a later job has replaced this job.
                if self._local[name].active == transition:
                    action()
                done()

        self._world.after(self._world.random.uniform(*span), finish)


class _Agent:
    """One process of the agent: it renews its lease, and carries out the reconciler's plans."""

    def __init__(self, world: World, machine: SimulatedMachine) -> None:
        self._world = world
        self._machine = machine
        self._lease = 0
        """The ID of the lease, or 0 until the first one is granted."""
        self._current = False
        """Whether `_assigned` was read under this lease, and the registry still responds."""
        self._assigned: dict[str, AssignedUnit] = {}
        self._reported: dict[str, UnitState] = {}
        self._last_sent: dict[str, UnitState] = {}
        self._busy: set[str] = set()
        """The units whose steps are still running."""
        self._lingering: set[str] = set()
        """The units that have moved away, and run a little longer for their remaining clients."""
        self._revision = 0
        self._last_response = world.now

    def start(self) -> None:
        """Start the heartbeat and the periodic reconciliation."""
        self._heartbeat()
        self._tick()

    @property
    def _alive(self) -> bool:
        return self._machine.agent is self

    # The lease

    def _heartbeat(self) -> None:
        """Renew the lease, or register the machine again if the lease has expired."""
        sent = self._world.now
        lease = self._lease

        def renew() -> Callable[[], None]:
            granted = lease if self._world.renew(lease) else self._world.grant()
            if granted != lease:
                self._world.commit(join(self._machine.member, granted))
            return lambda: self._renewed(sent, granted)

        self._machine.send_request(renew)
        self._world.after(HEARTBEAT_S, lambda: self._heartbeat() if self._alive else None)

    def _renewed(self, sent: float, lease: int) -> None:
        self._last_response = self._world.now
        self._machine.renewed(sent + TTL_S)
        if lease != self._lease:
            self._lease = lease
            self._current = False
            self._reported = {}
        if self._current:
            self._reconcile()
        else:
            self.read()

    def _tick(self) -> None:
        """Reconcile periodically, to detect an unresponsive registry and an expiring lease."""
        if self._world.now - self._last_response > HEARTBEAT_S + TIMEOUT_S:
            self._current = False
        self._reconcile()
        self._world.after(TICK_S, lambda: self._tick() if self._alive else None)

    # Assignments

    def read(self) -> None:
        """Read this machine's assignments and their units."""
        lease = self._lease

        def fetch() -> Callable[[], None]:
            keys = self._world.keys
            assigned = {}
            prefix = f"placed/{self._machine.id}/"
            for item in keys.read(prefix):
                name = item.key.removeprefix(prefix)
                stored = keys.get(f"units/{name}")
                unit = decode_unit(name, stored.value or b"") if stored else Unit(name, "")
                assigned[name] = AssignedUnit(
                    unit, decode_assignment(item.value or b""), item.revision
                )
            revision = keys.revision
            return lambda: self._on_assignments(lease, assigned, revision)

        self._machine.send_request(fetch)

    def _on_assignments(self, lease: int, assigned: dict[str, AssignedUnit], revision: int) -> None:
        """Use the assignments, unless they were read without the present lease, or are outdated."""
        if lease == self._lease and lease and revision >= self._revision:
            self._last_response = self._world.now
            self._revision = revision
            self._assigned = assigned
            self._current = True
            self._reconcile()

    def _reconcile(self) -> None:
        if not self._alive:
            return
        session = Session(self._machine.expires, TTL_S, self._current)
        local = self._machine.local
        now = self._world.now
        plan = reconcile(
            self._assigned,
            local,
            self._reported,
            self._busy,
            session,
            now,
            lingering=self._lingering,
        )
        for name, revision in plan.releases.items():
            self._release(name, revision)
        for state in plan.reports:
            self._report(state)
        self._busy.update(plan.steps)
        for name, steps in plan.steps.items():
            self._run_steps(name, steps)

    def _run_steps(self, name: str, steps: list[Step]) -> None:
        """Run the steps for one unit in order."""
        if not self._alive:
            return
        if not steps:
            self._busy.discard(name)
            self._lingering.discard(name)
            self._reconcile()
            return
        step = steps[0]
        rest = steps[1:]

        def next_step() -> None:
            self._run_steps(name, rest)

        match step:
            case Load(unit, stop_request):
                self._machine.load(unit, stop_request)
                next_step()
            case Start():
                self._machine.start(name, next_step)
            case Linger():
                self._lingering.add(name)
                self._world.after(LINGER_S, next_step)
            case Stop(deadline):
                self._machine.stop(name, deadline, next_step)
            case Unload():
                self._machine.unload(name)
                next_step()

    # Registry writes

    def _report(self, state: UnitState) -> None:
        lease = self._lease
        self._last_sent[state.name] = state

        def write() -> Callable[[], None]:
            # The real agent sends one report at a time, so none arrives after a newer one.
            latest = self._last_sent[state.name]
            self._machine.before_report(latest)
            applied = self._world.commit(report(latest, lease))
            return lambda: self._reported.update({latest.name: latest} if applied else {})

        self._machine.send_request(write)

    def _release(self, name: str, revision: int) -> None:
        def write() -> Callable[[], None]:
            changes: tuple[Change, ...] = release(name, self._machine.id, revision)
            # The first change succeeds only if this machine is the unit's holder. Otherwise the
            # second one deletes just this machine's assignment and state.
            for change in changes:
                if self._world.commit(change):
                    break
            return lambda: None

        self._machine.send_request(write)
