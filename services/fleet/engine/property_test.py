"""Randomized tests that compare the indexed scheduler with a brute-force model."""

from __future__ import annotations

import random

import pytest

from services.fleet.engine import ClusterState, step
from services.fleet.engine.patterns import matches
from services.fleet.engine.testkit import Harness, machine, unit
from services.fleet.events import (
    AssignmentsObserved,
    MachineGone,
    MachineSet,
    Ready,
    StateSet,
    UnitGone,
    UnitSet,
)
from services.fleet.model import CutOff, JobState, Resources
from services.fleet.unit_state import UnitState

NAMES = [f"{template}@{index}" for template in "abc" for index in range(8)]


def random_machine(rng, index):
    capacity = rng.choice((Resources(), Resources(cpu=2, memory=4), Resources(cpu=4, memory=2)))
    return machine(f"m{index}", capacity, rng.random() < 0.1, zone=rng.choice("xy"))


def random_unit(rng, name):
    requirements = {}
    if rng.random() < 0.3:
        requirements["metadata"] = {"zone": rng.choice(("x", "y", "x|y"))}
    if rng.random() < 0.4:
        ports = frozenset({rng.randrange(3)}) if rng.random() < 0.3 else frozenset()
        requirements["resources"] = Resources(
            cpu=rng.choice((0, 0.5, 1)), memory=rng.randrange(3), ports=ports
        )
    if rng.random() < 0.3:
        requirements["conflicts"] = (rng.choice(("a@*", "b@[0-3]*", "c@1.service", "*@7.service")),)
    requirements["pack"] = rng.random() < 0.2
    requirements["spread"] = rng.choice(("", "", "zone"))
    requirements["cut_off"] = rng.choice(list(CutOff))
    return unit(name, rng.choice((JobState.LAUNCHED,) * 5 + (JobState.INACTIVE,)), **requirements)


def random_event(rng, cluster):
    known = [job.unit for job in cluster.jobs.values() if job.holder and job.should_be_scheduled]
    kind = rng.randrange(10)
    if kind < 5:
        return UnitSet(random_unit(rng, rng.choice(NAMES)))
    if kind < 6:
        return UnitGone(f"{rng.choice(NAMES)}.service")
    if kind < 7:
        return MachineGone(f"m{rng.randrange(5)}")
    if kind < 9 or not known:
        return MachineSet(random_machine(rng, rng.randrange(5)))
    subject = rng.choice(known)
    machine_id = cluster.jobs[subject.name].holder.machine.id
    return StateSet(
        UnitState(subject.name, machine_id, subject.hash, "loaded", "active", "running")
    )


def fits(cluster, host, job):
    """Check feasibility directly from the requirements, without the engine's indexes."""
    requirements, here = job.unit.requirements, [cluster.jobs[name] for name in host.jobs]
    capacity, resources = host.machine.capacity, requirements.resources
    if not host.alive or host.machine.cordoned:
        return False
    if any(host.machine.metadata.get(k) not in v for k, v in requirements.metadata.items()):
        return False
    for kind in ("cpu", "memory"):
        taken = sum(getattr(subject.unit.requirements.resources, kind) for subject in here)
        limit = getattr(capacity, kind)
        if getattr(resources, kind) and limit and taken + getattr(resources, kind) > limit:
            return False
    if any(resources.ports & subject.unit.requirements.resources.ports for subject in here):
        return False
    return not any(conflict(job, subject) for subject in here)


def conflict(subject, other):
    pairs = ((subject, other), (other, subject))
    return any(matches(p, b.unit.name) for a, b in pairs for p in a.unit.requirements.conflicts)


@pytest.mark.parametrize("seed", range(60))
def test_no_feasible_unit_stays_pending(seed):
    rng = random.Random(seed)
    harness = Harness(*(random_machine(rng, index) for index in range(3)))
    cluster = harness.cluster
    for _ in range(80):
        harness.send(random_event(rng, cluster))
        for job in cluster.jobs.values():
            if job.should_be_scheduled and job.holder is None:
                free = [n for n, host in cluster.hosts.items() if fits(cluster, host, job)]
                assert not free, f"{job.unit.name} waits, and fits on {free}"


@pytest.mark.parametrize("seed", range(60))
def test_chosen_machine_is_feasible_and_has_the_fewest_siblings_and_the_best_load(seed):
    rng = random.Random(seed)
    harness = Harness(*(random_machine(rng, index) for index in range(4)))
    cluster = harness.cluster
    for index in range(60):
        subject = random_unit(rng, f"{rng.choice('abc')}@n{index}")
        job = ClusterState().add_job(subject)
        feasible = [host for host in cluster.hosts.values() if fits(cluster, host, job)]
        loads = {host.machine.id: host.load for host in feasible}
        template = subject.name.partition("@")[0]
        siblings = {
            host.machine.id: sum(name.startswith(f"{template}@") for name in host.jobs)
            for host in feasible
        }
        harness.send(UnitSet(subject))
        where = harness.holder(subject)
        if subject.desired is JobState.INACTIVE or not feasible:
            assert where == "-"
        elif subject.requirements.spread:
            assert where in loads
        elif subject.requirements.pack:
            assert loads[where] == max(loads.values())
        else:
            ranks = {key: (siblings[key], load) for key, load in loads.items()}
            assert ranks[where] == min(ranks.values())


@pytest.mark.parametrize("seed", range(30))
def test_a_new_engine_agrees(seed):
    """A new leader that reads the previous leader's state makes no further decisions."""
    rng = random.Random(seed)
    harness = Harness(*(random_machine(rng, index) for index in range(4)))
    for _ in range(60):
        harness.send(random_event(rng, harness.cluster))
    old, new = harness.cluster, ClusterState()
    events = [UnitSet(job.unit) for job in old.jobs.values() if not job.gone]
    for name, job in old.jobs.items():
        holder = job.holder.machine.id if job.holder else ""
        events.append(AssignmentsObserved(name, holder, dict(job.assignments)))
    events += [MachineSet(host.machine) for host in old.hosts.values() if host.alive]
    assert [subject for event in (*events, Ready()) for subject in step(new, event)] == []
