"""The flags that describe a rollout's plan.

A plan has *stages*, which each reach a larger percentage of the group, or a *ramp*, whose
percentage grows with each *frame* of time. Its *canaries* are named machines that update first.
"""

from __future__ import annotations

from typing import Any

from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean, integer, words
from services.update_server.ctl.call import Call, Record, span, text
from services.update_server.ctl.flags import CLEAR, UsageError, duration, or_none, percent

_Stage = dict[str, Any]
"""A stage of a plan, or some of its settings. A stage with `percent` 0 is that of the canaries."""


def _stages(value: str) -> list[dict[str, float]]:
    """Parse stages such as `1:30m,10,100`, each a percentage with an optional soak time."""
    parts = [word.partition(":") for word in words(value)]
    if not parts:
        raise ValueError("expected percentages such as 1,10,100")
    return [
        {"percent": percent(share)} | ({"soak": duration(soak)} if colon else {})
        for share, colon, soak in parts
    ]


_EACH_STAGE = (
    Flag("soak", "Time to wait after a stage has succeeded (default: 1h)", duration),
    Flag("success-percent", "Percentage of a stage that must update (default: 90)", percent),
    Flag("confirm", "Start each further stage only on `rollout advance`", boolean),
)
RULES = (
    Flag(
        "stop-after-failures",
        "Put the rollout on hold at this many failed machines, or none. A rollback at or above this"
        " threshold stops it; errors alone never do",
        or_none(integer),
    ),
    Flag(
        "stop-above-percent",
        "Put the rollout on hold above this percentage of failed updates, or none. A rollback above"
        " this threshold stops it; errors alone never do",
        or_none(percent),
    ),
    Flag("downgrade", "Also give the version to machines that run a newer one", boolean),
)
FRAME = Flag("frame-size", "Time between two steps of the ramp (default: 60s)", duration)
FLAGS = (
    Flag("stages", "Percentages, each with an optional soak time: 1:30m,10,100", _stages),
    *_EACH_STAGE,
    Flag(
        "canaries",
        "Machines that update first: IDs, aliases or labels, as in web-1,role=canary, or none",
        or_none(words),
    ),
    Flag("duration", "In place of stages, ramp linearly to 100 % within this time", duration),
    FRAME,
    *RULES,
)


def from_flags(
    call: Call, *, new_group: bool = False, inherited: bool = False
) -> dict[str, Any] | None:
    """Return the group's plan with the flags' changes, or None if none of the flags is set.

    With `inherited`, a group without a plan has that of its last rollout that was no downgrade.
    """
    if not call.given(FLAGS):
        return None
    if call["stages"] and call["duration"] is not None:
        raise UsageError("--stages and --duration exclude each other")
    stored = None if new_group else _plan_to_change(call, inherited=inherited)
    plan: dict[str, Any] = {"stages": [], "ramp": None, **(stored or {}), **call.given(RULES)}
    stage_settings = call.given(_EACH_STAGE)
    if call["stages"]:
        plan |= {"stages": _restaged(plan["stages"], call["stages"], stage_settings), "ramp": None}
    elif call["duration"] is not None:
        plan |= {
            "stages": [],
            "ramp": {"frame": 60, **(plan["ramp"] or {}), "duration": call["duration"]},
        }
    else:
        plan["stages"] = [stage | stage_settings for stage in plan["stages"]]
    _place_canaries(call, plan, stage_settings)
    if stage_settings and not plan["stages"]:
        raise UsageError(f"--{next(iter(stage_settings)).replace('_', '-')} requires --stages")
    _set_frame(plan["ramp"], call["frame-size"])
    return plan


def _plan_to_change(call: Call, *, inherited: bool) -> Record | None:
    group = call.client.get(call.in_group())
    stored = _stored(group, inherited=inherited) if group else None
    if group and stored and not group["policy"]["plan"] and call["duration"] is not None:
        # A ramp can have no canaries. Inherited ones are dropped with their stages. Those of the
        # group's own plan stay, and `_place_canaries` refuses them.
        return {**stored, "canaries": []}
    return stored


def _stored(group: Record, *, inherited: bool) -> Record | None:
    plan: Record | None = group["policy"]["plan"]
    if plan is None and inherited and group["rollout"]:
        # An older server does not send `last_plan`.
        return {**group.get("last_plan", group["rollout"]["plan"]), "downgrade": False}
    return plan


def _restaged(old: list[_Stage], new: list[_Stage], stage_settings: _Stage) -> list[_Stage]:
    """Give each new stage the settings of the old stage in its position. Canaries stay first."""
    canaries: list[_Stage] = []
    had_canary_stage = bool(old) and not old[0]["percent"]
    if had_canary_stage and new[0]["percent"]:
        canaries = [old[0] | stage_settings]
    old = old[len(canaries) :] or [{}]
    # Nothing follows the last stage, so its soak and its confirmation say little. If possible, it
    # is therefore the model only for the new last stage. Extra stages repeat the one before it.
    earlier = old[:-1] or canaries or old
    models = [earlier[min(index, len(earlier) - 1)] for index in range(len(new) - 1)]
    models.append(old[-1])
    return canaries + [
        model | stage_settings | stage for model, stage in zip(models, new, strict=True)
    ]


def _place_canaries(call: Call, plan: dict[str, Any], stage_settings: _Stage) -> None:
    """Give the canaries a first stage of their own, or remove that stage with them."""
    given = call["canaries"]
    stages = plan["stages"]
    if given is not None:
        plan["canaries"] = [] if given is CLEAR else list(given)
    if plan.get("canaries") and plan["ramp"]:
        raise UsageError("canaries need stages, and not a ramp", "pass --stages or --canaries none")
    if given is None:
        return
    if not stages and plan["canaries"]:
        stages = [stage_settings | {"percent": 100}]  # All other machines follow at once.
    if not plan["canaries"]:
        plan["stages"] = [stage for stage in stages if stage["percent"]]
    elif stages[0]["percent"]:
        plan["stages"] = [stages[0] | {"percent": 0}, *stages]


def _set_frame(ramp: dict[str, Any] | None, frame_size: float | None) -> None:
    if ramp:
        frame = ramp["frame"] if frame_size is None else frame_size
        ramp["frame"] = min(frame, ramp["duration"])
    elif frame_size is not None:
        raise UsageError("--frame-size requires --duration")


def describe(plan: Record) -> str:
    """Return a plan in words."""
    parts = [", ".join(map(_stage, plan["stages"])) or "all machines at once"]
    if ramp := plan["ramp"]:
        parts = [f"linear over {span(ramp['duration'])}, in steps of {span(ramp['frame'])}"]
    if plan.get("canaries"):
        parts.append(f"canaries {text(plan['canaries'])}")
    if plan["stop_after_failures"] is not None:
        parts.append(f"stop after {plan['stop_after_failures']} failures")
    if plan["stop_above_percent"] is not None:
        parts.append(f"stop above {text(plan['stop_above_percent'])}% failures")
    if plan["downgrade"]:
        parts.append("downgrade")
    return "; ".join(parts)


def _stage(stage: Record) -> str:
    terms = [f"{text(stage['success_percent'])}% success", f"soak {span(stage['soak'])}"]
    size = f"{text(stage['percent'])}%" if stage["percent"] else "canaries"
    if stage["confirm"]:
        terms.append("confirm")
    return f"{size} ({', '.join(terms)})"
