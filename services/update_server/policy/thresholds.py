"""Compare a rollout's failures with the threshold of its plan.

A plan can set the threshold as a number of failures, or as a percentage of the granted updates. The
rollout's `brake_*` totals count from its last reset.
"""

from __future__ import annotations

from services.lib.text.plural import counted
from services.update_server.model import Plan, Rollout

_DEFAULT_STOP_FAILURES = 3
_DEFAULT_STOP_PERCENT = 5


def has_default_rules(plan: Plan) -> bool:
    """Return whether a plan sets no threshold of its own."""
    return plan.stop_after_failures is None and plan.stop_above_percent is None


def excess(rollout: Rollout) -> str:
    """Return why a rollout has to stop, or "" if it need not.

    Without a rollback, it never stops. If the plan sets no threshold, one rollback is enough.
    Otherwise, rollbacks and errors together are compared with the threshold, and silent machines
    are left out. A variant with three or more rollbacks is also compared on its own: 3 of 3 arm64
    updates exceed a threshold of 5 %, even if 1000 other updates have succeeded.
    """
    plan = rollout.plan
    rollbacks = rollout.brake_rolled_back
    if not rollbacks:
        return ""
    if has_default_rules(plan):
        return f"{counted(rollbacks, 'machine')} rolled back"
    # `silent` also has the machines from before the last reset, so the difference can be too low.
    failures = max(rollout.brake_failed - rollout.silent, rollbacks)
    notes = [over_threshold(plan, failures, rollout.brake_granted, "update")]
    for variant, tally in rollout.variants.items():
        if tally.rolled_back >= _DEFAULT_STOP_FAILURES:
            notes.append(
                over_threshold(plan, tally.rolled_back, tally.granted, f"{variant} update")
            )
    return next(filter(None, notes), "")


def over_threshold(plan: Plan, failed: int, granted: int, noun: str, verb: str = "failed") -> str:
    """Return a sentence about failures that reach a plan's threshold, or "" if they do not.

    If the plan sets no threshold, it takes at least three failures that are more than 5 %. That
    default is for putting a variant on hold: `excess` stops such a rollout at the first rollback.
    """
    total = max(granted, failed)
    share = 100 * failed / total if total else 0
    summary = f"{failed} of {counted(total, noun)} {verb}"
    if has_default_rules(plan):
        if failed >= _DEFAULT_STOP_FAILURES and share > _DEFAULT_STOP_PERCENT:
            return f"{summary}, which is more than {_DEFAULT_STOP_PERCENT}%"
    elif plan.stop_after_failures is not None and failed >= plan.stop_after_failures:
        return summary
    elif plan.stop_above_percent is not None and share > plan.stop_above_percent:
        return f"{summary}, which is more than {plan.stop_above_percent:g}%"
    return ""
