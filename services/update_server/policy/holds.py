"""Put a variant on hold while too many of its updates have failed.

While a variant is on hold, no further machine of it gets the release. The hold ends by itself when
the failed machines work again.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

from services.update_server.model import (
    MachineRecord,
    Participant,
    Reason,
    Rollout,
    State,
    VariantTally,
)
from services.update_server.policy import stages, thresholds
from services.update_server.policy.machine_counts import HOUR, MachineCount, awaits_update, total
from services.update_server.policy.waits import Wait


def judge(rollout: Rollout, variant: str, machines: Sequence[MachineCount]) -> tuple[str, bool]:
    """Return why a variant is on hold, or "", and whether silent machines are a cause.

    Only failures that can still go away start a hold: machines that fell silent during their update
    and are still silent, and machines that had an error and still need the version. If there is
    such a failure, the rollbacks are added, and the sum is compared with the plan's threshold.
    """
    # A failure is `forgiven` once an operator has reset the rollout, or deleted the machine.
    failed = [count for count in machines if not count.succeeded and not count.forgiven]
    silent = total(count for count in failed if count.strike == State.SILENT and count.is_silent)
    # If the plan sets no threshold, a default applies, and an error counts only for an hour. So a
    # few full disks do not keep everyone waiting. Otherwise, errors count until machines recover.
    errors_count_for = HOUR if thresholds.has_default_rules(rollout.plan) else math.inf
    errors = _pending_errors(rollout, failed, errors_count_for)
    if not silent and not errors:
        return "", False
    tally = rollout.variants.get(variant, VariantTally())
    noun = f"{variant} update" if len(rollout.variants) > 1 else "update"
    verb = "failed" if errors or tally.rolled_back else "ended in silence"
    if errors and errors_count_for == HOUR:
        verb = "failed within an hour"
    failures = silent + errors + tally.rolled_back
    text = thresholds.over_threshold(rollout.plan, failures, tally.granted, noun, verb)
    return text, bool(text and silent)


def _pending_errors(rollout: Rollout, failed: Sequence[MachineCount], max_age: float) -> int:
    """Count the machines that have had an error lately, and still need the version."""
    recent = [count for count in failed if count.strike == State.FAILED and count.age < max_age]
    return total(count for count in recent if awaits_update(rollout, count))


def wait(rollout: Rollout, machine: MachineRecord, record: Participant | None) -> Wait | None:
    """Return a wait if a machine's variant is on hold, because too many of its updates have failed.

    A hold keeps out the machines that have not been granted the version. Updates that are under way
    wait only if the hold `holds_reboots`. A machine that has failed never waits for the hold,
    because its success on another attempt is what ends the hold.
    """
    stage_state = stages.of_machine(rollout, machine)
    has_failed = record and record.failure
    may_finish_update = record and not stage_state.holds_reboots
    if not stage_state.hold or has_failed or may_finish_update:
        return None
    return Wait(Reason.UNPROVEN, f"the rollout of {rollout.version} is on hold: {stage_state.hold}")


def reasons(rollout: Rollout) -> list[str]:
    """Return why some variants are on hold."""
    return [stage_state.hold for stage_state in rollout.by_variant.values() if stage_state.hold]
