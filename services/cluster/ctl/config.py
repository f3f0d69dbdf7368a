"""The `config` commands, which store configs for groups of machines and follow their rollouts."""

from __future__ import annotations

import difflib
import getpass
import json
import shlex
import sys
from base64 import b64decode, b64encode
from collections.abc import Sequence
from contextlib import suppress
from urllib.parse import quote, urlencode

from services.cluster.ctl import config_files, config_progress
from services.cluster.ctl.config_arguments import pairs, parse_group, parse_number, split
from services.cluster.ctl.config_progress import call, read_status
from services.cluster.group_config import groups
from services.cluster.group_config.model import MAX_CONFIG_BYTES, too_large
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.labels import machine_label
from services.fleet.ctl.command_table import FULL, NO_BLOCK, NO_LEGEND
from services.fleet.ctl.flags import Arguments, UsageError
from services.lib.cli.commands import Command, in_package
from services.lib.cli.flags import Flag
from services.lib.cli.table import table_lines
from services.lib.cli.values import boolean
from services.lib.text.controls import replace_unprintable

_JSON = Flag("json", "Print the result as JSON", boolean)
_CHANGING = (NO_BLOCK, _JSON)
_LISTING = (FULL, NO_LEGEND, _JSON)
_CLAIMS = "cluster/group-claims"
"""The route for *claims*. A worker claims a group if only the metadata that it reports itself puts
it into that group."""
_OPEN_CLAIMS = "root on a worker can claim a group in its fleet.conf, and read that group's config"
_VALIDATION_S = 90.0
"""The time that the server may take to validate one config."""

COMMANDS = in_package(
    "services.cluster.ctl",
    Command(
        "claims",
        "[allow | deny]",
        "Show or set whether a worker's own metadata can put it into a group",
        "config:claims",
        (Flag("force", "With deny, go on even if a worker loses a config", boolean), _JSON),
    ),
    Command(
        "diff",
        "[GROUP] [FILE | REVISION [REVISION]]",
        "Compare a group's config with a file, or compare two revisions",
        "config:diff",
        (_JSON,),
    ),
    Command("get", "[GROUP] [REVISION]", "Print a group's config", "config:get", (_JSON,)),
    Command("history", "[GROUP]", "List revisions and their outcomes", "config:history", _LISTING),
    Command(
        "list", "", "List the groups that have a config", "config:list_groups", (NO_LEGEND, _JSON)
    ),
    Command(
        "remove", "GROUP", "Take a group's config off its machines", "config:remove", _CHANGING
    ),
    Command(
        "rollback",
        "[GROUP] [REVISION]",
        "Roll out an earlier revision, by default the previous one",
        "config:rollback",
        _CHANGING,
    ),
    Command(
        "set",
        "[GROUP] FILE [GROUP FILE...]",
        "Roll out a config to a group: all (the default), or metadata such as role=web",
        "config:set_configs",
        _CHANGING,
    ),
    Command("status", "[GROUP]", "Show each machine's revisions", "config:status", _LISTING),
)


def set_configs(client: Client, flags: Arguments) -> int:
    """Validate and store configs, all or none, and wait for their rollouts."""
    files = pairs(flags.args)  # the file's name, by group
    contents = {name: config_files.read(name) for name in dict.fromkeys(files.values())}
    distinct_bytes = sum(map(len, set(contents.values())))
    if distinct_bytes > MAX_CONFIG_BYTES:
        raise FleetError(*too_large(len(contents)))
    entries = [
        {"group": group, "data": b64encode(contents[name]).decode()}
        for group, name in files.items()
    ]
    body = {"configs": entries, "author": _user()}
    try:
        edits = call(client, "POST", "config", body, _VALIDATION_S * len(contents))["configs"]
    except ApiError as error:
        if error.code != 422:  # 422 means that a config is invalid.
            raise
        raise FleetError(_with_file_names(error.message, files), error.hint) from error
    for edit in edits:
        name = config_files.label(files[edit["group"]])
        _print_findings(name, edit)
    _warn_about_groups(client, [edit["group"] for edit in edits])
    return config_progress.follow(client, edits, flags)


def _with_file_names(message: str, files: dict[str, str]) -> str:
    """Replace the group in each line such as "role=web: line 3: ..." by the name of its file."""
    named = []
    for line in message.split("\n"):
        group, separator, text = line.partition(": line ")
        named.append(config_files.label(files.get(group, group)) + separator + text)
    return "\n".join(dict.fromkeys(named))


def _print_findings(name: str, edit: Json) -> None:
    for finding in edit["findings"]:
        print(
            f"{name}: line {finding['line']}: {finding['level']}: {finding['text']}",
            file=sys.stderr,
        )
    for prefix in edit["needsGrants"]:
        print(
            f"{name}: info: its templates read {prefix}, so workers need:"
            f" fleetctl grant add --read-only {shlex.quote(prefix)}",
            file=sys.stderr,
        )


def _warn_about_groups(client: Client, names: Sequence[str]) -> None:
    for name in names:
        if doubt := groups.doubt(name):
            print(f"{name}: warning: {doubt}", file=sys.stderr)
    if set(names) != {groups.ALL}:
        with suppress(ApiError):  # An open cluster has no workers, and keeps no secrets.
            if client.call("GET", _CLAIMS)["allowed"]:
                print(
                    f"warning: {_OPEN_CLAIMS}: run `fleetctl config claims deny`", file=sys.stderr
                )


def claims(client: Client, flags: Arguments) -> int:
    """Show or set whether workers can choose their own groups."""
    if flags.args not in ([], ["allow"], ["deny"]):
        raise UsageError("expected allow, deny, or no argument")
    body = {"allowed": flags.args == ["allow"], "force": flags.force} if flags.args else None
    try:
        response = client.call("PUT" if body else "GET", _CLAIMS, body, _VALIDATION_S)
    except ApiError as error:
        if error.code != 404:
            raise
        hint = "it needs a cluster from `cluster init` whose members run this release"
        raise FleetError("this fleet server cannot restrict the workers' groups", hint) from error
    if flags.json:
        _print_json(response)
        return 0
    denied = "only a worker's token and `fleetctl metadata set` decide its groups"
    print(
        f"Claims are allowed: {_OPEN_CLAIMS}"
        if response["allowed"]
        else f"Claims are denied: {denied}"
    )
    for claim in response["claims"]:
        label = machine_label(claim["id"], claim["primaryIP"])
        verb = "has claimed" if response["allowed"] else "leaves"
        print(replace_unprintable(f"{label} {verb} {claim['group']}"))
    return 0


def remove(client: Client, flags: Arguments) -> int:
    """Roll out the removal of a group's config."""
    if len(flags.args) != 1:
        raise UsageError("config remove needs one group, such as all or role=web")
    path = f"{_path(parse_group(flags.args[0]))}?{urlencode({'author': _user()})}"
    return config_progress.follow(client, [call(client, "DELETE", path)], flags)


def rollback(client: Client, flags: Arguments) -> int:
    """Roll out an earlier revision as a new one."""
    group, rest = split(flags.args, limit=1)
    body = {"author": _user(), "revision": parse_number(rest[0]) if rest else None}
    edit = call(client, "POST", f"{_path(group)}/rollback", body)
    # If the newest revision has failed, the machines have already returned to the one before it. A
    # rollback without a revision number then changes nothing.
    if not (rest or edit["changed"]):
        print(
            f"{group}: the last revision failed and is undone; to go further back, name one",
            file=sys.stderr,
        )
    return config_progress.follow(client, [edit], flags)


def get(client: Client, flags: Arguments) -> int:
    """Print a config exactly as it was set. A terminal gets it as plain text."""
    group, rest = split(flags.args, limit=1)
    revision = _fetch(client, group, parse_number(rest[0]) if rest else None)
    data = b64decode(revision["data"])
    if flags.json:
        _print_json(revision | {"text": config_files.to_text(data)})
    elif revision.get("removal"):
        raise FleetError(f"revision {revision['revision']} of {group} removed its config")
    elif sys.stdout.isatty():
        sys.stdout.write(config_files.to_text(data))
    else:
        sys.stdout.buffer.write(data)
    return 0


def diff(client: Client, flags: Arguments) -> int:
    """Print a unified diff, by default of the newest revision's changes.

    After the optional group, the arguments choose the old and the new side:

        (none)     the revision before the newest, and the newest
        3 5        revision 3, and revision 5
        3          revision 3, and the current config
        web.yaml   the current config, and the file
    """
    group, rest = split(flags.args, limit=2)
    if not rest:
        last_two = _status(client, group)["groups"][0]["revisions"][-2:]
        if not last_two:
            raise FleetError(f"the registry has lost the revisions of {group}")
        sides = [_side(client, group, entry["revision"]) for entry in last_two]
        if len(sides) == 1:  # A first revision is compared with an empty file.
            sides.insert(0, ("/dev/null", ""))
    elif len(rest) == 2:
        sides = [_side(client, group, parse_number(number)) for number in rest]
    elif rest[0].isdecimal():
        sides = [_side(client, group, parse_number(rest[0])), _side(client, group, None)]
    else:
        new = config_files.label(rest[0]), config_files.to_text(config_files.read(rest[0]))
        sides = [_side(client, group, None), new]
    (old_name, old_text), (new_name, new_text) = sides
    lines = difflib.unified_diff(
        old_text.splitlines(keepends=True), new_text.splitlines(keepends=True), old_name, new_name
    )
    no_newline = "\n\\ No newline at end of file\n"
    output = "".join(line if line.endswith("\n") else line + no_newline for line in lines)
    if flags.json:
        _print_json({"group": group, "from": old_name, "to": new_name, "diff": output})
    else:
        sys.stdout.write(output)
    return 0


def _side(client: Client, group: str, number: int | None) -> tuple[str, str]:
    """Return the name and the text of a revision, or of the current one if `number` is None.

    A group without a current config counts as an empty file.
    """
    try:
        revision = _fetch(client, group, number)
    except ApiError as error:
        if number is not None or error.code != 404:
            raise
        print(error.message, file=sys.stderr)
        return "/dev/null", ""
    return f"{group} revision {revision['revision']}", config_files.to_text(
        b64decode(revision["data"])
    )


def history(client: Client, flags: Arguments) -> int:
    """List the stored revisions of one group or of all groups."""
    group = split(flags.args, limit=0)[0] if flags.args else ""
    revisions = [
        {"group": entry["group"], **revision}
        for entry in _status(client, group)["groups"]
        for revision in entry["revisions"]
    ]
    rows = [
        (
            row["group"],
            row["revision"],
            row["time"],
            row["author"],
            row["outcome"],
            _remark(row, flags.full),
        )
        for row in revisions
    ]
    return _print(flags, revisions, "GROUP REVISION TIME AUTHOR OUTCOME DETAIL", rows)


def _remark(revision: Json, full: bool) -> str:
    remarks = ["removal"] if revision.get("removal") else []
    if "restores" in revision:
        remarks.append(f"rollback to {revision['restores']}")
    if "machineID" in revision:
        machine = machine_label(revision["machineID"], revision.get("primaryIP", ""), full)
        remarks.append(f"on {machine}: {revision['reason']}")
    return "; ".join(remarks)


def _status(client: Client, group: str) -> Json:
    """Return the status of one group, which must exist, or of all groups."""
    response = read_status(client, [group] if group else [])
    if group and response["groups"][0]["state"] == "absent":
        raise FleetError(
            f"no config is stored for {group}", "list the groups: fleetctl config list"
        )
    return response


def _without_removed(entries: Sequence[Json]) -> list[Json]:
    return [entry for entry in entries if entry["state"] != "removed"]


def list_groups(client: Client, flags: Arguments) -> int:
    """List the groups in the order in which their configs apply.

    MACHINES shows how many of a group's machines run the revision that they should. That includes
    those that are `reverted`, which have returned to it after a newer revision failed on them.
    """
    if flags.args:
        raise UsageError("config list takes no arguments")
    summaries = [
        {
            **{key: entry[key] for key in ("group", "revision", "state")},
            "current": sum(
                machine["state"] in ("current", "reverted") for machine in entry["machines"]
            ),
            "machines": len(entry["machines"]),
        }
        for entry in _without_removed(_status(client, "")["groups"])
    ]
    rows = [
        (row["group"], row["revision"], row["state"], f"{row['current']}/{row['machines']}")
        for row in summaries
    ]
    return _print(flags, summaries, "GROUP REVISION STATE MACHINES", rows)


def status(client: Client, flags: Arguments) -> int:
    """Show the state of each group's rollout, and of each of its machines."""
    group = split(flags.args, limit=0)[0] if flags.args else ""
    response = _status(client, group)
    if not group:
        response["groups"] = _without_removed(response["groups"])
    if response["stalled"] and response["groups"]:
        print(f"warning: rollouts are paused: {response['stalled']}", file=sys.stderr)
    if not (flags.json or flags.no_legend):
        summaries = [config_progress.summary(entry) for entry in response["groups"]]
        if not summaries:
            print("No config is stored.")
            return 0
        print(*summaries, sep="\n", end="\n\n")
    rows = [
        (
            entry["group"],
            machine_label(machine["id"], machine["primaryIP"], flags.full),
            machine["revision"],
            machine["state"],
            "; ".join(
                filter(None, (machine["detail"], *machine["templateErrors"], *machine["notes"]))
            ),
        )
        for entry in response["groups"]
        for machine in entry["machines"]
    ]
    return _print(flags, response, "GROUP MACHINE REVISION STATE DETAIL", rows)


def _print(
    flags: Arguments, document: object, legend: str, rows: Sequence[Sequence[object]]
) -> int:
    if flags.json:
        _print_json(document)
    else:
        table = [[replace_unprintable(str(cell or "-")) for cell in row] for row in rows]
        for line in table_lines(table if flags.no_legend else [legend.split(), *table], tabs=True):
            print(line)
    return 0


def _print_json(value: object) -> None:
    print(json.dumps(value, indent=2))


def _fetch(client: Client, group: str, number: int | None) -> Json:
    return call(client, "GET", _path(group) + ("" if number is None else f"?revision={number}"))


def _path(group: str) -> str:
    return f"config/{quote(group, safe='')}"


def _user() -> str:
    """Return the local user's name. It is the author if the server knows no better."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):
        return ""
