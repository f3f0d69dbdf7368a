"""Count a rollout's updates and their outcomes. Each machine counts once, however often it tries.

A machine's `Participant` record keeps its worst failure twice. `failure` covers the whole rollout,
and is what operators see. `strike` covers only the *round* since the last `rollout reset`, and is
what can hold or stop the rollout. The rollout's `brake_*` totals are those of that round.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from services.update_server.model import Event, Participant, Rollout, State, VariantTally
from services.update_server.policy.stages import MAX_VARIANTS

CARRIED_OVER = "carried-over"
"""The strike for an error of a machine that was already failing with another release.

A machine with a full disk fails with every release, so its errors count towards no hold or stop.
"""
_HARMLESS = ("", CARRIED_OVER)
_SEVERITY = (*_HARMLESS, State.SILENT, State.FAILED, State.ROLLED_BACK)
"""The values of `failure` and `strike`, from none ("") to the worst. `FAILED` is an error."""


def in_this_round(participant: Participant, rollout: Rollout | None) -> Participant:
    """Return a record as it counts now: a strike from before the last reset is cleared.

    A record stores how many `resets` the rollout had when the record was written. If the rollout
    has another number now, the record is from an earlier round. Only `CARRIED_OVER` outlasts a
    reset.
    """
    if rollout is None or participant.resets == rollout.resets:
        return participant
    strike = participant.strike if participant.strike in _HARMLESS else ""
    return replace(participant, resets=rollout.resets, strike=strike)


def failed(participant: Participant, event: Event, *, failed_before: bool) -> Participant:
    """Return the record after an error, a rollback or silence.

    `failed_before` says that the machine has not updated since an error with another release.
    """
    kind = strike = event.kind.value
    # Whether an error is carried over is decided at the machine's first error in this rollout.
    is_first_error = participant.failure != State.FAILED
    is_carried_over = failed_before if is_first_error else participant.strike == CARRIED_OVER
    if kind == State.FAILED and is_carried_over:
        strike = CARRIED_OVER
    if _SEVERITY.index(kind) >= _SEVERITY.index(participant.failure):
        participant = replace(
            participant, failure=kind, error_code=event.error_code, detail=event.detail
        )
    strike = max(participant.strike, strike, key=_SEVERITY.index)
    return replace(participant, succeeded=False, strike=strike)


def heard_from(participant: Participant) -> Participant:
    """Return the record of a machine that is heard from again, whose silence is thus no failure."""
    failure = "" if participant.failure == State.SILENT else participant.failure
    strike = "" if participant.strike == State.SILENT else participant.strike
    return replace(participant, failure=failure, strike=strike)


def recount(rollout: Rollout, old: Participant | None, new: Participant) -> Rollout:
    """Return a rollout whose counts have one machine's new record in place of its old one."""
    before = _counts(in_this_round(old, rollout) if old else None)
    after = _counts(new)
    changes = {name: after[name] - before[name] for name in after}
    # `brake_granted` is the number of machines that take part in this round. A reset takes out
    # those whose update has ended. So if web-1 failed before the reset and tries again now, it must
    # be added again, although it already has a record.
    if old and old.resets != new.resets and (old.succeeded or old.failure):
        changes["brake_granted"] = 1
    totals: dict[str, Any] = {
        name: max(getattr(rollout, name) + change, 0) for name, change in changes.items() if change
    }
    variant_tally = rollout.variants.get(new.variant, VariantTally())
    variant_tally = VariantTally(
        variant_tally.granted + changes["granted"],
        max(variant_tally.succeeded + changes["succeeded"], 0),
        max(variant_tally.failed + changes["brake_failed"], 0),
        max(variant_tally.rolled_back + changes["brake_rolled_back"], 0),
    )
    variants = rollout.variants
    # A variant is a flavor or an architecture. Machines can report any, so their number is limited.
    if new.variant in variants or len(variants) < MAX_VARIANTS:
        variants = variants | {new.variant: variant_tally}
    # A `member` is a machine for which a stage may wait.
    had_members = rollout.had_members or new.member
    return replace(rollout, **totals, variants=variants, had_members=had_members)


def _counts(participant: Participant | None) -> dict[str, int]:
    """Return what one record adds to each of the rollout's totals: 0 or 1."""
    failure, strike = (participant.failure, participant.strike) if participant else ("", "")
    return {
        "granted": participant is not None,
        "succeeded": participant is not None and participant.succeeded,
        "failed": bool(failure),
        "rolled_back": failure == State.ROLLED_BACK,
        "silent": failure == State.SILENT,
        "brake_granted": participant is not None,
        "brake_failed": strike not in _HARMLESS,
        "brake_rolled_back": strike == State.ROLLED_BACK,
    }
