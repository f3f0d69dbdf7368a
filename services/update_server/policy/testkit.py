"""A group in memory, for tests of the policy."""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Any

from services.update_server.model import (
    BUSY,
    Application,
    Channel,
    Event,
    EventKind,
    Group,
    MachineRecord,
    Offer,
    Package,
    Participant,
    Plan,
    Policy,
    Progress,
    Report,
    Rollout,
    State,
)
from services.update_server.model.files import ServedFiles
from services.update_server.policy import (
    census,
    lifecycle,
    pilots,
    progress,
    rollouts,
    shares,
    succession,
    widening,
)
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

    def serve(self, files: Collection[tuple[str, str]], *, moved: bool = False) -> None:
        """Let the server have only these pairs of a version and a variant."""
        served = frozenset(("alpha", *pair) for pair in files)
        self.state.files = ServedFiles(served, "the repository has moved" if moved else "", moved)

    def start(self, version: str, plan: Plan | None = None) -> None:
        state, previous = self.state, self.state.rollout
        plan = plan or state.group.next_plan
        self._replace(rollouts.new(state.group, version, plan, "author", self.now))
        state.group = succession.choose(state.catalog, state.group, previous, self.rollout)
        state.participants = {k: v for k, v in state.participants.items() if k[0] != version}

    def follow(self) -> None:
        state = self.state
        if (version := rollouts.version_to_follow(state.catalog, state.group)) is None:
            return
        if succession.outlasts(state.group, self.rollout, version):
            state.group = succession.adopt(state.catalog, state.group, self.rollout)
        else:
            earlier = state.earlier.get(version)
            self._replace(rollouts.follow(state.group, self.rollout, version, self.now, earlier))

    def _replace(self, rollout: Rollout) -> None:
        state = self.state
        if state.rollout:
            state.group = succession.retire(state.group, state.rollout, self.now)
            state.earlier[state.rollout.version] = rollouts.supersede(state.rollout, self.now)
        rollout = rollouts.with_cohort(state.catalog, state.group, rollout)
        state.rollout = replace(rollout, id=(state.group.rollout_id or 0) + 1)
        state.group = succession.adopt(state.catalog, state.group, state.rollout)

    def steer(self, action: str, *, retry: bool = True) -> None:
        old, options = self.rollout, {"retry": retry} if action == "reset" else {}
        self.rollout = getattr(rollouts, action)(old, self.now, **options)
        self.state.group = succession.steered(self.state.group, old, self.rollout)

    def reset(self, *, retry: bool = False) -> None:
        self.steer("reset", retry=retry)

    def order(self, machine: str, version: str | None) -> None:
        self.machines[machine].ordered_version = version
        self.machines[machine].ordered_at = self.now

    def delete(self, machine: str) -> None:
        del self.machines[machine]
        self.state.group, self.rollout = pilots.dismiss(self.state.group, self.rollout, machine)
        for key, record in self.state.participants.items():
            if record.machine_id == machine and (record.succeeded or not record.failure):
                self.state.participants[key] = replace(record, member=False)

    def age(self, *, gone: bool) -> None:
        """Notice the machines that were silent for too long, and perhaps mark them as gone."""
        for name, machine in self.machines.items():
            if machine.last_seen >= self.now - self.state.group.policy.silence_timeout:
                continue
            if machine.state in BUSY:
                self.machines[name] = lifecycle.fall_silent(self.state, machine, self.now).machine
            if gone:
                self.machines[name] = replace(self.machines[name], state=State.GONE, reason="")

    def backup(self) -> World:
        self.events.clear()
        return copy.deepcopy(self)

    def restore(self, backup: World) -> None:
        later = self.state
        group, rollout = succession.restored(
            backup.state.group, backup.rollout, later.group, self.now
        )
        self.state = replace(backup.state, catalog=later.catalog, group=group, rollout=rollout)
        self.machines = backup.machines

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
            counted = self._group_census() if self.rollout.percent >= 100 else self.stage_census()
            self.rollout = widening.tick(self.state, self.rollout, counted, self.now)

    def progress(self) -> Progress:
        return progress.describe(self.state, self.rollout, self._group_census(), self.now)

    def stage_census(self) -> census.Census:
        """Count as `store.census` does in SQL. A test compares the two."""
        present = [machine for machine in self.machines.values() if machine.state is not State.GONE]
        unmatched = tuple(
            canary
            for canary in self.rollout.plan.canaries
            if not any(shares.is_selected(machine, canary) for machine in present)
        )
        return census.of_stage(self.state, self.rollout, self._cohorts(), unmatched)

    def _group_census(self) -> census.Census:
        counts, failures = [], []
        for cohort in self._cohorts():
            counts.append(census.Count(cohort.state, cohort.version, cohort.reason, 1))
            if cohort.member and cohort.failure and not cohort.succeeded:
                failures.append(counts[-1])
        return census.of_group(self.rollout, counts, failures)

    def _cohorts(self) -> Iterator[census.Cohort]:
        rollout = self.rollout
        times = census.contact_times(rollout, self.state.group.policy, self.now)
        records = {k[1]: v for k, v in self.state.participants.items() if k[0] == rollout.version}
        no_record = Participant("os", "g", rollout.version, "", rollout.created_at)
        for name in {*self.machines, *records}:
            record = records.get(name, no_record)
            machine = self.machines.get(name) or MachineRecord(
                "os", name, "", "", 0, 0, state=State.GONE, variant=record.variant
            )
            soaked = record.changed_at + times.soak
            yield census.Cohort(
                machine.variant,
                machine.state,
                machine.version,
                machine.reason,
                in_group=machine.group_id == "g",
                in_share=machine.group_id == "g" and shares.reaches(rollout, machine),
                member=record.member,
                succeeded=record.succeeded,
                failure=record.failure,
                granted_here=(machine.granted_by, machine.target) == ("g", rollout.version),
                confirmed=times.since is not None and machine.last_seen >= max(times.since, soaked),
                overdue=machine.last_seen < times.overdue_before,
                is_new=record.changed_at >= rollout.stage_started_at,
                machines=1,
            )
