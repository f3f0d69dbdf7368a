"""The `cat`, `explain` and `top` commands."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from urllib.parse import quote

from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.labels import machine_label
from services.fleet.client.units import find, is_pattern, requirements_of, unit_contents
from services.fleet.client.waiting import with_name
from services.fleet.ctl.flags import Arguments
from services.fleet.model import Outcome, Resources
from services.fleet.unit import from_argument
from services.fleet.unit_state import UnitState
from services.lib.cli.table import format_table
from services.lib.text.sizes import three_digit_size

_REFRESH_S = 2.0
_CLEAR = "\x1b[H\x1b[J"


def cat(client: Client, flags: Arguments) -> int:
    """Print exactly the normalized unit file, so that the output's SHA-1 equals the unit hash."""
    if len(flags.args) != 1:
        raise FleetError("One unit file must be provided")
    name = from_argument(flags.args[0])
    unit = client.unit(name)
    if unit is None:
        raise FleetError(f"Unit {name} not found")
    sys.stdout.write(unit_contents(unit))
    return 0


def explain(client: Client, flags: Arguments) -> int:
    """Print why units are on their machines, and why they are not running."""
    if not flags.args:
        raise FleetError("No units given")
    rows = []
    for name in _unit_names(client, flags.args):
        explanation = _explanation(client, name)
        rows.append({"name": name, **explanation})
        if not flags.json:
            for reason in explanation.get("reasons", ()):
                print(with_name(name, reason))
    if flags.json:
        print(json.dumps(rows, indent=2))
    return 0


def _unit_names(client: Client, arguments: Iterable[str]) -> Iterator[str]:
    for argument in arguments:
        matched = find(client, [argument]) if is_pattern(argument) else []
        yield from [unit["name"] for unit in matched] or [from_argument(argument)]


def _explanation(client: Client, name: str) -> Json:
    try:
        return client.call("GET", f"units/{quote(name)}/reasons")
    except ApiError as error:
        if error.code != 404:
            raise
        raise FleetError(f"Unit {name} not found") from error


def top(client: Client, flags: Arguments) -> int:
    """Show each machine's capacity and usage.

    Each unit counts with the larger of its request and its measured usage.
    """
    refresh = sys.stdout.isatty() and not flags.once
    while True:
        table = format_table(_table(client.machines(), client.units(), client.states()), tabs=True)
        print(_CLEAR + table if refresh else table)
        sys.stdout.flush()
        if not refresh:
            return 0
        time.sleep(_REFRESH_S)


def _table(
    machines: Iterable[Json], units: Iterable[Json], states: Iterable[UnitState]
) -> list[list[str]]:
    requests = {unit["name"]: requirements_of(unit).resources for unit in units}
    by_machine: dict[str, list[UnitState]] = {}
    for state in states:
        by_machine.setdefault(state.machine, []).append(state)
    table = [["MACHINE", "UNITS", "FAILED", "CPU", "MEMORY", "DISK", "SCHEDULABLE"]]
    for machine in machines:
        present = by_machine.get(machine["id"], [])
        usage = [requests.get(state.name, Resources()).max_with(_used(state)) for state in present]
        capacity = machine.get("room") or {}  # The API calls the capacity "room".
        failed = sum(
            state.active == "failed" or state.outcome is Outcome.CRASH_LOOP for state in present
        )
        cpu = sum(resources.cpu for resources in usage)
        memory = sum(resources.memory for resources in usage)
        disk = sum(resources.disk for resources in usage)
        is_full = machine.get("diskFull")
        table.append(
            [
                machine_label(machine["id"], machine.get("primaryIP", "")),
                str(len(present)),
                str(failed),
                _format_usage(cpu, capacity.get("cpu"), _format_cpu),
                _format_usage(memory, capacity.get("memory"), three_digit_size),
                "full" if is_full else _format_usage(disk, capacity.get("disk"), three_digit_size),
                _schedulable(machine),
            ]
        )
    return table


def _schedulable(machine: Json) -> str:
    if machine.get("cordoned"):
        return "no"
    return "last resort" if machine.get("diskFull") else "yes"


def _used(state: UnitState) -> Resources:
    return Resources(state.used.cpu, state.used.memory)


def _format_usage(usage: float, capacity: float | None, formatter: Callable[[float], str]) -> str:
    return f"{formatter(usage)}/{formatter(capacity)}" if capacity else formatter(usage)


def _format_cpu(value: float) -> str:
    return f"{value:g}"
