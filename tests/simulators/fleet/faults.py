"""Fault injection scenarios: network partitions, crashes, power failures and unit churn."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from random import Random

from services.fleet.model import CutOff, FleetMachine, JobState, Resources, Unit
from services.fleet.unit import unit
from tests.simulators.fleet.engine import Engine
from tests.simulators.fleet.machine import SimulatedMachine
from tests.simulators.fleet.world import TTL_S, World

ZONES = 3
QUIET_S = 60.0


class Scenario:
    """A simulated cluster with running units. `seed` determines all random choices."""

    def __init__(self, seed: int, machines: int = 8, units: int = 40) -> None:
        self.world = World(seed)
        self.partitions = 0
        self.engine = Engine(self.world)
        self.machines = [SimulatedMachine(self.world, _member(index)) for index in range(machines)]
        self.world.run(1.0)
        for index in range(units):
            self.world.submit(self._unit(index))
        self.world.run(30.0)

    def play(self, steps: int) -> None:
        """Inject `steps` random faults, then let them heal and let the cluster converge."""
        random = self.world.random
        faults: list[tuple[int, Callable[[], None]]] = [
            (6, self._partition),
            (1, self._crash),
            (2, self._restart_agent),
            (2, self._new_engine),
            (4, self._user_action),
        ]
        kinds = [fault for weight, fault in faults for _ in range(weight)]
        for _ in range(steps):
            random.choice(kinds)()
            self.world.run(random.choice((0.01, 0.5, 5.0, 40.0)) * random.random())
        self.world.run(2 * TTL_S + QUIET_S)

    def convergence_errors(self) -> list[str]:
        """Run an idle period, and report any registry writes and any wrong numbers of copies."""
        revision = self.world.keys.revision
        self.world.run(QUIET_S)
        problems = [f"{item.key} was written while idle" for item in self.world.keys.history[-5:]]
        problems = problems if self.world.keys.revision != revision else []
        for name, subject in sorted(self.world.units.items()):
            copies = len(self.world.running[name])
            expected = len(self.machines) if subject.requirements.is_global else 1
            if subject.desired is not JobState.LAUNCHED:
                expected = 0
            if copies != expected:
                problems.append(f"{name} runs {copies} times instead of {expected}")
        for name in sorted(self.world.running.keys() - self.world.units.keys()):
            if self.world.running[name]:
                problems.append(f"{name} is still running after it was destroyed")
        return problems

    def _unit(self, index: int) -> Unit:
        random = Random(index)  # The same name always produces the same unit.
        lines = [f"CutOff={random.choice(list(CutOff))}"]
        if random.random() < 0.3:
            lines.append(f"MachineMetadata=zone={random.randrange(ZONES)}")
        if random.random() < 0.2:
            lines = ["Global=true"]
        text = "[Service]\nExecStart=/bin/x\n[X-Fleet]\n" + "\n".join(lines) + "\n"
        return unit(f"u@{index}.service", text, JobState.LAUNCHED)

    # Faults from which the cluster must fully recover

    def lose_machine(self, loss: Callable[[SimulatedMachine], None]) -> float:
        """Apply `loss` to a random machine, then restore it. Return its units' failover time."""
        world = self.world
        machine = self.world.random.choice(self.machines)
        affected = [
            name
            for name, places in world.running.items()
            if places == {machine.id}
            if world.units[name].requirements.cut_off is not CutOff.STAY
        ]
        loss(machine)
        began = world.now
        while any(not world.running[name] - {machine.id} for name in affected):
            world.run(0.05)
            if world.now > began + 3 * TTL_S:
                raise TimeoutError(f"seed {world.seed}: {affected} were not rescheduled")
        elapsed = world.now - began
        machine.connect(True, True)
        if not machine.powered:
            machine.power_on()
        world.run(QUIET_S)
        return elapsed

    def registry_outage(self) -> None:
        """Take etcd and the engine down for a minute."""
        self.engine.stop()
        self.world.outage(60.0)
        self.engine = Engine(self.world)
        self.world.run(QUIET_S)

    def kill_agents(self) -> None:
        """Kill all agents at once, and restart them a second later as systemd would."""
        for machine in self.machines:
            machine.stop_agent()
            self.world.after(1.0, machine.start_agent)
        self.world.run(QUIET_S)

    def kill_leaders(self) -> None:
        """Kill the leader repeatedly while units are being changed."""
        for _ in range(20):
            self._new_engine()
            self._user_action()
            self.world.run(self.world.random.uniform(0.0, 2.0))
        self.world.run(2 * QUIET_S)

    def starts(self) -> dict[tuple[str, str], float]:
        """Return the last start times by unit and machine, except for `CutOff=stop` units."""
        return {
            (name, machine.id): local.state.since
            for machine in self.machines
            for name, local in machine.local.items()
            if local.cut_off is not CutOff.STOP
        }

    # Random faults

    def _partition(self) -> None:
        """Partition random machines from the registry for a while, in one or both directions."""
        random = self.world.random
        self.partitions += 1
        partitioned = random.sample(self.machines, random.randint(1, len(self.machines) // 2))
        can_receive, can_send = random.choice(((False, False), (False, True), (True, False)))
        for machine in partitioned:
            machine.connect(can_receive, can_send)
        length = random.choice((0.1, 1.0, TTL_S, 3 * TTL_S)) * random.random()

        def heal() -> None:
            for machine in partitioned:
                machine.connect(True, True)

        self.world.after(length, heal)

    def _crash(self) -> None:
        """Power off a random machine, and boot it again later."""
        machine = self.world.random.choice(self.machines)
        if machine.powered:
            machine.power_off()
            self.world.after(self.world.random.uniform(1.0, 3 * TTL_S), machine.power_on)

    def _restart_agent(self) -> None:
        """Kill a random agent, and restart it shortly afterwards."""
        machine = self.world.random.choice(self.machines)
        machine.stop_agent()
        self.world.after(self.world.random.uniform(0.1, 2.0), machine.start_agent)

    def _new_engine(self) -> None:
        """Kill the leader and start a new one."""
        self.engine.stop()
        self.engine = Engine(self.world)

    def _user_action(self) -> None:
        """Submit, destroy, update, restart, stop or start a random unit."""
        world = self.world
        random = self.world.random
        name = f"u@{random.randrange(50)}.service"
        known = world.units.get(name)
        if known is None:
            world.submit(self._unit(int(name[2:].partition(".")[0])))
        elif random.random() < 0.2:
            world.destroy(name)
        elif random.random() < 0.3:
            world.submit(other_version(known))
        elif random.random() < 0.5:
            world.submit(replace(known, restarted=world.now))
        else:
            launched = known.desired is JobState.LAUNCHED
            world.submit(replace(known, desired=JobState.LOADED if launched else JobState.LAUNCHED))


def other_version(subject: Unit) -> Unit:
    """Return the other version of a unit. Each simulated unit alternates between two versions."""
    old, new = ("/bin/x", "/bin/y") if "/bin/x" in subject.contents else ("/bin/y", "/bin/x")
    return replace(
        unit(subject.name, subject.contents.replace(old, new), subject.desired),
        restarted=subject.restarted,
    )


LOSSES: Mapping[str, Callable[[SimulatedMachine], None]] = {
    "power failure": SimulatedMachine.power_off,
    "full partition": partial(SimulatedMachine.connect, can_receive=False, can_send=False),
    "inbound traffic dropped": partial(SimulatedMachine.connect, can_receive=False, can_send=True),
    "outbound traffic dropped": partial(SimulatedMachine.connect, can_receive=True, can_send=False),
}


def _member(index: int) -> FleetMachine:
    return FleetMachine(
        f"{index:032x}",
        f"10.0.0.{index}",
        {"zone": str(index % ZONES)},
        Resources(cpu=64.0),
    )
