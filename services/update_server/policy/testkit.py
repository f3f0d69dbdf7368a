"""A group in memory, for tests of the policy."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from services.update_server.model import (
    Application,
    Channel,
    Event,
    EventKind,
    Group,
    MachineRecord,
    Offer,
    Package,
    Plan,
    Policy,
    Progress,
    Report,
    Rollout,
)
from services.update_server.policy import halts, lifecycle, progress, rollouts, shares
from services.update_server.policy.catalog import Catalog
from services.update_server.policy.decision import Decision, GroupState, poll_interval

MONDAY_NOON = 1_798_459_200.0
"""2026-12-28 12:00 UTC."""
OLD, NEW, NEWEST = "1.0.0", "2.0.0", "3.0.0"


class World:
    """The group `g`, whose channel has `OLD` and `NEW`, with a rollout of `NEW`."""

    def __init__(self, plan: Plan | None = None, **policy: Any) -> None:
        self.now = MONDAY_NOON
        self.machines: dict[str, MachineRecord] = {}
        self.events: list[Event] = []
        self.last = Decision()
        catalog = Catalog(
            Application("os", signed=True), {}, {"alpha": Channel("os", "alpha", source="alpha")}
        )
        self.state = GroupState(catalog, Group("os", "g", "alpha", policy=Policy(**policy)))
        self.sign(OLD)
        self.sign(NEW)
        self.start(NEW, plan)

    @property
    def rollout(self) -> Rollout:
        assert self.state.rollout
        return self.state.rollout

    @rollout.setter
    def rollout(self, rollout: Rollout) -> None:
        self.state.rollout = rollout

    def sign(self, version: str, **terms: Any) -> None:
        old = self.state.catalog
        package = Package("os", version, offers={"alpha": Offer(**terms)})
        packages = {**old.packages, version: package}
        self.state.catalog = Catalog(old.application, packages, old.channels)

    def start(self, version: str, plan: Plan | None = None) -> None:
        self.rollout = rollouts.new(self.state.group, version, plan or Plan(), "author", self.now)
        self.state.participants.clear()

    def reset(self, *, retry: bool = False) -> None:
        self.rollout = rollouts.reset(self.rollout, self.now, retry=retry)
        self.state.group = halts.lift(self.state.group, self.rollout.version)

    def set(self, **policy: Any) -> None:
        group = self.state.group
        self.state.group = replace(group, policy=replace(group.policy, **policy))

    def send(self, machine: str, version: str = OLD, **facts: Any) -> lifecycle.Change:
        report = Report("os", "g", machine, version, **facts)
        change = lifecycle.handle(self.state, self.machines.get(machine), report, self.now)
        self.machines[machine] = change.machine
        self.events += change.events
        return change

    def check(self, machine: str, version: str = OLD, **facts: Any) -> str:
        """Return the version that is offered, the reason's code, or both."""
        decision = self.send(machine, version, check=True, **facts).decision
        assert decision
        self.last = decision
        package, wait = decision.package, decision.wait
        assert package or (wait and wait.text), "every refusal has a sentence"
        return " ".join([*([package.version] if package else []), *([wait.reason] if wait else [])])

    def report(self, machine: str, kind: EventKind, version: str = OLD, **fields: Any) -> None:
        self.send(machine, version, events=(Event(kind, **fields),))

    def roll_back(self, machine: str) -> None:
        self.report(machine, EventKind.ROLLED_BACK, error_code=44)

    def update(self, machines: list[str]) -> list[str]:
        """Let machines check, and install what they get. Return those that did."""
        running = {each: getattr(self.machines.get(each), "version", OLD) for each in machines}
        granted = [each for each in machines if self.check(each, running[each]) == NEW]
        for each in granted:
            self.report(each, EventKind.REBOOTED, NEW)
        return granted

    def interval(self, machine: str) -> int:
        return poll_interval(self.state.group, self.machines[machine], self.last, self.now)

    def wait(self, seconds: int, step: int = 10) -> None:
        for _ in range(seconds // step):
            self.now += step
            census = self._census(self.rollout.percent)
            self.rollout = rollouts.tick(self.rollout, self.state.group, census, self.now)

    def progress(self) -> Progress:
        return progress.describe(self.state, self.rollout, self._census(100), self.now)

    def _census(self, percent: float) -> rollouts.Census:
        counts = [
            progress.Count(each.state, each.version, each.reason, 1)
            for each in self.machines.values()
            if shares.reaches(replace(self.rollout, percent=percent), each)
        ]
        return progress.census(self.rollout, counts, populated=bool(self.machines))
