"""A randomized test of maintenance in the simulator: deployments, drains, reboots, rebalancing.

`History(seed).play(steps)` takes random steps on a cluster of three to five machines, and returns
the rules that were broken. A step stores a goal in the registry as the API would, and the real
scheduler carries it out. Meanwhile, leaders and agents are killed at random moments, and an
operator starts, stops, unloads and destroys units.

These things must never happen:

- A service loses its last healthy copy, or several of its instances move at once.
- A unit starts away from its data.
- A unit with `CutOff=stop` runs twice, a job is cut short, or a due time has two runs.
- A drain reports success while a copy is left.

These things must happen within a bounded time:

- A drain ends with only the units that have data, however slowly a service gets ready.
- After any move among broken machines, the unit is healthy. If that is on its old machine, a drain
  names the unit and the cause.
- A good version reaches all instances, even if one machine is broken. After a bad one, all
  instances have a good one.
- Each unit is as the operator's latest command has left it.
- Each job, and each time at which a timer is due, has a completed run.
- After a rebalancing, the instances of a template are on different machines.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import asdict, replace

from services.fleet.goals import (
    DrainReport,
    Goal,
    Phase,
    Progress,
    Rebalance,
    Update,
)
from services.fleet.model import Drain, FleetMachine, JobState, Unit
from services.fleet.registry import Change, changes, goal_keys
from services.fleet.registry.feed import decode_units
from services.fleet.unit import unit
from tests.simulators.fleet.engine import Engine
from tests.simulators.fleet.workloads import (
    BATCH,
    CRASHES,
    NEVER_HEALTHY,
    NEVER_READY,
    PERIOD_S,
    SLOW,
    SLOW_WARM_UP_S,
    WARM_UP_S,
    WITH_DATA,
    Observer,
    WorkloadMachine,
    service_of,
)

LIMIT_S = 800.0
"""Every goal ends within this time."""
SERVICES = {
    "web": (3, ""),
    "api": (2, "Conflicts=api@*.service\n"),
    "shop": (1, ""),
    "announce": (1, "MachineOf=shop@%i.service\n"),
    "db": (2, "CutOff=stop\n"),
    SLOW: (1, ""),
    "files": (1, "[Service]\nExecStartPre=podman create -v /srv/files:/data files\n"),
    "image": (1, "[Service]\nExecStartPre=/usr/bin/gear prepare-unit postgres\n"),
    "pool": (3, ""),
    "queue": (2, "CutOff=stop\n"),
}
"""For each template, the number of its instances, and the lines that follow `[X-Fleet]`."""
_ALWAYS_UP = ("web", "api", "shop", "announce", SLOW)
_COMMANDED = ("pool", "queue", *WITH_DATA)
"""The services whose instances the operator starts, stops, unloads and destroys at any time."""
EFFECTS = {
    *("reboot", "cancelled drain", "move that goes back", "rebalancing"),
    *("deployment", "bad deployment", "repeated deployment", "leader change", "agent restart"),
    *("stop first and go back", "change of metadata", "deployment beside a broken machine"),
    *("command in a drain", "command in an update", "command in a rebalancing", "late instance"),
    *("parallel deployment", "reboot with data", "job"),
}
"""The keys of `History.effects`. A test can check that its runs have produced each of them."""
_DEPLOYED = ("web", "api", "shop", "pool", "pool", "queue", *WITH_DATA)
_ZONE = {"zone": "a"}
_JOBS = {"report": "", "cleanup": "[X-Fleet]\nMachineOf=shop@1.service\n"}
"""For each job that a timer starts, the `[X-Fleet]` section of its service."""


class History:
    """A simulated cluster under maintenance. `seed` determines all random choices.

    `world` has the virtual clock and the registry, and `world.run(seconds)` advances that clock. It
    also records the copies of units: `running` has each unit's machines, and `healthy` has each
    service's unit files, by unit and machine. A machine's `local` has the units that are on it.
    """

    def __init__(self, seed: int) -> None:
        self.world = world = Observer(seed)
        self.effects: Counter[str] = Counter()
        """How often each operation has taken effect."""
        self.engine = Engine(world)
        count = world.random.randint(3, 5)
        self.machines = [
            WorkloadMachine(world, FleetMachine(f"{n:x}" * 32, metadata=_ZONE))
            for n in range(count)
        ]
        self._goals = 0
        self._programs = dict.fromkeys(SERVICES, "/bin/v0")
        """The last good version of each service."""
        self._updates: dict[str, str] = {}
        """The IDs of the updates that are not known to have ended, each with its effect."""
        self._wanted = {name for service in SERVICES for name in _instances(service)}
        """The instances that should run, by the operator's latest commands."""
        self._batches: list[str] = []
        self._down_until = 0.0
        world.run(1.0)
        self._submit_all()
        world.run(SLOW_WARM_UP_S + 5.0)
        world.copies = {name: SERVICES[name][0] for name in _ALWAYS_UP}
        self._check_spread("after their start")

    def play(self, steps: int) -> list[str]:
        """Do `steps` random operations, let everything end, and return the broken rules."""
        operations: list[Callable[[], None]] = [
            *(self._reboot, self._reboot, self._cancelled_drain, self._move_among_broken_machines),
            *(self._deploy, self._deploy_bad_version, self._deploy_beside_broken_machine),
            self._rebalance,
        ]
        for _ in range(steps):
            for _ in range(self.world.random.randrange(3)):
                self.world.after(self.world.random.uniform(0, 30), self._kill_something)
            for _ in range(self.world.random.randrange(4)):
                self.world.after(self.world.random.uniform(0, 20), self._command)
            if self.world.random.random() < 0.3:
                self._start_job()
            self.world.random.choice(operations)()
            self.world.run(self.world.random.choice((0.0, 2.0, 20.0)))
        self._await_updates()
        self.world.run(SLOW_WARM_UP_S + PERIOD_S)
        self._check_end()
        return self.world.violations

    def change_leader(self) -> None:
        self.engine.stop()
        self.engine = Engine(self.world)
        self.effects["leader change"] += 1

    # Operations

    def _reboot(self) -> None:
        machine = self.world.random.choice(self.machines)
        report = self._drain(machine)
        if any(service_of(left.name) not in WITH_DATA for left in report.units):
            self.world.record_violation(f"an ordinary drain has left {report.units}")
        else:
            self.effects["reboot with data"] += bool(report.units)
            machine.power_off()
            seconds = self.world.random.choice((5.0, 50.0))
            self._down_until = self.world.now + seconds + 1.0
            self.world.run(seconds)
            machine.power_on()
            self.world.run(1.0)
            self.effects["reboot"] += 1
        self._set_overrides(machine)

    def _cancelled_drain(self) -> None:
        machine = self.world.random.choice(self.machines)
        self._set_overrides(machine, Drain(self._next_id()))
        self.world.run(self.world.random.uniform(0, 8))
        self._set_overrides(machine)
        self.effects["cancelled drain"] += bool(machine.local)

    def _move_among_broken_machines(self) -> None:
        """Move `shop@1` or `db@1` by a drain or by metadata, while it fails on other machines.

        `announce@1` has to move with `shop@1`, and `db@1` stops first. If only one other machine is
        broken, the unit must end on a third. If all others are broken, it must end on its own.
        """
        world = self.world
        self._settle()
        failing = world.random.choice(("shop", "announce", "db", "db"))
        service = "db" if failing == "db" else "shop"
        name = f"{service}@1.service"
        (here,) = self._places(f"{service}@1.service")
        others = [machine.id for machine in self.machines if machine.id != here]
        broken = world.random.choice((others, others[:1]))
        world.broken = {(failing, other) for other in broken}
        machine = next(machine for machine in self.machines if machine.id == here)
        if world.random.random() < 0.3:
            world.has_evictions = True
            fields = {"metadata": {"zone": "b"}}
            world.commit(Change(puts=((f"changed/{here}", changes.dump(fields)),)))
            self.effects["change of metadata"] += 1
        else:
            reasons = {left.name: left.reason for left in self._drain(machine).units}
            if ("failed on" in reasons.get(name, "")) != (broken == others):
                world.record_violation(f"among broken machines, a drain reports {reasons}")
        world.run(90)
        # A new leader tries the other machines again, so the unit may be on its way once more.
        self._wait("a move", lambda: len(self._places(name)) == 1)
        has_returned = self._places(name) == [here]
        if has_returned != (broken == others):
            world.record_violation(f"among broken machines, {name} ends on {self._places(name)}")
        effect = "stop first and go back" if service == "db" else "move that goes back"
        self.effects[effect] += has_returned
        self._set_overrides(machine)
        world.broken = set()
        world.has_evictions = False

    def _deploy_beside_broken_machine(self) -> None:
        """Deploy a good version, which fails on one machine that does not run the service."""
        world = self.world
        self._settle()
        service = world.random.choice(("shop", "api"))
        used = {machine for _, machine in world.healthy[service]}
        spare = [machine.id for machine in self.machines if machine.id not in used]
        world.broken = {(service, world.random.choice(spare))}
        self._programs[service] = f"/bin/v{self._goals + 1}"
        self._update(service, self._programs[service], "deployment beside a broken machine")
        self._await_updates()
        world.broken = set()

    def _deploy(self) -> None:
        service = self.world.random.choice(_DEPLOYED)
        self._programs[service] = f"/bin/v{self._goals + 1}"
        self._update(service, self._programs[service], "deployment")
        for _ in range(4 if service in _COMMANDED else 0):
            self.world.after(self.world.random.uniform(0, 15), self._command)
        if self.world.random.random() < 0.3:  # A pipeline was cancelled, and runs again.
            self.world.run(self.world.random.uniform(0, 15))
            self._update(service, self._programs[service], "repeated deployment")

    def _deploy_bad_version(self) -> None:
        # A later update rolls back a running update of the same unit. The good version would then
        # be lost, and `_check_end` would miss it. So the running updates must end first.
        self._await_updates()
        random = self.world.random
        program = random.choice((NEVER_HEALTHY, NEVER_READY, CRASHES))
        self._update(random.choice(("web", "api", "shop")), program, "bad deployment")

    def _rebalance(self) -> None:
        self._settle()
        for _ in range(3):
            self.world.after(self.world.random.uniform(0, 10), self._command)
        goal = Rebalance(self._next_id())
        self.world.commit(goal_keys.store(goal))
        self._wait("a rebalancing", lambda: self._goal(goal.id).done)
        result = self._goal(goal.id)
        self.effects["rebalancing"] += isinstance(result, Rebalance) and bool(result.moves)
        self.world.run(2 * WARM_UP_S[1])
        self._check_spread("after a rebalancing")

    def _start_job(self) -> None:
        self._batches.append(name := f"{BATCH}@{len(self._batches)}.service")
        text = "[Service]\nType=oneshot\nExecStart=/bin/job\n[X-Fleet]\nMachineMetadata=zone=a\n"
        self.world.submit(unit(name, text, JobState.LAUNCHED))
        self.effects["job"] += 1

    def _command(self) -> None:
        """Start, stop, unload or destroy an instance. A new one is made from the template."""
        world = self.world
        stored = self._stored()
        goals = [goal for goal in self.engine.cluster.goals.values() if not goal.done]
        updated = [service_of(g.units[0].name) for g in goals if isinstance(g, Update)]
        services = [service for service in updated if service in _COMMANDED] or _COMMANDED
        service = world.random.choice(services)
        name = f"{service}@{world.random.randint(1, SERVICES[service][0] + 1)}.service"
        # To unload a unit while its machine is down is the operator's way to give up its data.
        is_any_down = world.now < self._down_until
        commands: list[JobState | None] = [JobState.LOADED]
        if not is_any_down:
            commands += [JobState.INACTIVE, None]
        desired = world.random.choice(commands) if name in self._wanted else JobState.LAUNCHED
        if desired is None:
            world.destroy(name)
        elif name in stored:
            world.submit(replace(stored[name], desired=desired))
        else:
            world.submit(unit(name, stored[f"{service}@.service"].contents, desired))
            self.effects["late instance"] += service in updated
        self._wanted ^= {name}
        self.effects["command in a drain"] += bool(self.engine.cluster.drained)
        self.effects["command in an update"] += service in updated
        self.effects["command in a rebalancing"] += len(goals) > len(updated)

    def _kill_something(self) -> None:
        if self.world.random.random() < 0.6:
            self.change_leader()
            return
        machine = self.world.random.choice(self.machines)
        machine.stop_agent()
        self.world.after(1.0, machine.start_agent)
        self.effects["agent restart"] += 1

    # Storing goals, as the API does

    def _submit_all(self) -> None:
        for service in SERVICES:
            self.world.submit(unit(f"{service}@.service", _text(service, "/bin/v0")))
            for name in _instances(service):
                self.world.submit(unit(name, _text(service, "/bin/v0"), JobState.LAUNCHED))
        for job, section in _JOBS.items():
            text = f"[Service]\nType=oneshot\nExecStart=/bin/job\n{section}"
            self.world.submit(unit(f"{job}.service", text, JobState.LOADED))
            text = f"[Timer]\nOnCalendar=minutely\n[X-Fleet]\nMachineOf={job}.service\n"
            self.world.submit(unit(f"{job}.timer", text, JobState.LAUNCHED))

    def _update(self, service: str, program: str, effect: str) -> None:
        stored = self._stored()
        text = _text(service, program)
        names = sorted((name for name in stored if service_of(name) == service), reverse=True)
        units = [unit(name, text, stored[name].desired) for name in names]
        parallel = self.world.random.choice((1, 2)) if service in _COMMANDED else 1
        self.effects["parallel deployment"] += parallel > 1
        goal = Update.requested(units, stored, 40.0 if program == NEVER_READY else 0.0, parallel)
        goal = replace(goal, id=self._next_id())
        self.world.commit(goal_keys.store(goal))
        self._updates[goal.id] = effect

    def _drain(self, machine: WorkloadMachine) -> DrainReport:
        """Drain a machine, wait until no more units can leave, and return the report."""
        drain = Drain(self._next_id())
        self._set_overrides(machine, drain)

        def report() -> DrainReport:
            item = self.world.keys.get(goal_keys.REPORTS + machine.id)
            if item is None:
                return DrainReport(machine.id, "")
            return goal_keys.decode_report(machine.id, item.value or b"")

        def has_ended() -> bool:
            is_settled = all(unit.progress is Progress.STAYING for unit in report().units)
            return report().request == drain.id and is_settled

        self._wait("a drain", has_ended)
        if left := machine.local.keys() - {unit.name for unit in report().units}:
            self.world.record_violation(f"a drain says nothing of {sorted(left)}")
        return report()

    def _set_overrides(self, machine: WorkloadMachine, drain: Drain | None = None) -> None:
        """Cordon and drain a machine, or without `drain`, uncordon it."""
        fields = {"cordoned": True, "drain": asdict(drain)} if drain else {}
        self.world.commit(Change(puts=((f"changed/{machine.id}", changes.dump(fields)),)))

    def _stored(self) -> dict[str, Unit]:
        return {found.name: found for found, _ in decode_units(self.world.keys.read("units/"))}

    def _places(self, name: str) -> list[str]:
        """Return the machines on which a unit is healthy."""
        return [machine for other, machine in self.world.healthy[service_of(name)] if other == name]

    def _next_id(self) -> str:
        self._goals += 1
        return f"{self._goals:06}"

    def _goal(self, goal_id: str) -> Goal:
        item = self.world.keys.get(goal_keys.GOALS + goal_id)
        assert item is not None
        return goal_keys.decode(goal_id, item.value or b"", item.revision)

    # The rules

    def _wait(self, what: str, has_ended: Callable[[], bool]) -> None:
        end = self.world.now + LIMIT_S
        while not has_ended():
            if self.world.now > end:
                self.world.record_violation(f"{what} does not end")
                return
            self.world.run(0.5)

    def _settle(self) -> None:
        """Let the updates and the moves of earlier operations end."""
        self._await_updates()
        self.world.run(60)
        self._wait("a move", lambda: len(self.world.running[f"{SLOW}@1.service"]) == 1)

    def _await_updates(self) -> None:
        for goal_id in list(self._updates):
            self._await_update(goal_id, self._updates.pop(goal_id))

    def _await_update(self, goal_id: str, effect: str) -> None:
        """Wait for the end of an update, and count `effect` if a unit has ended as expected."""
        self._wait("an update", lambda: self._goal(goal_id).done)
        result = self._goal(goal_id)
        assert isinstance(result, Update)
        expected = Phase.RESTORED if effect == "bad deployment" else Phase.UPDATED
        self.effects[effect] += any(unit.phase is expected for unit in result.units)

    def _check_spread(self, when: str) -> None:
        for service in ("web", "api", "db"):
            if len({machine for _, machine in self.world.healthy[service]}) < SERVICES[service][0]:
                self.world.record_violation(f"instances of {service} share a machine {when}")

    def _check_end(self) -> None:
        """Check that each instance runs once, in its last good version, and check the timers."""
        world = self.world
        for service, program in self._programs.items():
            found = world.healthy[service]
            running = [
                name
                for name, where in world.running.items()
                for _ in where
                if service_of(name) == service
            ]
            wanted = sorted(name for name in self._wanted if service_of(name) == service)
            if sorted(running) != wanted or len(found) != len(running):
                world.record_violation(f"{service} ends with the copies {running}, not {wanted}")
            if not all(f"={program}\n" in text for text in found.values()):
                world.record_violation(f"{service} does not end with the version {program}")
        if sorted(world.finished) != sorted(self._batches):
            world.record_violation(f"the jobs have these numbers of runs: {world.finished}")
        # Due times are numbered in periods. Each needs exactly one run, except one in the last half
        # period, whose run may not have ended yet.
        last_due = int((world.now - PERIOD_S / 2) // PERIOD_S)
        for job in _JOBS:
            runs = Counter(world.runs[f"{job}.service"])
            if wrong := {due: runs[due] for due in range(1, last_due + 1) if runs[due] != 1}:
                world.record_violation(f"{job} has these numbers of runs by due time: {wrong}")


def _instances(service: str) -> list[str]:
    return [f"{service}@{number}.service" for number in range(1, SERVICES[service][0] + 1)]


def _text(service: str, program: str) -> str:
    section = f"HealthCheck=true\nMachineMetadata=zone=a\n{SERVICES[service][1]}"
    return f"[Service]\nExecStart={program}\n[X-Fleet]\n{section}"
