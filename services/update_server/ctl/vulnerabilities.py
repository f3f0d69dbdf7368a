"""The command `vulnerability`: which machines lack a fix, and why."""

from __future__ import annotations

from typing import Any

from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag
from services.lib.cli.values import integer
from services.update_server.ctl.call import Call, Columns, Record, fields, note, table, when
from services.update_server.ctl.client import path

_PAGE = 1000
_SUMMARY_WIDTH = 60
_GROUP = Flag("group-id", "Only this group")
_SEARCH = Flag("search", "A part of the ID or of a package's name")
_MACHINE = Flag("machine-id", "Only this machine")
_LIMIT = Flag("limit", "The most rows to show, or 0 for all", integer, 100)
_COLUMNS: Columns = {
    "Id": "id",
    "Severity": "severity",
    "Packages": "packages",
    "Affected": "affected",
    "Possible": "possible",
    "Summary": lambda row: _shortened(row["summary"]),
}
_FIELDS: Columns = {
    **{name: key for name, key in _COLUMNS.items() if name != "Summary"},
    "Unknown": "unknown",
    "Free": "free",
    "Reasons": lambda row: ", ".join(f"{count} {code}" for code, count in row["reasons"].items()),
    "Summary": "summary",
    "AsOf": when("as_of"),
}
_MACHINE_COLUMNS: Columns = {
    "Id": "id",
    "Alias": "alias",
    "Group": "group_id",
    "Version": "version",
    "Exposure": lambda row: ": ".join(filter(None, (row["exposure"], row["exposure_text"]))),
    "FixedIn": "fixed_in",
    "LastSeen": when("last_seen"),
    "Reason": "reason_text",
}


def _shortened(text: str) -> str:
    return text if len(text) <= _SUMMARY_WIDTH else f"{text[: _SUMMARY_WIDTH - 3]}..."


def _read(call: Call, route: str, **query: object) -> Record:
    """Return a response with the items of all its pages, up to --limit."""
    limit = call["limit"] or None
    items: list[Any] = []
    while True:
        size = min(_PAGE, limit - len(items)) if limit else _PAGE
        page = call.client.get(route, **query, limit=size, offset=len(items))
        items += page["items"]
        if len(page["items"]) < size or len(items) in (limit, page["total"]):
            break
    for line in page["notes"]:
        note(line)
    if len(items) == limit and page["total"] > len(items):
        note(f"showing {limit} of {page['total']}; --limit 0 shows all")
    return {**page, "items": items}


def _list(call: Call) -> None:
    response = _read(call, "vulnerabilities", **call.given((_GROUP, _MACHINE, _SEARCH)))
    as_of = fields({"AsOf": when("as_of")}, response)
    call.report(response, *table(_COLUMNS, response["items"]), *as_of)


def _show(call: Call) -> None:
    response = _read(call, path("vulnerabilities", *call.arguments), **call.given((_GROUP,)))
    machines = table(_MACHINE_COLUMNS, response["items"])
    without_machines = [
        "no machine lacks the fix" if response["free"] else "the server knows no machine to judge"
    ]
    if response["free"] and response["notes"]:
        without_machines = ["all counted machines have the fix, but see the notes"]
    call.report(
        response,
        *fields(_FIELDS, response),
        "",
        *(machines if response["total"] else without_machines),
    )


COMMANDS = (
    Command("vulnerability", "", "Show which machines have known vulnerabilities."),
    Command(
        "vulnerability list",
        "",
        "List the vulnerabilities of the releases that machines run.",
        _list,
        (_GROUP, _MACHINE, _SEARCH, _LIMIT),
    ),
    Command(
        "vulnerability show",
        "CVE",
        "List the machines that lack the fix for a CVE, and why they wait.",
        _show,
        (_GROUP, _LIMIT),
    ),
)
