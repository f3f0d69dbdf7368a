"""A simulated cluster for the rollout: the real state machine and store, with model machines.

The machine takes a target whose serial is new, applies it for some ticks, and reports the result in
its status.

The words in a config decide the result: `bad` fails on every machine, and `bad@NAME` only on the
machine NAME. `cut` takes the machine off the network for `CUT_TICKS`, and then fails.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar

from services.cluster.group_config import keys, report, store
from services.cluster.group_config.model import Layer, State, Status, Target, digest_of
from services.cluster.group_config.rollout import Rollout
from services.cluster.group_config.snapshot import Snapshot
from services.fleet.model import FleetMachine
from services.fleet.registry import Change, changes
from services.fleet.registry.memory import MemoryStore
from services.lib.runtime import tasks

T = TypeVar("T")

APPLY_TICKS = 2
CUT_TICKS = 45


@dataclass
class ModelMachine:
    """A machine. `status` is what it has on its disk."""

    id: str
    status: Status
    up: bool = True
    postpones: bool = False
    """Whether it answers each target with `POSTPONED`, as a machine does that is rebooting."""
    hangs: bool = False
    """Whether it keeps its lease, but does nothing else."""
    lease: int = 0
    """The lease of its keys in the registry, or 0 while it is disconnected."""
    is_new: bool = True
    """Whether it was just added or reset. If it already has a target, it does not apply that."""
    target: Target | None = None
    """The target that it is applying now."""
    remaining: int = 0
    """The number of ticks until it has finished with `target`."""
    cut_off: bool = False
    """Whether a config with the word `cut` has taken it off the network."""
    tried: list[Layer] = field(default_factory=list)
    """The new layers that it has begun to apply, once for each attempt."""


class World:
    """The registry, its leader and the machines. A tick is one second."""

    def __init__(self, *names: str, **metadata: str) -> None:
        self.store = MemoryStore()
        self.now = 0.0
        self.machines: dict[str, ModelMachine] = {}
        self.texts: dict[str, list[str]] = {}
        self.on_take: Callable[[ModelMachine, Target], None] = lambda *_: None
        self.elect()
        for name in names:
            self.add(name, **metadata)
        self.run(5)

    def elect(self, leader: str = "") -> None:
        """Replace the leader with one that knows only the registry."""
        self.snapshot = Snapshot(self.store.keys.read(""))
        self.rollout = Rollout(self.snapshot, leader)
        self._seen = len(self.store.keys.history)

    def add(self, name: str, **metadata: str) -> ModelMachine:
        """Add a machine, or reset one."""
        if name in self.machines:
            self.stop(name)
        address = f"10.0.0.{len(self.machines) + 1}"
        self.machines[name] = ModelMachine(name, Status(metadata=metadata, address=address))
        return self.machines[name]

    def stop(self, name: str) -> None:
        """Cut a machine's power, and let its lease expire."""
        machine = self.machines[name]
        self._disconnect(machine)
        machine.up = False
        machine.cut_off = False
        if machine.target:
            machine.target = None
            machine.status = replace(machine.status, state=State.FAILED, detail="it rebooted")

    def start(self, name: str) -> None:
        self.machines[name].up = True

    def replace_registry(self, backup: dict[str, bytes]) -> None:
        """Empty the registry, and fill it with the result of `backup`."""
        for machine in self.machines.values():
            self._disconnect(machine)
        self.store.keys.apply(Change(deletes=tuple(self.backup())))
        self.store.keys.apply(Change(puts=tuple(backup.items())))
        self.elect()

    def backup(self) -> dict[str, bytes]:
        """Return the keys that have no lease."""
        items = self.store.keys.read("")
        return {
            i.key: i.value or b"" for i in items if not i.key.startswith((keys.LIVE, "machines/"))
        }

    def put(self, key: str, value: bytes) -> None:
        self.store.keys.apply(Change(puts=((key, value),)))

    def call(self, request: Coroutine[Any, Any, T]) -> T:
        """Run a function of `store`."""
        return tasks.run(request)

    def set(self, group: str, text: str) -> store.Edit:
        return self.call(store.set_configs(self.store, {group: text.encode()}, "root", self.now))[0]

    def run(self, ticks: int) -> None:
        for _ in range(ticks):
            self.tick()

    def run_until(self, condition: Callable[[], object]) -> None:
        for _ in range(500):
            if condition():
                return
            self.tick()
        raise AssertionError("the condition did not come true")

    def tick(self, *, lagging: bool = False) -> None:
        """Let the leader and then each machine act. A `lagging` leader has an old snapshot."""
        self.now += 1
        for _ in range(3):  # The leader may react to its own writes within the same tick.
            if not lagging:
                self._catch_up()
            writes = [self.store.keys.apply(change) for change in self.rollout.step(self.now)]
            if not writes:
                break
        for machine in self.machines.values():
            if machine.up:
                self._act(machine)

    def _catch_up(self) -> None:
        for item in self.store.keys.history[self._seen :]:
            self.snapshot.observe(item)
            if item.key.startswith(keys.TEXTS) and item.value:
                self.texts[digest_of(item.value)] = item.value.decode(errors="replace").split()
        self._seen = len(self.store.keys.history)

    def _act(self, machine: ModelMachine) -> None:
        item = self.store.keys.get(keys.TARGETS + machine.id)
        target = keys.decode_target(item.value or b"") if item else Target(0)
        if machine.is_new:
            machine.is_new = False
            machine.status = replace(machine.status, serial=target.serial)
        if not machine.lease and not machine.cut_off:
            self._connect(machine)
        if machine.hangs:
            return
        if machine.target:
            self._go_on(machine, machine.target)
        elif target.serial > machine.status.serial:
            self._take(machine, target)
        if not machine.cut_off:
            self.report(machine)

    def _take(self, machine: ModelMachine, target: Target) -> None:
        status = replace(machine.status, serial=target.serial, detail="")
        if machine.postpones:
            machine.status = replace(status, state=State.POSTPONED, detail="it is rebooting")
            return
        self.on_take(machine, target)
        machine.tried += [layer for layer in target.layers if layer not in status.layers]
        machine.status = replace(status, state=State.APPLYING)
        machine.target = target
        machine.remaining = APPLY_TICKS
        if "cut" in self._words(target):
            self.report(machine)
            self._disconnect(machine)
            machine.cut_off = True
            machine.remaining = CUT_TICKS

    def _go_on(self, machine: ModelMachine, target: Target) -> None:
        machine.remaining -= 1
        if machine.remaining > 0:
            return
        machine.target = None
        machine.cut_off = False
        if self._words(target) & {"bad", f"bad@{machine.id}", "cut"}:
            machine.status = replace(
                machine.status, state=State.FAILED, detail="web.service failed"
            )
        else:
            machine.status = replace(machine.status, state=State.APPLIED, layers=target.layers)

    def _words(self, target: Target) -> frozenset[str]:
        self._catch_up()
        return frozenset(word for layer in target.layers for word in self.texts[layer.digest])

    def report(self, machine: ModelMachine) -> None:
        key = keys.STATUSES + machine.id
        value = keys.encode_status(machine.status)
        if (item := self.store.keys.get(key)) is None or item.value != value:
            self.put(key, value)

    def _connect(self, machine: ModelMachine) -> None:
        machine.lease = self.store.keys.grant()
        self.report(machine)
        described = FleetMachine(machine.id, machine.status.address, machine.status.metadata)
        self.store.keys.apply(changes.join(described, machine.lease))
        self.store.keys.apply(Change((), ((keys.LIVE + machine.id, b""),), (), machine.lease))

    def _disconnect(self, machine: ModelMachine) -> None:
        self.store.keys.expire(machine.lease)
        machine.lease = 0

    # Observations

    def configs(self, name: str) -> list[str]:
        """Return the texts of a machine's layers."""
        return [" ".join(self.texts[layer.digest]) for layer in self.machines[name].status.layers]

    def tried(self, text: str) -> list[str]:
        """Return the machines that have tried a config, once for each attempt."""
        digest = digest_of(text.encode())
        return [m.id for m in self.machines.values() for layer in m.tried if layer.digest == digest]

    def outcomes(self, group: str) -> list[str]:
        self._catch_up()
        return [revision.outcome.value for revision in self.snapshot.history(group).revisions]

    def states(self, group: str) -> dict[str, str]:
        """Return the state that the API reports for each machine of a group."""
        self._catch_up()
        (found,) = report.status_json(self.snapshot, (), [group])
        return {machine["id"]: machine["state"] for machine in found["machines"]}

    def is_quiet(self, ticks: int = 60) -> bool:
        """Return whether nothing is written for some time."""
        before = len(self.store.keys.history)
        self.run(ticks)
        return len(self.store.keys.history) == before
