"""The command `instance`. An instance is CoreUpdate's name for a machine."""

from __future__ import annotations

import argparse
import contextlib
import re
from typing import NoReturn

from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag
from services.lib.cli.values import integer, words
from services.lib.errors import StrakeError
from services.update_server.ctl.call import (
    APP,
    EXPORT,
    PERIOD,
    SCOPE,
    Call,
    Columns,
    Record,
    fields,
    note,
    note_interval,
    table,
    text,
    when,
)
from services.update_server.ctl.client import ApiError
from services.update_server.ctl.flags import PROGRAM, UsageError, duration, or_none

_UPDATE_COLUMNS: Columns = {
    "AppID": "app_id",
    "ClientID": "id",
    "Version": "version",
    "LastSeen": when("last_seen"),
    "Group": "group_id",
    "OEM": "oem",
}
_COLUMNS: Columns = {
    "Id": "id",
    "Alias": "alias",
    "Group": "group_id",
    "Version": "version",
    "State": "state",
    "Arch": lambda row: row.get("architecture"),
    "Flavor": lambda row: row.get("flavor"),
    "LastSeen": when("last_seen"),
    "Reason": "reason_text",
}
_FIELDS: Columns = {
    **_COLUMNS,
    "Target": "target",
    "Ordered": "ordered_version",
    "Pinned": lambda row: row.get("pin"),
    "Error": lambda row: ": ".join(filter(None, (row["error"], row["error_text"]))),
    "Address": "address",
    "OEM": "oem",
    "Zone": "zone",
    "Labels": lambda row: [f"{key}={value}" for key, value in row.get("labels", {}).items()],
    "Interval": "interval",
    "Warning": lambda row: "several machines share this ID" if row.get("shared_at") else "",
}
_PROBLEM_COLUMNS: Columns = {
    "Id": "machine_id",
    "Alias": "alias",
    "Address": "address",
    "Group": "group_id",
    "Problem": "problem",
    "LastSeen": when("last_seen"),
    "Detail": "detail",
}
_EVENT_COLUMNS: Columns = {
    "Time": when("time"),
    "Event": "kind",
    "Version": "version",
    "Target": "target",
    "Detail": lambda row: row["detail"] or row["error"],
}
_FILTER = (
    *SCOPE,
    Flag("search", "A part of the ID, the alias or the address"),
    Flag("state", "Only this state, such as waiting, failed or gone"),
    Flag("version", "Only this version"),
    Flag("reason", "Only this reason to wait, such as paused"),
    Flag("error-code", "Only this error code", integer),
    Flag("zone", "Only this zone"),
    Flag("architecture", "Only this architecture, such as x86-64 or arm64"),
    Flag("flavor", "Only this flavor, metal or lean"),
    Flag("label", "Only this label, as KEY=VALUE"),
)


def _labels(value: str) -> dict[str, str | None]:
    pairs = [word.partition("=") for word in words(value)]
    if not pairs or not all(equals for _, equals, _ in pairs):
        raise ValueError("expected KEY=VALUE, or KEY= to remove a label")
    return {key: label or None for key, _, label in pairs}


_SETTINGS = (
    Flag("labels", "Labels to set, as role=canary,rack=3; KEY= removes one", _labels),
    Flag("zone", "The machine's zone, or none for the one that it reports", or_none(str)),
    Flag("interval", "Time between its checks, or none for the group's", or_none(duration)),
)
_MACHINE = "MACHINE"


def _list_updates(call: Call) -> None:
    call.table(_UPDATE_COLUMNS, call.pages("machines", None, **call.given(SCOPE), **call.period()))


def _list_versions(call: Call) -> None:
    columns = {"AppID": "app_id", "GroupID": "group_id", "Version": "version"}
    found = call.items("versions", **call.given(SCOPE), **call.period())
    call.table(columns | {"Clients": "machines"}, found)


def _list(call: Call) -> None:
    call.table(_COLUMNS, call.pages("machines", call["limit"], **call.given(_FILTER)))
    if call["json"]:
        return
    if not call["state"]:
        gone = call.client.get("machines", **call.given(_FILTER), state="gone", limit=1)["total"]
        if gone:
            note(f"machines that are gone, and not listed: {gone}; add `--state gone`")
    with contextlib.suppress(ApiError):  # An older server has no such list.
        if total := call.client.get("machine-problems", **call.given(SCOPE), limit=1)["total"]:
            note(f"machines with an unknown group or a shared ID: {total}; see `instance problems`")


def _problems(call: Call) -> None:
    call.table(_PROBLEM_COLUMNS, call.pages("machine-problems", call["limit"], **call.given(SCOPE)))


def _export(call: Call) -> None:
    call.export("machines", **call.given(_FILTER))


def _find(call: Call) -> Record:
    """Return the machine with the given ID, or else the only one with that alias."""
    (name,) = call.arguments
    try:
        machine: Record = call.client.get(call.in_app("machines", name))
    except ApiError as error:
        if error.http_status != 404:
            raise
        # A search leaves out the machines that are gone, unless it asks for that state.
        named = _with_alias(call, name) or _with_alias(call, name, state="gone")
        if len(named) > 1:
            raise StrakeError(f"{len(named)} machines have the alias {name}", "use an ID") from None
        if not named:
            raise
        return named[0]
    return machine


def _with_alias(call: Call, alias: str, **scope: str) -> list[Record]:
    """Return the machines with exactly this alias. The server's search also matches parts."""
    similar = call.pages("machines", None, app_id=call["app-id"], search=alias, **scope)
    return [machine for machine in similar if machine["alias"] == alias]


def _show(call: Call) -> None:
    machine = _find(call)
    scope = {"app_id": machine["app_id"], "machine_id": machine["id"]}
    events = call.pages("events", call["limit"], **scope)[::-1]  # oldest first
    lines = (*fields(_FIELDS, machine), "", *table(_EVENT_COLUMNS, events))
    call.report({**machine, "events": events}, *lines)
    note_interval(machine)


def _order(call: Call) -> None:
    route = call.in_app("orders", _find(call)["id"])
    machine = call.client.send("PUT", route, {"version": call["version"]})
    line = f"ordered {machine['ordered_version']} for {machine['id']}, from its next check on"
    if machine.get("pin") not in (None, "", machine["ordered_version"]):
        line = (
            f"ordered {machine['ordered_version']} for {machine['id']}, but `strakectl pin` keeps"
            f" it on {machine['pin']} until you run `sudo strakectl unpin` on the machine"
        )
    call.report(machine, text(line))


def _cancel_order(call: Call) -> None:
    call.client.send("DELETE", call.in_app("orders", _find(call)["id"]))
    machine = _find(call)
    call.report(machine, f"cancelled the order for {text(machine['id'])}")


def _set(call: Call) -> None:
    changes = call.changes(_SETTINGS)
    machine = call.client.send("PATCH", call.in_app("machines", _find(call)["id"]), changes)
    call.report(machine, *fields(_FIELDS, machine))
    if call["interval"]:
        note_interval(machine)


def _delete(call: Call) -> None:
    machine = _find(call)
    call.client.send("DELETE", call.in_app("machines", machine["id"]))
    call.report(machine, f"deleted {text(machine['id'])}")


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise UsageError(message, command=f"{self.prog} --help")


def _fake(call: Call) -> None:
    from services.lib.omaha import OS_APP_ID
    from services.update_server.simulate import command

    parser = _Parser(f"{PROGRAM} instance fake", description="Simulate machines.", add_help=False)
    command.add_arguments(parser)
    if call["help"]:
        parser.print_help()
        return
    # CoreOS's tool was written in Go, so Go's forms of flags are accepted too. `-verbose` and
    # `--verbose=true` both become `--verbose`, and `--verbose=false` is dropped.
    switch = r"^(?P<flag>--(?:verbose|force-update))=(?:true|(?P<off>false))$"
    argv = []
    for word in call.arguments:
        two_dashes = re.sub(r"^-(?=[a-z])", "--", word)
        plain = re.sub(switch, lambda match: "" if match["off"] else match["flag"], two_dashes)
        if plain:
            argv.append(plain)
    args = parser.parse_args(argv, argparse.Namespace(json=call["json"]))
    args.app_id = OS_APP_ID if args.app_id == "os" else args.app_id
    command.run(args, call.client.url, call.client.tls)


_LIMIT = Flag("limit", "The most rows to show, or 0 for all", integer, 100)

COMMANDS = (
    Command("instance", "", "Show machines, order updates for them, and simulate them."),
    Command("instance list", "", "Search for machines.", _list, (*_FILTER, _LIMIT)),
    Command(
        "instance problems",
        "",
        "List the machines that name an unknown group or share an ID.",
        _problems,
        (*SCOPE, _LIMIT),
    ),
    Command("instance show", _MACHINE, "Show a machine and its timeline.", _show, (APP, _LIMIT)),
    Command(
        "instance order",
        _MACHINE,
        "Order an update of one machine, whatever its rollout's stage.",
        _order,
        (APP, Flag("version", "The version to install (default: the rollout's)")),
    ),
    Command("instance cancel-order", _MACHINE, "Cancel a machine's order.", _cancel_order, (APP,)),
    Command(
        "instance set",
        _MACHINE,
        "Set a machine's labels, zone or interval.",
        _set,
        (APP, *_SETTINGS),
    ),
    Command("instance delete", _MACHINE, "Forget a machine and its timeline.", _delete, (APP,)),
    Command("instance export", "", "Export machines as CSV or JSON.", _export, (*_FILTER, *EXPORT)),
    Command("instance list-updates", "", "List all machines.", _list_updates, (*SCOPE, *PERIOD)),
    Command(
        "instance list-app-versions",
        "",
        "Count machines by version.",
        _list_versions,
        (*SCOPE, *PERIOD),
    ),
    Command("instance fake", "", "Simulate machines. This needs no token.", _fake, standalone=True),
)
