"""The command `rollout` of `updateservicectl`.

It acts on a group's latest rollout, or on the rollout that --id names. `create linear`, `activate`
and `deactivate` are the forms of CoreOS's tool for `start --paused`, `resume` and `pause`.
"""

from __future__ import annotations

from functools import partial

from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean, integer
from services.update_server.ctl import plans
from services.update_server.ctl.call import (
    APP,
    GROUP,
    SCOPE,
    Call,
    Columns,
    Record,
    fields,
    note,
    span,
    table,
    text,
    when,
)
from services.update_server.ctl.client import path
from services.update_server.ctl.flags import UsageError, duration

FAILURE_COLUMNS: Columns = {
    "Machines": "machines",
    "Cause": "cause",
    "Code": "error_code",
    "Variants": lambda row: [f"{count} {name}" for name, count in row.get("variants", {}).items()],
    "Examples": lambda row: [machine["alias"] or machine["id"] for machine in row["examples"][:2]],
    "Detail": "detail",
}
_COLUMNS: Columns = {
    "Id": "id",
    "Group": "group_id",
    "Version": "version",
    "State": "state",
    "Percent": "percent",
    "Succeeded": "succeeded",
    # A rollout's `failed` includes the machines that have only stopped reporting (`silent`).
    "Had failures": lambda row: row["failed"] - row["silent"],
    "Created": when("created_at"),
    "By": "created_by",
}
_FIELDS: Columns = {
    "Rollout": "id",
    "Group": "group_id",
    "Version": "version",
    "State": "state",
    "Status": lambda row: row["progress"]["status"],
    "Hint": lambda row: row["progress"].get("hint"),
    "Plan": lambda row: plans.describe(row["plan"]),
    "Reached": lambda row: f"{text(round(row['percent'], 3))}% of the group",
    "Updated": lambda row: "{done} of {total} machines".format(**row["progress"]),
    "Failed": lambda row: row["progress"].get("failed") or "",
    "Silent": lambda row: row["progress"].get("silent") or "",
    "Updates": lambda row: (
        f"{row['granted']} granted, {row['succeeded']} succeeded,"
        f" {row['failed'] - row['silent']} had failures"
    ),
    "Time left": lambda row: span(left) if (left := row["progress"]["seconds_left"]) else "",
    # The last three rollouts that this one has replaced, and that go on for some machines.
    "Also running": lambda row: [
        "{version} at {percent:g}% (rollout {id})".format(**earlier)
        for earlier in row["progress"].get("earlier", ())[-3:]
    ],
    "Created": lambda row: f"{when('created_at')(row)} by {row['created_by']}",
    "Approved by": "approved_by",
}
_WHICH = (
    APP,
    Flag("group-id", "The group, for its latest rollout"),
    Flag("id", "A rollout's ID, in place of --group-id", integer),
)
_VERSION = Flag("version", "The version to roll out (default: the channel's)")


def summary(rollout: Record) -> list[str]:
    """Return the lines that describe a rollout.

    If it has stalled, or its end cannot be estimated, they name the machines that it waits for.
    """
    progress = rollout["progress"]
    lines = list(fields(_FIELDS, rollout))
    if progress["seconds_left"] is None or rollout.get("stalled_at"):
        for machine in progress.get("machines", ()):
            lines.append(text(f"Waits for {machine['alias'] or machine['id']}: {machine['text']}"))
    return lines + [f"Warning: {text(warning)}" for warning in progress.get("warnings", ())]


def _find(call: Call) -> Record:
    has_id = call["id"] is not None
    has_group = bool(call["group-id"])
    if has_id == has_group:
        raise UsageError("give either --group-id or --id", command="updateservicectl rollout -h")
    route = call.in_group("rollout") if call["group-id"] else path("rollouts", call["id"])
    rollout: Record = call.client.get(route)
    return rollout


def _show(call: Call) -> None:
    rollout = _find(call)
    failures = call.items(path("rollouts", rollout["id"], "failures"))
    lines = ["", *table(FAILURE_COLUMNS, failures)] if failures else []
    call.report({**rollout, "failures": failures}, *summary(rollout), *lines)


def _list(call: Call) -> None:
    call.table(_COLUMNS, call.pages("rollouts", None, **call.given(SCOPE)))


def _create(call: Call, *, paused: bool) -> Record:
    # A downgrade does not inherit the last rollout's stages. It has stages only if the group's
    # policy or the command gives them.
    plan = plans.from_flags(call, inherited=not call["downgrade"])
    new = {"version": call["version"], "plan": plan, "paused": paused}
    rollout: Record = call.client.send("POST", call.in_group("rollouts"), new)
    return rollout


def _start(call: Call) -> None:
    rollout = _create(call, paused=bool(call["paused"]))
    call.report(rollout, *summary(rollout))


def _create_linear(call: Call) -> None:
    rollout = _create(call, paused=True)
    call.report(rollout, "rollout set")
    note(f"to start it, run: updateservicectl rollout activate --id {rollout['id']}")


def _steer(action: str, call: Call) -> None:
    """Send an action such as `pause` or `advance` for a rollout, and print the result."""
    rollout = _find(call)
    # `advance` names the stage that was just read. The server refuses if the rollout has left that
    # stage meanwhile, so that no stage is skipped by accident.
    options = {"advance": {"stage": rollout["stage"]}, "reset": {"retry": bool(call["retry"])}}
    rollout = call.client.send("POST", path("rollouts", rollout["id"], action), options.get(action))
    call.report(rollout, *summary(rollout))


def _set_active(call: Call, *, active: bool) -> None:
    rollout = _find(call)
    action, state = ("resume", "running") if active else ("pause", "paused")
    # `activate` sends nothing if the rollout is running already. `deactivate` always sends a pause,
    # even to a paused rollout. Suppose that an operator has paused it, and has then ordered web-1
    # to update. The order overrides that earlier pause, and only a new pause holds web-1 too.
    if rollout["state"] != state or not active:
        rollout = call.client.send("POST", path("rollouts", rollout["id"], action))
    call.report(rollout, "rollout activated" if active else "rollout deactivated")
    if rollout["state"] != state:
        note(rollout["progress"]["status"])


def _steering(action: str, about: str, *more: Flag) -> Command:
    return Command(f"rollout {action}", "", about, partial(_steer, action), (*_WHICH, *more))


COMMANDS = (
    Command(
        "rollout", "", "Run staged rollouts, within a release's signed percentage.", _show, _WHICH
    ),
    Command("rollout show", "", "Show a rollout, its time left and its failures.", _show, _WHICH),
    Command("rollout list", "", "List rollouts, newest first.", _list, SCOPE),
    Command(
        "rollout start",
        "",
        "Start a rollout in place of the group's current one.",
        _start,
        (APP, GROUP, _VERSION, *plans.FLAGS, Flag("paused", "Wait for `rollout resume`", boolean)),
    ),
    _steering("approve", "Approve a rollout that another user started."),
    _steering("pause", "Pause a rollout, also for machines that have not rebooted yet."),
    _steering("resume", "Resume a paused rollout."),
    _steering("advance", "Start the next stage now."),
    _steering(
        "reset",
        "Continue after an automatic stop or hold.",
        Flag("retry", "Let the machines that failed try again", boolean),
    ),
    _steering("cancel", "End a rollout. Machines keep the version that they run."),
    Command("rollout create", "", "Create a rollout that waits for `rollout activate`."),
    Command(
        "rollout create linear",
        "",
        "Create a linear ramp that waits for `rollout activate`.",
        _create_linear,
        (
            APP,
            GROUP,
            _VERSION,
            Flag("duration", "Time from 0 to 100 %", duration, 86400),
            plans.FRAME,
            *plans.RULES,
        ),
    ),
    Command(
        "rollout activate", "", "Let a rollout run.", partial(_set_active, active=True), _WHICH
    ),
    Command(
        "rollout deactivate", "", "Pause a rollout.", partial(_set_active, active=False), _WHICH
    ),
)
