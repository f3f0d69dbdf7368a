"""A cluster under units that come and go, links that break, and plugs that are pulled."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from random import Random

from services.fleet.model import CutOff, Desired, Machine, Need, Unit
from services.fleet.sim.engine import Engine
from services.fleet.sim.machine import Machine as Simulated
from services.fleet.sim.world import TTL_S, World
from services.fleet.unit import unit

ZONES = 3
QUIET_S = 60.0


class Scenario:
    """Machines with units on them; `seed` decides all that happens."""

    def __init__(self, seed: int, machines: int = 8, units: int = 40) -> None:
        self.world = World(seed)
        self.partitions = 0
        self.engine = Engine(self.world)
        self.machines = [Simulated(self.world, _member(number)) for number in range(machines)]
        self.world.run(1.0)
        for number in range(units):
            self.world.submit(self._unit(number))
        self.world.run(30.0)

    def play(self, steps: int) -> None:
        """Let things go wrong, then mend all and come to rest."""
        random = self.world.random
        faults: list[tuple[int, Callable[[], None]]] = [
            (6, self._partition),
            (1, self._crash),
            (2, self._restart_agent),
            (2, self._new_engine),
            (4, self._user),
        ]
        kinds = [fault for weight, fault in faults for _ in range(weight)]
        for _ in range(steps):
            random.choice(kinds)()
            self.world.run(random.choice((0.01, 0.5, 5.0, 40.0)) * random.random())
        self.world.run(2 * TTL_S + QUIET_S)

    def unrest(self) -> list[str]:
        """What is not as it should be when nothing has happened for a while."""
        revision = self.world.keys.revision
        self.world.run(QUIET_S)
        found = [f"{item.key} is written" for item in self.world.keys.history[-5:]]
        found = found if self.world.keys.revision != revision else []
        for name, one in sorted(self.world.units.items()):
            places = len(self.world.running[name])
            wanted = len(self.machines) if one.requirements.everywhere else 1
            if one.desired is not Desired.LAUNCHED:
                wanted = 0
            if places != wanted:
                found.append(f"{name} runs {places} times instead of {wanted}")
        for name in sorted(self.world.running.keys() - self.world.units.keys()):
            if self.world.running[name]:
                found.append(f"{name} is destroyed, and runs")
        return found

    def _unit(self, number: int) -> Unit:
        random = Random(number)  # a name always means the same unit
        lines = [f"CutOff={random.choice(list(CutOff))}"]
        if random.random() < 0.3:
            lines.append(f"MachineMetadata=zone={random.randrange(ZONES)}")
        if random.random() < 0.2:
            lines = ["Global=true"]
        text = "[Service]\nExecStart=/bin/x\n[X-Fleet]\n" + "\n".join(lines) + "\n"
        return unit(f"u@{number}.service", text, Desired.LAUNCHED)

    # Attacks after which everything is as before

    def lose(self, loss: Callable[[Simulated], None]) -> float:
        """Lose a machine; returns how long it took until the last of its units ran elsewhere."""
        world, one = self.world, self.world.random.choice(self.machines)
        away = [
            name
            for name, places in world.running.items()
            if places == {one.number}
            if world.units[name].requirements.cut_off is not CutOff.STAY
        ]
        loss(one)
        began = world.now
        while any(not world.running[name] - {one.number} for name in away):
            world.run(0.05)
            if world.now > began + 3 * TTL_S:
                raise TimeoutError(f"seed {world.seed}: {away} are away")
        took = world.now - began
        one.connect(True, True)
        if not one.powered:
            one.power_on()
        world.run(QUIET_S)
        return took

    def silence_registry(self) -> None:
        """Stop etcd for a minute, and with it the engine."""
        self.engine.stop()
        self.world.silence(60.0)
        self.engine = Engine(self.world)
        self.world.run(QUIET_S)

    def kill_agents(self) -> None:
        """Kill all daemons at once; the service manager starts them again."""
        for one in self.machines:
            one.stop_agent()
            self.world.after(1.0, one.start_agent)
        self.world.run(QUIET_S)

    def kill_leaders(self) -> None:
        """Kill one engine after another while units change."""
        for _ in range(20):
            self._new_engine()
            self._user()
            self.world.run(self.world.random.uniform(0.0, 2.0))
        self.world.run(2 * QUIET_S)

    def starts(self) -> dict[tuple[str, str], float]:
        """When units were started last, but those that stop when cut off; by name and machine."""
        return {
            (name, one.number): local.state.since
            for one in self.machines
            for name, local in one.local.items()
            if local.cut_off is not CutOff.STOP
        }

    # Faults

    def _partition(self) -> None:
        """Cut off some machines, both ways or one way, for a while."""
        random = self.world.random
        self.partitions += 1
        cut = random.sample(self.machines, random.randint(1, len(self.machines) // 2))
        hears, speaks = random.choice(((False, False), (False, True), (True, False)))
        for one in cut:
            one.connect(hears, speaks)
        length = random.choice((0.1, 1.0, TTL_S, 3 * TTL_S)) * random.random()

        def mend() -> None:
            for one in cut:
                one.connect(True, True)

        self.world.after(length, mend)

    def _crash(self) -> None:
        """Pull a plug, and put it in again."""
        one = self.world.random.choice(self.machines)
        if one.powered:
            one.power_off()
            self.world.after(self.world.random.uniform(1.0, 3 * TTL_S), one.power_on)

    def _restart_agent(self) -> None:
        """Kill a daemon, which the service manager starts again."""
        one = self.world.random.choice(self.machines)
        one.stop_agent()
        self.world.after(self.world.random.uniform(0.1, 2.0), one.start_agent)

    def _new_engine(self) -> None:
        """Kill the engine; another one takes over."""
        self.engine.stop()
        self.engine = Engine(self.world)

    def _user(self) -> None:
        """Restart, stop, start, destroy or submit a unit."""
        world, random = self.world, self.world.random
        name = f"u@{random.randrange(50)}.service"
        known = world.units.get(name)
        if known is None:
            world.submit(self._unit(int(name[2:].partition(".")[0])))
        elif random.random() < 0.2:
            world.destroy(name)
        elif random.random() < 0.3:
            world.submit(changed(known))
        elif random.random() < 0.5:
            world.submit(replace(known, restarted=world.now))
        else:
            launched = known.desired is Desired.LAUNCHED
            world.submit(replace(known, desired=Desired.LOADED if launched else Desired.LAUNCHED))


def changed(one: Unit) -> Unit:
    """A unit with another text: there are two."""
    old, new = ("/bin/x", "/bin/y") if "/bin/x" in one.text else ("/bin/y", "/bin/x")
    return replace(unit(one.name, one.text.replace(old, new), one.desired), restarted=one.restarted)


LOSSES: Mapping[str, Callable[[Simulated], None]] = {
    "its plug is pulled": Simulated.power_off,
    "it is cut off": partial(Simulated.connect, hears=False, speaks=False),
    "it hears nothing": partial(Simulated.connect, hears=False, speaks=True),
    "it is not heard": partial(Simulated.connect, hears=True, speaks=False),
}


def _member(number: int) -> Machine:
    return Machine(
        f"{number:032x}",
        f"10.0.0.{number}",
        {"zone": str(number % ZONES)},
        Need(cpu=64.0),
    )
