"""The `list-endpoints` command, which shows the records of service discovery."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping

from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.labels import machine_label
from services.fleet.ctl.flags import Arguments
from services.fleet.unit import Name, from_argument
from services.fleet.unit.discovery import Port
from services.lib.cli.table import table_lines

_NOT_FOUND = 404


def list_endpoints(client: Client, flags: Arguments) -> int:
    """List the DNS names, addresses and ports of all healthy units, or of the named ones."""
    fields = _parse_fields(flags.fields)
    rows = _endpoints(client)
    wanted = dict.fromkeys(map(from_argument, flags.args))
    if wanted:
        rows = [row for row in rows if not _selectors(row).isdisjoint(wanted)]
    if flags.json:
        print(json.dumps(rows, indent=2))
    else:
        _print_table(rows, fields, flags)
    listed = {selector for row in rows for selector in _selectors(row)}
    if missing := next((name for name in wanted if name not in listed), ""):
        message = f"Unit {missing} has no endpoint, because it is not running and healthy"
        raise FleetError(message, command=f"fleetctl explain {missing}")
    return 0


def _parse_fields(text: str) -> list[str]:
    fields = [name.strip().lower() for name in text.split(",")]
    for name in fields:
        if name not in _FIELDS:
            hint = f"valid fields are {','.join(_FIELDS)}"
            raise FleetError(f'Invalid key in output format: "{name}"', hint)
    return fields


def _endpoints(client: Client) -> list[Json]:
    try:
        rows: list[Json] = client.call("GET", "endpoints")["endpoints"]
    except ApiError as error:
        if error.code != _NOT_FOUND:
            raise
        raise FleetError("This fleetd has no service discovery", "update the machine") from error
    return rows


def _print_table(rows: list[Json], fields: list[str], flags: Arguments) -> None:
    cells = [[_FIELDS[name](row, flags.full) or "-" for name in fields] for row in rows]
    legend = [] if flags.no_legend else [[name.upper() for name in fields]]
    for line in table_lines(legend + cells, tabs=True):
        print(line)


def _selectors(row: Json) -> set[str]:
    """Return the arguments that select a row. `web` and `web@` both select `web@1.service`."""
    name = Name(row["unit"])
    return {name.full, name.template, f"{name.prefix}.{name.type}"}


def _ports(row: Json, full: bool) -> str:
    return ",".join(
        str(Port(port["port"], port["protocol"], port["name"])) for port in row["ports"]
    )


def _text(name: str) -> Callable[[Json, bool], str]:
    return lambda row, full: str(row[name])


_FIELDS: Mapping[str, Callable[[Json, bool], str]] = {
    **{name: _text(name) for name in ("name", "service", "target", "address", "unit")},
    "ports": _ports,
    "machine": lambda row, full: machine_label(row["machineID"], full=full),
}
