"""What commands know of units: their names, text and place."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase

from services.fleet.ctl.client import Client, Json
from services.fleet.ctl.columns import machine_label
from services.fleet.model import Option, Requirements
from services.fleet.unit import check_name, dump, from_argument
from services.fleet.unit.errors import UnitError
from services.fleet.unit.fleet_section import requirements

_GLOB = "*?["


def options(unit: Json) -> tuple[Option, ...]:
    """The options of a unit from the API."""
    return tuple(
        Option(row.get("section", ""), row.get("name", ""), row.get("value", ""))
        for row in unit.get("options") or ()
    )


def text(unit: Json) -> str:
    """Its stored form."""
    return dump(options(unit))


def rows(found: Iterable[Option]) -> list[Json]:
    """Options as the API takes them."""
    return [{"section": row.section, "name": row.name, "value": row.value} for row in found]


def wanted(unit: Json) -> Requirements:
    """What it asks of machines; nothing, if nobody can read that any more."""
    try:
        return requirements(check_name(unit["name"]), options(unit))
    except UnitError:
        return Requirements()


def is_global(unit: Json) -> bool:
    """Whether it runs on each machine."""
    return wanted(unit).everywhere


def depends_on_order(unit: Json) -> bool:
    """Whether it matters which units there are before it."""
    found = wanted(unit)
    return bool(found.conflicts or found.replaces or found.machine_of or found.after)


def place(client: Client, number: str) -> str:
    """A machine as lists show it."""
    return machine_label(number, client.by_number.get(number, {}).get("primaryIP", ""))


def is_pattern(word: str) -> bool:
    """Whether the shell left a pattern alone."""
    return any(character in word for character in _GLOB)


def in_order(units: Sequence[Json]) -> list[Json]:
    """The units, but each behind those that it has in `After=`."""
    left, found = {unit["name"]: unit for unit in units}, list[Json]()

    def take(name: str) -> None:
        unit = left.pop(name, None)
        if unit is not None:
            for other in wanted(unit).after:
                take(other)
            found.append(unit)

    for unit in units:
        take(unit["name"])
    return found


def find(client: Client, arguments: Sequence[str]) -> list[Json]:
    """The units that arguments mean, in their order; unknown ones are left out.

    A pattern that the shell did not replace stands for all units that it matches.
    """
    names = dict.fromkeys(map(from_argument, arguments))
    everything = client.units() if any(map(is_pattern, names)) else []
    known = client.cache.units([name for name in names if not is_pattern(name)])
    found: dict[str, Json] = {}
    for name in names:
        if is_pattern(name):
            found.update({u["name"]: u for u in everything if fnmatchcase(u["name"], name)})
        elif unit := known[name]:
            found[name] = unit
    return list(found.values())
