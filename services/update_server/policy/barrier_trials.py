"""Let one machine test an update barrier before the others get it.

If no stage has tested a barrier, it goes to one machine of each variant first. A `BarrierTrial`
records that machine, the *tester*, as its `pilot`.
"""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import BarrierTrial, MachineRecord, Reason, Rollout
from services.update_server.policy import architecture
from services.update_server.policy.waits import Wait


def wait(rollout: Rollout, machine: MachineRecord, barrier: str) -> Wait | None:
    """Return a wait if another machine of the variant is testing an update barrier.

    Nobody waits while the rollout is in its first stage, after an operator has ended all waits, or
    once a tester has passed. The tester itself does not wait, and neither does the machine that is
    about to become the tester.
    """
    trials = _trials(rollout, machine, barrier)
    if rollout.cleared is None:  # It is in its first stage, or an operator has ended all waits.
        return None
    if any(trial.passed or trial.pilot == machine.id for trial in trials):
        return None
    # This machine becomes the tester if there is none yet, or if the only one has gone missing.
    if len(trials) < 2 and all(trial.missing for trial in trials):
        return None
    variant = architecture.counted_as(machine.variant)
    return Wait(Reason.UNPROVEN, f"another {variant} machine tries the barrier {barrier} first")


def add_tester(rollout: Rollout, machine: MachineRecord, barrier: str) -> Rollout:
    """Return a rollout in which a machine that is granted a barrier has become its tester.

    Nothing changes if the variant has a tester already. A second tester is added only if the first
    has gone missing, and never a third.
    """
    trials = _trials(rollout, machine, barrier)
    if len(trials) >= 2 or any(not t.missing or t.pilot == machine.id for t in trials):
        return rollout
    trial = BarrierTrial(barrier, architecture.counted_as(machine.variant), machine.id)
    return replace(rollout, barriers=(*rollout.barriers, trial))


def _trials(rollout: Rollout, machine: MachineRecord, barrier: str) -> list[BarrierTrial]:
    key = barrier, architecture.counted_as(machine.variant)
    return [trial for trial in rollout.barriers if (trial.version, trial.variant) == key]
