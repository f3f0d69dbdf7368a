"""The `list-machines`, `list-units` and `list-unit-files` commands."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Mapping, Sequence

from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.labels import hash_label, machine_label
from services.fleet.ctl.command_table import MACHINE_COLUMNS
from services.fleet.ctl.flags import Arguments
from services.lib.cli.table import table_lines
from services.lib.text.controls import printable

Field = Callable[[Client, Json, bool], str]
"""Formats one table cell, given the client, the row's JSON object and the value of `--full`."""
_OVER = ("etcd-quorum", "etcd-access", "no-registry")
"""Kinds of problems that would make a list fail. If it succeeds, their reports are outdated."""
_KNOWN_CAUSES = ("is already in use", "database space exceeded")
"""An error with one of these texts names its cause, so no possible issues are listed."""


def list_machines(client: Client, flags: Arguments) -> int:
    """List the machines in the cluster."""
    fields = _fields(flags, MACHINE_FIELDS)
    try:
        machines = client.machines()
    except ApiError as error:
        raise FleetError(_why_no_machines(error), error.hint) from error
    problems = _warn_about_problems(client)
    out_of_etcd = {problem["subject"] for problem in problems if problem["kind"] == "etcd-member"}
    machines = [
        row | {"outOfEtcd": True} if row.get("primaryIP") in out_of_etcd else row
        for row in machines
    ]
    has_default_columns = flags.fields == MACHINE_COLUMNS
    if has_default_columns and any(_status(client, row, full=False) for row in machines):
        fields["status"] = _status
    return _print_table(client, flags, machines, fields)


def _why_no_machines(error: ApiError) -> str:
    message = f"Error retrieving list of active machines from fleet API ({error.message})"
    if error.code >= 500 and not any(text in error.message for text in _KNOWN_CAUSES):
        # The server was reached, so the problem is behind it.
        message += (
            "\nPossible issues:\n"
            "  etcd is unhealthy and/or lost quorum\n"
            "  connection cannot be established to any etcd servers"
        )
    return message


def list_units(client: Client, flags: Arguments) -> int:
    """List the scheduled units and their systemd states."""
    fields = _fields(flags, STATE_FIELDS)
    states = _fetch(client.state_objects)
    _warn_about_problems(client)
    _warn_about_kept_units(client)
    return _print_table(client, flags, states, fields)


def list_unit_files(client: Client, flags: Arguments) -> int:
    """List all submitted units, whether or not they are scheduled."""
    fields = _fields(flags, UNIT_FIELDS)
    if "tmachine" in fields:
        print('WARNING: The "tmachine" field is deprecated. Use "target" instead', file=sys.stderr)
    units = _fetch(client.units)
    _warn_about_problems(client)
    _warn_about_kept_units(client)
    return _print_table(client, flags, units, fields)


def _warn_about_problems(client: Client) -> list[Json]:
    """Print and return the critical problems that the server has found in its last check."""
    try:
        problems = client.call("GET", "problems").get("problems", ())
    except ApiError:  # fleet 1.0 does not look for any.
        return []
    critical = [p for p in problems if p["severity"] == "critical" and p["kind"] not in _OVER]
    for problem in critical:
        print(printable(f"WARNING: {problem['message']}. See `fleetctl health`."), file=sys.stderr)
    return critical


def _warn_about_kept_units(client: Client) -> None:
    if count := sum(len(machine.get("kept", ())) for machine in client.machines_by_id.values()):
        print(
            f"WARNING: The registry is new or was restored, and machines keep {count} units that it"
            " would stop. See `fleetctl recover`.",
            file=sys.stderr,
        )


def _fetch(call: Callable[[], Sequence[Json]]) -> Sequence[Json]:
    try:
        return call()
    except ApiError as error:
        message = f"Error retrieving list of units from repository: {error.message}"
        raise FleetError(message, error.hint) from error


def _fields(flags: Arguments, known: Mapping[str, Field]) -> dict[str, Field]:
    if not flags.fields:
        raise FleetError("Must define output format", f"valid fields are {','.join(known)}")
    names = [name.strip().lower() for name in flags.fields.split(",")]
    for name in names:
        if name not in known:
            hint = f"valid fields are {','.join(known)}"
            raise FleetError(f'Invalid key in output format: "{name}"', hint)
    return {name: known[name] for name in names}


def _print_table(
    client: Client, flags: Arguments, rows: Sequence[Json], fields: Mapping[str, Field]
) -> int:
    if flags.json:
        print(json.dumps(rows, indent=2))
        return 0
    cells = [[field(client, row, flags.full) or "-" for field in fields.values()] for row in rows]
    legend = [] if flags.no_legend else [[name.upper() for name in fields]]
    for line in table_lines(legend + cells, tabs=True):
        print(line)
    return 0


def _text(name: str) -> Field:
    return lambda client, row, full: str(row.get(name) or "")


def _metadata(client: Client, row: Json, full: bool) -> str:
    return ",".join(f"{key}={value}" for key, value in sorted((row.get("metadata") or {}).items()))


def _status(client: Client, row: Json, full: bool) -> str:
    words = {
        "cordoned": "cordoned",
        "diskFull": "disk-full",
        "kept": "keeps-units",
        "outOfEtcd": "out-of-etcd",
    }
    return ",".join(word for key, word in words.items() if row.get(key))


def _machine(client: Client, row: Json, full: bool) -> str:
    machine_id = row.get("machineID")
    if not machine_id:
        return ""
    return machine_label(
        machine_id, client.machines_by_id.get(machine_id, {}).get("primaryIP", ""), full
    )


def _target(client: Client, row: Json, full: bool) -> str:
    return "global" if _is_global(row) else _machine(client, row, full)


def _state(client: Client, row: Json, full: bool) -> str:
    return "" if _is_global(row) else str(row.get("currentState") or "")


def _hash(client: Client, row: Json, full: bool) -> str:
    from hashlib import sha1

    from services.fleet.client.units import unit_contents

    return hash_label(sha1(unit_contents(row).encode(), usedforsecurity=False).hexdigest(), full)


def _description(client: Client, row: Json, full: bool) -> str:
    options = row.get("options") or ()
    for option in options:
        if (option.get("section"), option.get("name")) == ("Unit", "Description"):
            return str(option.get("value") or "")
    return ""


def _is_global(row: Json) -> bool:
    from services.fleet.client.units import is_global

    return is_global(row)


MACHINE_FIELDS: Mapping[str, Field] = {
    "machine": lambda client, row, full: machine_label(row["id"], full=full),
    "ip": _text("primaryIP"),
    "metadata": _metadata,
    "hostname": _text("hostname"),
    "status": _status,
}
STATE_FIELDS: Mapping[str, Field] = {
    "unit": _text("name"),
    "machine": _machine,
    "active": _text("systemdActiveState"),
    "sub": _text("systemdSubState"),
    "load": _text("systemdLoadState"),
    "hash": lambda client, row, full: hash_label(row.get("hash") or "", full),
    "cause": _text("cause"),
}
UNIT_FIELDS: Mapping[str, Field] = {
    "unit": _text("name"),
    "hash": _hash,
    "dstate": _text("desiredState"),
    "state": _state,
    "target": _target,
    "tmachine": _target,
    "global": lambda client, row, full: str(_is_global(row)).lower(),
    "desc": _description,
}
