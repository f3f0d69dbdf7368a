"""The command `group` of `updateservicectl`. "The original" is CoreOS's tool of that name."""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import Any

from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean, integer, words
from services.update_server.ctl import plans
from services.update_server.ctl.call import (
    APP,
    GROUP,
    PERIOD,
    Call,
    Columns,
    Record,
    fields,
    note,
    note_interval,
    table,
    text,
)
from services.update_server.ctl.flags import UsageError, duration, or_none, percent
from services.update_server.ctl.rollouts import FAILURE_COLUMNS, summary

_COLUMNS: Columns = {
    "Label": "label",
    "App": "app_id",
    "Channel": "channel",
    "Id": "id",
    "Updates Paused": "paused",
    "Percent": lambda group: group["policy"]["percent"],
    "Rollout Active": lambda group: (group["rollout"] or {}).get("state") == "running",
}
_WAITING_COLUMNS: Columns = {"Machines": "machines", "Reason": "reason", "Explanation": "text"}


def _window(value: str) -> dict[str, str]:
    start, slash, length = value.partition("/")
    if not slash:
        raise ValueError("expected START/LENGTH, such as 'Thu 23:00/1h30m'")
    return {"start": start.strip(), "length": length.strip()}


_count = or_none(integer)
_FIELDS = (
    Flag("label", "Short description"),
    Flag("require-credential", "Refuse machines that have no token for the group", boolean),
)
_POLICY = (
    Flag("follow", "Start a rollout when the channel has a new version (default: true)", boolean),
    Flag("require-approval", "Have a second person approve each rollout", boolean),
    Flag("max-version", "Highest version that machines get, or none", or_none(str)),
    Flag("max-concurrent", "Limit on machines that update at once, or none", _count),
    Flag("max-per-period", "Limit on updates that start within --period, or none", _count),
    Flag("period", "The period of --max-per-period (default: 1h)", duration),
    Flag("max-per-zone", "Limit on machines of one zone that update at once, or none", _count),
    Flag("max-zones", "Limit on zones that update at once, or none", _count),
    Flag("timezone", "Time zone of the windows (default: UTC)"),
    Flag("download-early", "Download at any time, and reboot within a window", boolean),
    Flag("hold-reboots", "Download now, and reboot only after --hold-reboots=false", boolean),
    Flag("oem-blacklist", "Comma-separated platforms (OEMs) whose machines get no updates", words),
    Flag(
        "silence-timeout",
        "Time without a report after which an updating machine has failed (default: 1h)",
        duration,
    ),
    Flag(
        "retry-after",
        "Time until a machine tries again after an error, or none for never (default: 1h)",
        or_none(duration),
    ),
    Flag("interval", "Time between a machine's checks, or none", or_none(duration)),
)
_WINDOW = Flag(
    "window",
    "When to update, as 'Thu 23:00/1h30m' or 'Mon-Fri 09:00/8h', or none",
    or_none(_window),
    repeated=True,
)
_PAUSED = Flag("paused", "Give no updates until `group unpause`", boolean)
_NO_PLAN = Flag("no-plan", "Remove the group's rollout plan, such as its stages", boolean)
_OLD_NAMES = {"update-count": "max_per_period", "update-interval": "period"}
_SETTINGS = (
    *_FIELDS,
    *_POLICY,
    _WINDOW,
    *plans.FLAGS,
    _NO_PLAN,
    Flag("update-count", "CoreUpdate's name for --max-per-period", _count),
    Flag("update-interval", "CoreUpdate's name for --period", duration),
)
_SERIES = (APP, GROUP, *PERIOD, Flag("resolution", "Seconds per row", integer, 60))


def _settings(call: Call, *, new_group: bool = False) -> dict[str, Any]:
    """Return the body of a request that sets the group's fields whose flags are given."""
    policy = _policy(call, new_group=new_group)
    channel = {} if call["channel"] is None else {"channel": call["channel"]}
    return call.given(_FIELDS) | channel | ({"policy": policy} if policy else {})


def _policy(call: Call, *, new_group: bool) -> dict[str, Any]:
    """Return the fields of the group's policy whose flags are given.

    If a setting is given under both the original's name and ours, ours wins.
    """
    old = call.given(flag for flag in _SETTINGS if flag.name in _OLD_NAMES)
    policy = {_OLD_NAMES[name.replace("_", "-")]: value for name, value in old.items()}
    policy |= call.given(_POLICY)
    if call["window"]:
        # The given windows replace all others. `--window none` is no dict, and so leaves none.
        policy["windows"] = [window for window in call["window"] if isinstance(window, dict)]
    # A flag such as --stages changes only its own part of the group's plan. If the group has no
    # plan, the other parts come from its last rollout that was not a downgrade. Without any such
    # flag, `plan` is None.
    plan = plans.from_flags(call, new_group=new_group, inherited=True)
    if plan and call["no-plan"]:
        raise UsageError("--no-plan excludes the flags of a plan")
    if plan or call["no-plan"]:
        policy["plan"] = plan
    return policy


def _list(call: Call) -> None:
    call.table(_COLUMNS, call.items(call.in_app("groups") if call["app-id"] else "groups"))


def _show(call: Call) -> None:
    group = call.client.get(call.in_group())
    policy = group["policy"] | {
        "plan": group["policy"]["plan"] and plans.describe(group["policy"]["plan"]),
        "windows": [
            f"{window['start']}/{window['length']}" for window in group["policy"]["windows"]
        ],
    }
    about: Columns = {
        "Group": "id",
        "Label": "label",
        "Channel": lambda group: f"{group['channel']} ({group['channel_version'] or 'no version'})",
        "Paused": "paused",
        "Require credential": "require_credential",
        "Machines": "machines",
        "Versions": partial(_counts, "versions"),
        "Halted": lambda group: sorted(group.get("halts", ())),
        # The last five earlier versions whose rollouts have reached 100 %.
        "Proven": lambda group: list(group.get("proven", ()))[-5:],
        "States": partial(_counts, "states"),
        "Alarm": lambda group: "; ".join(alarm["text"] for alarm in group.get("alarms", ())),
    }
    lines = [
        *fields(about, group),
        "",
        *fields({key.replace("_", "-"): key for key in policy}, policy),
    ]
    if group["rollout"]:
        lines += ["", *summary(group["rollout"])]
    if waiting := call.items(call.in_group("waiting")):
        lines += ["", *table(_WAITING_COLUMNS, waiting)]
    failures = call.items(call.in_group("failures"))
    lines += ["", *table(FAILURE_COLUMNS, failures)] if failures else []
    call.report(group | {"waiting": waiting, "failures": failures}, *lines)
    note_interval(group)


def _counts(key: str, group: Record) -> str:
    counts = Counter[str](group[key])
    return ", ".join(f"{name} ({count})" for name, count in counts.most_common())


def _create(call: Call) -> None:
    new = {"id": call["group-id"], **_settings(call, new_group=True), **call.given([_PAUSED])}
    group = call.client.send("POST", call.in_app("groups"), new)
    call.table(_COLUMNS, group)
    note_interval(group)
    policy = group["policy"]
    # Warn if nothing keeps the new group from updating all its machines at once.
    held = group["paused"] or policy["plan"] or policy["require_approval"]
    if policy["follow"] and group["channel_version"] and not held:
        note(
            f"the group offers {group['channel_version']} to all its machines at once; to go in"
            " stages, run `rollout start --stages`, or create groups with --stages or --paused"
        )


def _update(call: Call) -> None:
    if not (changes := _settings(call)):
        raise UsageError("there is nothing to change", command="updateservicectl group update -h")
    group = call.client.send("PATCH", call.in_group(), changes)
    call.table(_COLUMNS, group)
    if call["interval"]:
        note_interval(group)
    if call["require-credential"]:
        _note_open_groups(call, group)
    plan = group["policy"]["plan"]
    rollout = group["rollout"]
    if plan and "plan" in changes.get("policy", ()):
        note(f"the plan is now: {plans.describe(plan)}")
        if rollout and rollout["plan"] != plan and rollout["state"] != "cancelled":
            note(
                f"the {rollout['state']} rollout of {rollout['version']} keeps its plan"
                f" ({plans.describe(rollout['plan'])}); to apply the new one, run `rollout start`"
            )


def _note_open_groups(call: Call, closed: Record) -> None:
    """Name the groups whose machines now need a credential for their downloads too."""
    if not call.client.get(call.in_app())["signed"]:
        return
    for group in call.items(call.in_app("groups")):
        is_open = group["machines"] and not group["require_credential"]
        if is_open and group["channel"] == closed["channel"]:
            note(f"the machines of group {group['id']} need a credential too, for their downloads")


def _delete(call: Call) -> None:
    group = call.client.get(call.in_group())
    call.client.send("DELETE", call.in_group())
    call.table(_COLUMNS, group)


def _post(action: str, call: Call) -> None:
    call.table(_COLUMNS, call.client.send("POST", call.in_group(action)))


def _percent(call: Call) -> None:
    changes = {"policy": {"percent": call["update-percent"]}}
    group = call.client.send("PATCH", call.in_group(), changes)
    call.report(group, f"update percent set to {group['policy']['percent']:f}")


def _series(call: Call, route: str) -> list[Record]:
    scope = {"app_id": call["app-id"], "group_id": call["group-id"]}
    return call.items(route, **scope, **call.period(), resolution=call["resolution"])


def _versions(call: Call) -> None:
    found = [
        {"version": version, "time": int(sample["time"]), "machines": count}
        for sample in _series(call, "history")
        for version, count in sample["versions"].items()
    ]
    columns = {"Version": "version", "Timestamp": "time", "Count": "machines"}
    call.table(columns, sorted(found, key=lambda row: text(row["version"])))


def _events(call: Call) -> None:
    columns = {"Version": "version", "Type": "event_type", "Result": "event_result"}
    call.table(columns | {"Timestamp": "time", "Count": "events"}, _series(call, "event-counts"))


COMMANDS = (
    Command("group", "", "Manage groups of machines and their policies."),
    Command("group list", "", "List groups.", _list, (Flag("app-id", "Only this application"),)),
    Command("group show", "", "Show a group's policy, machines and rollout.", _show, (APP, GROUP)),
    Command(
        "group create",
        "",
        "Create a group.",
        _create,
        (APP, GROUP, Flag("channel", "The channel to follow", required=True), _PAUSED, *_SETTINGS),
    ),
    Command(
        "group update",
        "",
        "Change a group's settings. Those that you omit stay.",
        _update,
        (APP, GROUP, Flag("channel", "The channel to follow"), *_SETTINGS),
    ),
    Command("group delete", "", "Delete a group and its machines' records.", _delete, (APP, GROUP)),
    Command(
        "group pause", "", "Pause all updates of a group.", partial(_post, "pause"), (APP, GROUP)
    ),
    Command(
        "group unpause", "", "Let a group update again.", partial(_post, "unpause"), (APP, GROUP)
    ),
    Command(
        "group percent",
        "",
        "Set the highest share of a group that any rollout reaches.",
        _percent,
        (APP, GROUP, Flag("update-percent", "0 to 100", percent, required=True)),
    ),
    Command("group versions", "", "Count machines by version over time.", _versions, _SERIES),
    Command("group events", "", "Count machines' events over time.", _events, _SERIES),
)
