"""cat, explain and top."""

from __future__ import annotations

import sys
import time
from argparse import Namespace
from collections.abc import Callable, Iterable

from services.fleet.ctl.client import Client, Json
from services.fleet.ctl.columns import aligned, machine_label
from services.fleet.ctl.errors import CommandError
from services.fleet.ctl.units import text, wanted
from services.fleet.model import Need
from services.fleet.unit import from_argument

_EVERY_S = 2.0
_CLEAR = "\x1b[H\x1b[J"


def cat(client: Client, flags: Namespace) -> int:
    """A unit's stored form, and nothing else: its SHA-1 is the unit's hash."""
    if len(flags.words) != 1:
        raise CommandError("One unit file must be provided")
    name = from_argument(flags.words[0])
    unit = client.unit(name)
    if unit is None:
        raise CommandError(f"Unit {name} not found")
    sys.stdout.write(text(unit))
    return 0


def explain(client: Client, flags: Namespace) -> int:
    """Why units are where they are."""
    if not flags.words:
        raise CommandError("No units given")
    for word in flags.words:
        name = from_argument(word)
        if client.unit(name) is None:
            raise CommandError(f"Unit {name} not found")
        for reason in client.call("GET", f"units/{name}/reasons").get("reasons", ()):
            print(f"{name}: {reason}")
    return 0


def top(client: Client, flags: Namespace) -> int:
    """What machines have, and how much of it their units ask for or were seen to take."""
    again = sys.stdout.isatty() and not flags.once
    while True:
        shown = aligned(_table(client.machines(), client.units(), client.states()))
        sys.stdout.write(_CLEAR + shown if again else shown)
        sys.stdout.flush()
        if not again:
            return 0
        time.sleep(_EVERY_S)


def _table(
    machines: Iterable[Json], units: Iterable[Json], states: Iterable[Json]
) -> list[list[str]]:
    needs = {unit["name"]: wanted(unit).need for unit in units}
    here: dict[str, list[Json]] = {}
    for state in states:
        here.setdefault(state.get("machineID", ""), []).append(state)
    table = [["MACHINE", "UNITS", "FAILED", "CPU", "MEMORY", "DISK", "TAKES"]]
    for machine in machines:
        running = here.get(machine["id"], [])
        taken = [needs.get(state["name"], Need()).at_least(_used(state)) for state in running]
        room = machine.get("room") or {}
        failed = sum(state.get("systemdActiveState") == "failed" for state in running)
        table.append(
            [
                machine_label(machine["id"], machine.get("primaryIP", "")),
                str(len(running)),
                str(failed),
                _share(sum(need.cpu for need in taken), room.get("cpu"), _number),
                _share(sum(need.memory for need in taken), room.get("memory"), _size),
                _share(sum(need.disk for need in taken), room.get("disk"), _size),
                "nothing" if machine.get("cordoned") else "units",
            ]
        )
    return table


def _used(state: Json) -> Need:
    used = state.get("used") or {}
    return Need(used.get("cpu", 0.0), used.get("memory", 0))


def _share(taken: float, room: float | None, show: Callable[[float], str]) -> str:
    return f"{show(taken)}/{show(room)}" if room else show(taken)


def _number(value: float) -> str:
    return f"{value:g}"


def _size(value: float) -> str:
    for unit in ("", "K", "M", "G"):
        if value < 999.5:
            return f"{value:.3g}{unit}"
        value /= 1024
    return f"{value:.3g}T"
