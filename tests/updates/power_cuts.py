"""Cut the power during updates, and check that an intact release boots and the update completes.

Successive cuts cycle through the stages of an update, each at a random time within its stage. If
cuts were spread evenly over the whole update, few would hit the second in which UKIs are written
and renamed.
"""

import itertools
import random
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from services.lib.release.version import Version
from tests.harness.scenario import expect, wait_until
from tests.harness.scenario.machines import (
    UPDATE_TIMEOUT_S,
    Log,
    UpdateSetup,
    expect_version,
    reboot,
    wait_booted,
)
from tests.updates.progress import RunningUpdate, Stage
from tests.updates.update import update_and_reboot
from tools.vm import VirtualMachine

Durations = Mapping[Stage, float]
"""The duration of each stage in seconds."""

_POLL_S = 0.01


@dataclass(frozen=True, slots=True)
class PowerCut:
    """A power cut after a fraction of the usual duration of a stage. Cuts are numbered from 1."""

    number: int
    stage: Stage
    fraction: float


def plan_cuts(seed: int, count: int) -> list[PowerCut]:
    """Plan `count` power cuts. With the same seed, a longer plan begins with the shorter one."""
    rng = random.Random(seed)
    return [PowerCut(index + 1, Stage(index % len(Stage)), rng.random()) for index in range(count)]


def run(setup: UpdateSetup, route: Sequence[Version], cuts: Iterable[PowerCut], log: Log) -> None:
    """Time an update on this host, and then update along `route` with the given power cuts."""
    updates = run_with_cuts(setup, route, cuts, time_stages(setup, route[1], log), log)
    log(f"an intact release booted after every power cut; updates completed: {updates}")


def time_stages(setup: UpdateSetup, target: Version, log: Log) -> Durations:
    """Run an update without interruption, and return the duration of each stage on this host."""
    log("timing the stages of an uninterrupted update")
    with setup.machine(fresh=True) as machine:
        wait_booted(machine)
        update = RunningUpdate(machine, target)
        update.wait_for_stage(Stage.REBOOT)
        expect_version(reboot(machine), target)
        start_times = update.start_times
        spans = itertools.pairwise([*start_times.values(), machine.now()])
    durations = {stage: end - start for stage, (start, end) in zip(start_times, spans, strict=True)}
    for stage, seconds in durations.items():
        log(f"{stage.description}: {seconds:.1f} s")
    return durations


def run_with_cuts(
    setup: UpdateSetup,
    route: Sequence[Version],
    planned: Iterable[PowerCut],
    durations: Durations,
    log: Log,
) -> int:
    """Update a machine through the versions in `route` with power cuts; return the update count.

    `route` begins with the version of the image. If cuts remain at the end of the route, a fresh
    machine starts it again. Only completed updates are counted.

    Raises:
        ScenarioError: the machine was unhealthy after a cut, or an update failed.
        VmError: the machine did not boot.
    """
    remaining = deque(planned)
    completed = 0
    while remaining:
        completed += _update_one_machine(setup, route, remaining, durations, log)
    return completed


def _update_one_machine(
    setup: UpdateSetup,
    route: Sequence[Version],
    remaining: deque[PowerCut],
    durations: Durations,
    log: Log,
) -> int:
    """Update one machine until the route ends or `remaining` is empty; return the update count."""
    completed = 0
    interrupted = None
    while True:
        with setup.machine(fresh=interrupted is None) as machine:
            booted = wait_booted(machine)
            if booted_new_release(booted, route[completed], route[completed + 1], interrupted):
                log(f"{booted} is running and passed its health checks: the update is complete")
                completed += 1
                if completed + 1 == len(route) or not remaining:
                    return completed
            else:
                log(f"{booted} is running and healthy")
            target = route[completed + 1]
            if not remaining:
                update_and_reboot(machine, target, target, log)
                return completed + 1
            interrupted = _interrupt(machine, target, remaining.popleft(), durations, log)


def booted_new_release(
    booted: Version, old: Version, new: Version, interrupted: Stage | None
) -> bool:
    """Return whether the machine booted the new release after a cut in the stage `interrupted`.

    Raises:
        ScenarioError: a third release booted, or the old one booted after the update had succeeded.
    """
    expect(booted in (old, new), f"{booted} is running, expected {old} or {new}")
    if interrupted is Stage.REBOOT:
        expect_version(booted, new)
    return booted == new


def _interrupt(
    machine: VirtualMachine, target: Version, cut: PowerCut, durations: Durations, log: Log
) -> Stage:
    """Start an update and cut the power, at the latest when the stage ends; return the stage."""
    update = RunningUpdate(machine, target)
    stage = update.wait_for_stage(cut.stage)
    begun = machine.now()
    if stage is Stage.REBOOT:
        machine.ssh("sudo systemctl reboot", check=False)
    cut_time = begun + cut.fraction * durations.get(stage, 0.0)

    def is_due() -> bool:
        return machine.now() >= cut_time or max(update.start_times, default=stage) > stage

    wait_until(is_due, "the power cut is due", UPDATE_TIMEOUT_S, interval=_POLL_S)
    elapsed = machine.now() - begun
    machine.kill()
    log(f"cut {cut.number}, updating to {target}: after {elapsed:.1f} s of {stage.description}")
    return stage
