"""A randomized test of maintenance in the simulator: deployments, drains, reboots, rebalancing.

`History(seed).play(steps)` takes random steps on a cluster of three to five machines, and returns
the rules that were broken. A step stores a request, or *goal*, in the registry as the API would,
and the real scheduler carries it out. Meanwhile, leaders and agents are killed at random moments.

These things must never happen:

- A service loses its last healthy copy, or has more than one extra copy.
- A unit with `CutOff=stop` runs twice, a timer's run is cut short, or a due time has two runs.
- A drain reports success while a copy is left.

These things must happen within a bounded time:

- A drain ends with no unit left. If every other machine is broken, it names the unit and the cause.
- A good version reaches all instances. After a bad one, all instances have a good one.
- Each time at which a timer is due has a completed run.
- After a rebalancing, the instances of a template are on different machines.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import asdict

from services.fleet.goals import (
    DrainReport,
    Goal,
    Phase,
    Progress,
    Rebalance,
    UnitUpdate,
    Update,
    Version,
)
from services.fleet.model import Drain, FleetMachine, JobState
from services.fleet.registry import Change, changes, goal_keys
from services.fleet.sim.engine import Engine
from services.fleet.sim.workloads import (
    CRASHES,
    NEVER_HEALTHY,
    PERIOD_S,
    WARM_UP_S,
    Observer,
    WorkloadMachine,
    service_of,
)
from services.fleet.unit import unit

LIMIT_S = 600.0
"""Every goal ends within this time."""
SERVICES = {
    "web": (3, ""),
    "api": (2, "Conflicts=api@*.service\n"),
    "shop": (1, ""),
    "announce": (1, "MachineOf=shop@%i.service\n"),
    "db": (2, "CutOff=stop\n"),
}
"""For each template, the number of its instances and its `[X-Fleet]` settings."""
EFFECTS = {
    *("reboot", "cancelled drain", "move that goes back", "rebalancing"),
    *("deployment", "bad deployment", "repeated deployment", "leader change", "agent restart"),
}
"""The keys of `History.effects`. A test can check that its runs have produced each of them."""
_DEPLOYED = ("web", "api", "shop")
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
        self.machines = [WorkloadMachine(world, FleetMachine(f"{n:x}" * 32)) for n in range(count)]
        self._goals = 0
        self._programs = dict.fromkeys(SERVICES, "/bin/v0")
        """The last good version of each service."""
        self._updates: dict[str, str] = {}
        """The IDs of the updates that are not known to have ended, each with its effect."""
        world.run(1.0)
        self._submit_all()
        world.run(30.0)
        # The observer checks that these services stay up. `db` must not run twice, so it may be
        # down during a move.
        world.copies = {name: count for name, (count, _) in SERVICES.items() if name != "db"}
        self._check_spread("after their start")

    def play(self, steps: int) -> list[str]:
        """Do `steps` random operations, let everything end, and return the broken rules."""
        operations: list[Callable[[], None]] = [
            *(self._reboot, self._reboot, self._cancelled_drain, self._drain_among_broken_machines),
            *(self._deploy, self._deploy_bad_version, self._rebalance),
        ]
        for _ in range(steps):
            for _ in range(self.world.random.randrange(3)):
                self.world.after(self.world.random.uniform(0, 30), self._kill_something)
            self.world.random.choice(operations)()
            self.world.run(self.world.random.choice((0.0, 2.0, 20.0)))
        self._await_updates()
        self.world.run(PERIOD_S)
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
        if report.units:
            self.world.record_violation(f"an ordinary drain has left {report.units}")
        else:
            machine.power_off()
            self.world.run(self.world.random.choice((5.0, 50.0)))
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

    def _drain_among_broken_machines(self) -> None:
        """Drain the machine of `shop@1`, while `shop` or `announce` fails on other machines.

        `announce@1` has to move with `shop@1`. If only one other machine is broken, the drain must
        succeed. If all others are broken, the drain must report that `shop@1` stays because of a
        failure.
        """
        world = self.world
        self._await_updates()
        world.run(60)
        ((_, here),) = world.healthy["shop"]  # The one key is a unit's name and a machine's ID.
        others = [machine.id for machine in self.machines if machine.id != here]
        broken = world.random.choice((others, others[:1]))
        world.broken = {(world.random.choice(("shop", "announce")), other) for other in broken}
        machine = next(machine for machine in self.machines if machine.id == here)
        reasons = {unit.name: unit.reason for unit in self._drain(machine).units}
        is_right = (
            "failed on" in reasons.get("shop@1.service", "") if broken == others else not reasons
        )
        if not is_right:
            world.record_violation(f"with {len(broken)} broken machines, a drain reports {reasons}")
        self.effects["move that goes back"] += bool(reasons)
        self._set_overrides(machine)
        world.broken = set()

    def _deploy(self) -> None:
        service = self.world.random.choice(_DEPLOYED)
        self._programs[service] = f"/bin/v{self._goals + 1}"
        self._update(service, self._programs[service], "deployment")
        if self.world.random.random() < 0.3:  # A pipeline was cancelled, and runs again.
            self.world.run(self.world.random.uniform(0, 15))
            self._update(service, self._programs[service], "repeated deployment")

    def _deploy_bad_version(self) -> None:
        # A later update rolls back a running update of the same unit. The good version would then
        # be lost, and `_check_end` would miss it. So the running updates must end first.
        self._await_updates()
        random = self.world.random
        program = random.choice((NEVER_HEALTHY, CRASHES))
        self._update(random.choice(_DEPLOYED), program, "bad deployment")

    def _rebalance(self) -> None:
        self._await_updates()
        self.world.run(60)
        goal = Rebalance(self._next_id())
        self.world.commit(goal_keys.store(goal))
        self._wait("a rebalancing", lambda: self._goal(goal.id).done)
        result = self._goal(goal.id)
        self.effects["rebalancing"] += isinstance(result, Rebalance) and bool(result.moves)
        self.world.run(2 * WARM_UP_S[1])
        self._check_spread("after a rebalancing")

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
            for name in _instances(service):
                self.world.submit(unit(name, _text(service, "/bin/v0"), JobState.LAUNCHED))
        for job, section in _JOBS.items():
            text = f"[Service]\nType=oneshot\nExecStart=/bin/job\n{section}"
            self.world.submit(unit(f"{job}.service", text, JobState.LOADED))
            text = f"[Timer]\nOnCalendar=minutely\n[X-Fleet]\nMachineOf={job}.service\n"
            self.world.submit(unit(f"{job}.timer", text, JobState.LAUNCHED))

    def _update(self, service: str, program: str, effect: str) -> None:
        new = Version(unit("any@1.service", _text(service, program)).contents, JobState.LAUNCHED)
        goal = Update(self._next_id(), tuple(UnitUpdate(name, new) for name in _instances(service)))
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
        for service, (count, _) in SERVICES.items():
            if len({machine for _, machine in self.world.healthy[service]}) < count:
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
            if sorted(running) != _instances(service) or len(found) != len(running):
                world.record_violation(f"{service} ends with the copies {sorted(running)}")
            if not all(f"={program}\n" in text for text in found.values()):
                world.record_violation(f"{service} does not end with the version {program}")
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
    return f"[Service]\nExecStart={program}\n[X-Fleet]\nHealthCheck=true\n{SERVICES[service][1]}"
