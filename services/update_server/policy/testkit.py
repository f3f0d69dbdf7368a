"""A group in memory, for tests of the policy.

`World` takes the place of the database and the ticker. It calls the real policy with machines'
requests, operators' commands and the passing of time. For example, `World().check("web-1")` returns
"2.0.0" if that version is offered, or a reason such as "paused".
"""

from __future__ import annotations

import copy
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any

from services.update_server.model import (
    BUSY,
    UNDER_WAY,
    Alarm,
    Application,
    AwaitedMachine,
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
    Reason,
    Report,
    Rollout,
    State,
    same_version,
)
from services.update_server.model.files import ServedFiles
from services.update_server.policy import (
    alarm,
    architecture,
    following,
    lifecycle,
    machine_counts,
    progress,
    replacement,
    rollouts,
    shares,
    stages,
    stalls,
    widening,
)
from services.update_server.policy.catalog import Catalog
from services.update_server.policy.change import Change
from services.update_server.policy.decision import Decision, poll_interval
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.machine_counts import (
    DAY,
    HOUR,
    GroupCount,
    MachineCount,
    Snapshot,
    StateCount,
    overdue_before,
)
from services.update_server.policy.rollouts import needs

MONDAY_NOON = 1_798_459_200.0
"""2026-12-28 12:00 UTC."""
OLD = "1.0.0"
NEW = "2.0.0"
NEWEST = "3.0.0"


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

    def sign(self, version: str, **offer_fields: Any) -> None:
        """Add a release to the channel. The keywords are the fields of its `Offer`."""
        old = self.state.catalog
        package = Package("os", version, offers={"alpha": Offer(**offer_fields)})
        packages = {**old.packages, version: package}
        self.state.catalog = Catalog(old.application, packages, old.channels)

    def serve(self, files: Collection[tuple[str, str]], *, moved: bool = False) -> None:
        """Let the server have only these pairs of a version and a variant."""
        served = frozenset(("alpha", *pair) for pair in files)
        self.state.files = ServedFiles(served, "the repository has moved" if moved else "", moved)

    def start(self, version: str, plan: Plan | None = None) -> None:
        """Start a rollout, as an operator does."""
        state = self.state
        previous = self.state.rollout
        plan = plan or state.group.next_plan
        self._replace(rollouts.new(state.group, version, plan, "author", self.now))
        had = {*state.earlier, *(machine.version for machine in self.machines.values())}
        state.group = replacement.choose(state.catalog, state.group, previous, self.rollout, had)
        # The version may have had a rollout before. The new one starts without those records.
        state.participants = {
            (goal, name): record
            for (goal, name), record in state.participants.items()
            if goal != version
        }

    def follow(self) -> None:
        """Start a rollout if the channel has moved, as the server does."""
        state = self.state
        if (version := following.version_to_follow(state.catalog, state.group)) is None:
            return
        if replacement.outlasts(state.group, self.rollout, version):
            state.group = replacement.adopt(state.catalog, state.group, self.rollout)
        else:
            earlier = state.earlier.get(version)
            self._replace(following.follow(state.group, self.rollout, version, self.now, earlier))

    def _replace(self, rollout: Rollout) -> None:
        """Make `rollout` the group's current one, and keep the previous one as an earlier one."""
        state = self.state
        rollout = rollouts.with_cohort(state.catalog, state.group, rollout)
        if previous := state.rollout:
            state.group = replacement.retire(
                state.group, previous, rollout, state.earlier, self.now
            )
            state.earlier[previous.version] = rollouts.supersede(previous, self.now)
        state.earlier.pop(rollout.version, None)
        state.rollout = replace(rollout, id=(state.group.rollout_id or 0) + 1)
        state.group = replacement.adopt(state.catalog, state.group, state.rollout)

    def steer(self, action: str, *, retry: bool = True) -> None:
        """Apply an operator's action, which is the name of a function in `rollouts`."""
        old = self.rollout
        options = {"retry": retry} if action == "reset" else {}
        self.rollout = getattr(rollouts, action)(old, self.now, **options)
        self.state.group = replacement.steered(self.state.group, old, self.rollout)

    def reset(self, *, retry: bool = False) -> None:
        self.steer("reset", retry=retry)

    def order(self, machine: str, version: str | None) -> None:
        self.machines[machine].ordered_version = version
        self.machines[machine].ordered_at = self.now

    def delete(self, machine: str) -> None:
        """Delete a machine, as an operator does. Its records stay, but no stage waits for it."""
        del self.machines[machine]
        for key, record in self.state.participants.items():
            if record.machine_id == machine:
                self.state.participants[key] = replace(record, member=False)

    def age(self, *, gone: bool, after: float = 0) -> None:
        """Do what the server's sweeps do to the machines that have not been seen for a while.

        `after` is that time in seconds, and 0 means the group's silence timeout. A machine that was
        updating falls silent, unless it has put off its reboot. With `gone`, that machine falls
        silent too, and all unseen machines are then marked as gone.
        """
        for name, machine in self.machines.items():
            if machine.last_seen >= self.now - (after or self.state.group.policy.silence_timeout):
                continue
            if machine.state in (BUSY if gone else lifecycle.MAY_FALL_SILENT):
                self.machines[name] = lifecycle.fall_silent(self.state, machine, self.now).machine
                self.state.usage.busy[machine.zone] -= 1
            if gone:
                self.machines[name] = replace(self.machines[name], state=State.GONE, reason="")

    def backup(self) -> World:
        self.events.clear()
        return copy.deepcopy(self)

    def restore(self, backup: World) -> None:
        """Return to a backup, but keep the time, the releases, and the later halts and pause."""
        later = self.state
        group, rollout = replacement.restored(
            backup.state.group, backup.rollout, later.group, self.now
        )
        self.state = replace(backup.state, catalog=later.catalog, group=group, rollout=rollout)
        self.machines = backup.machines

    def set(self, **policy: Any) -> None:
        """Change settings of the group's policy."""
        group = self.state.group
        self.state.group = replace(group, policy=replace(group.policy, **policy))

    def send(self, machine: str, version: str = OLD, **facts: Any) -> Change:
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
        package = decision.package
        wait = decision.wait
        assert package or (wait and wait.text), "every refusal has a sentence"
        return " ".join([*([package.version] if package else []), *([wait.reason] if wait else [])])

    def report(self, machine: str, kind: EventKind, version: str = OLD, **fields: Any) -> None:
        self.send(machine, version, events=(Event(kind, **fields),))

    def roll_back(self, machine: str) -> None:
        """Let a machine report a rollback, for which 44 is the error code."""
        self.report(machine, EventKind.ROLLED_BACK, error_code=44)

    def update(self, machines: list[str]) -> list[str]:
        """Let machines check, and boot `NEW` if they are offered it. Return those that did."""
        running = {name: getattr(self.machines.get(name), "version", OLD) for name in machines}
        granted = [name for name in machines if self.check(name, running[name]) == NEW]
        for name in granted:
            self.report(name, EventKind.REBOOTED, NEW)
        return granted

    def interval(self, machine: str) -> int:
        return poll_interval(self.state.group, self.machines[machine], self.last, self.now)

    def wait(self, seconds: int, step: int = 10) -> None:
        """Let time pass as `checks.ticker` does."""
        state = self.state
        for _ in range(seconds // step):
            since, self.now = self.now, self.now + step
            earlier = [state.earlier[v] for v in state.group.earlier if v != self.rollout.version]
            for rollout in (*earlier, self.rollout):
                group_count = self._group_count(rollout)
                if rollout.ended_at is None or machine_counts.is_wanted(rollout, group_count):
                    found = self.snapshot(rollout)
                    state.put(widening.tick(state, rollout, group_count, found, self.now, since))
            waits = Snapshot(self.rollout, reboot_waits=self._reboot_waits(self.rollout))
            self.rollout = stalls.watch(state, self.rollout, group_count, waits, self.now)

    def progress(self, awaited: Sequence[AwaitedMachine] = ()) -> Progress:
        group_count = self._group_count(self.rollout)
        return progress.describe(self.state, self.rollout, group_count, awaited, self.now)

    def suspects(self) -> list[Alarm]:
        versions = Counter(machine.version for machine in self.machines.values())
        return list(alarm.suspects(self.state, versions, self.now))

    def _group_count(self, rollout: Rollout) -> GroupCount:
        counts = (StateCount(m.state, m.version, m.reason, 1) for m in self.machines.values())
        return machine_counts.of_group(rollout, counts)

    def snapshot(self, rollout: Rollout) -> Snapshot:
        """Count as `store.evidence` does in SQL. A test compares the two."""
        records = {
            name: record
            for (goal, name), record in self.state.participants.items()
            if goal == rollout.version
        }
        waits = self._reboot_waits(rollout)
        if not machine_counts.needs_complete_count(rollout, self._group_count(rollout)):
            names = [name for name, record in records.items() if record.failure]
            return Snapshot(
                rollout, self._count(rollout, names), is_complete=False, reboot_waits=waits
            )
        unmatched = tuple(
            canary
            for canary in rollout.plan.canaries
            if not any(shares.is_selected(machine, canary) for machine in self.machines.values())
        )
        return Snapshot(
            rollout,
            self._count(rollout, {*self.machines, *records}),
            unmatched,
            is_complete=True,
            reboot_waits=waits,
        )

    def _reboot_waits(self, rollout: Rollout) -> frozenset[str]:
        """Return why machines put off their reboot, with "" for one that has just taken a step."""
        waits = set()
        for machine in self.machines.values():
            if machine.state not in UNDER_WAY or not needs(rollout, machine.version):
                continue
            if machine.reason == Reason.MACHINE and machine.last_seen >= self.now - DAY:
                waits.add(machine.reason_text)
            elif machine.state in BUSY and machine.changed_at >= self.now - HOUR:
                waits.add("")
        return frozenset(waits)

    def _count(self, rollout: Rollout, names: Collection[str]) -> list[MachineCount]:
        found = Counter(self._facts(rollout, name) for name in sorted(names))
        return [count._replace(machines=machines) for count, machines in found.items()]

    def _facts(self, rollout: Rollout, name: str) -> MachineCount:
        """Return the facts about one machine that decide its part in a stage.

        The machine may have been deleted, or may have no record in the rollout. A blank one then
        takes the place of what is missing, as the outer join does in SQL.
        """
        stored = self.state.participants.get((rollout.version, name))
        record = stored or Participant("os", "g", rollout.version, name, self.now)
        is_known = name in self.machines
        machine = self.machines.get(name) or MachineRecord(
            "os", name, "", "", 0, self.now, state=State.GONE, variant=record.variant
        )
        soaked_for = record.ran_for
        # A downgrade counts only the machines that came to its version after it began. A machine
        # that registered with the version has no `updated_at`, and never counts.
        earliest = rollout.created_at if rollout.plan.downgrade else 0
        if (
            same_version(machine.version, rollout.version)
            and (machine.updated_at or -1) >= earliest
        ):
            soaked_for = machine.last_seen - (machine.updated_at or 0)
        percent = stages.of_machine(rollout, machine).percent
        is_canary = is_known and shares.is_canary(rollout, machine)
        is_ranked = is_known and shares.includes(percent, name, rollout.cohort or rollout.version)
        # An operator's reset of the rollout forgives all failures that were recorded before it.
        is_of_this_round = record.resets == rollout.resets
        age = self.now - record.changed_at
        completed_soaks = [
            soak
            for soak in machine_counts.soaks(rollout)
            if soaked_for is not None and soak <= soaked_for
        ]
        # An update barrier's `pilot` is the one machine that tests it for the others.
        tests_barrier = is_known and any(
            barrier.pilot == name and not barrier.passed for barrier in rollout.barriers
        )
        return MachineCount(
            architecture.counted_as(machine.variant),
            machine.state,
            machine.version,
            machine.reason,
            in_group=is_known,
            in_share=is_ranked or is_canary,
            is_canary=is_canary,
            has_record=stored is not None,
            succeeded=record.succeeded,
            failure=record.failure,
            strike=record.strike if is_of_this_round else "",
            forgiven=not is_of_this_round or not (is_known or record.member),
            granted=(machine.granted_by, machine.granted_for) == ("g", rollout.version),
            installed=machine.installed_in is not None,
            soaked_for=max(completed_soaks, default=-1.0),
            overdue=machine.last_seen < overdue_before(self.state.group.policy, self.now),
            age=max((step for step in machine_counts.AGES if step <= age), default=0),
            barrier_tester=name if tests_barrier else "",
            machines=1,
        )
