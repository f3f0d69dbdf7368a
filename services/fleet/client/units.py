"""Helpers for the API's JSON unit objects: conversion, lookup and ordering."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase

from services.fleet.client.api import Client, Json
from services.fleet.client.labels import machine_label
from services.fleet.model import Data, Option, Requirements
from services.fleet.unit import check_name, dump, from_argument, service
from services.fleet.unit.errors import UnitError
from services.fleet.unit.fleet_section import relies_on_defaults, requirements

_GLOB = "*?["


def options(unit: Json) -> tuple[Option, ...]:
    """Return the options of a JSON unit."""
    return tuple(
        Option(row.get("section", ""), row.get("name", ""), row.get("value", ""))
        for row in unit.get("options") or ()
    )


def unit_contents(unit: Json) -> str:
    """Return the normalized unit file of a JSON unit."""
    return dump(options(unit))


def options_json(unit_options: Iterable[Option]) -> list[Json]:
    """Convert options to the API's JSON format."""
    return [
        {"section": option.section, "name": option.name, "value": option.value}
        for option in unit_options
    ]


def requirements_of(unit: Json) -> Requirements:
    """Return a unit's scheduling requirements, or the defaults if they cannot be parsed."""
    try:
        return requirements(check_name(unit["name"]), options(unit))
    except UnitError:
        return Requirements()


def desired(unit: Json) -> str:
    """Return a unit's desired state."""
    return str(unit.get("desiredState", "inactive"))


def is_global(unit: Json) -> bool:
    """Return whether a unit has `Global=true`."""
    return requirements_of(unit).is_global


def has_unpinned_data(unit: Json) -> bool:
    """Return whether a scheduled unit has local data without saying so in `[X-Fleet]`.

    Such a unit was generated with a volume. A scheduler of an older release would move it.
    """
    is_local = desired(unit) != "inactive" and requirements_of(unit).data is Data.LOCAL
    return is_local and relies_on_defaults(check_name(unit["name"]), options(unit))


def depends_on_order(unit: Json) -> bool:
    """Return whether a unit refers to other units, so that the order of requests matters."""
    needs = requirements_of(unit)
    return bool(needs.conflicts or needs.replaces or needs.machine_of or needs.after)


def is_meant_to_end(unit: Json) -> bool:
    """Return whether a unit has done its work when its program exits."""
    return requirements_of(unit).run_once or service.is_oneshot(options(unit))


def machine_label_for(client: Client, machine_id: str) -> str:
    """Return the abbreviated `ID/IP` label of a machine."""
    return machine_label(machine_id, client.machines_by_id.get(machine_id, {}).get("primaryIP", ""))


def is_pattern(argument: str) -> bool:
    """Return whether an argument contains glob characters that the shell did not expand."""
    return any(character in argument for character in _GLOB)


def in_order(units: Sequence[Json]) -> list[Json]:
    """Sort units so that each comes after the units in its `After=`."""
    remaining = {unit["name"]: unit for unit in units}
    ordered: list[Json] = []

    def visit(name: str) -> None:
        unit = remaining.pop(name, None)
        if unit is not None:
            for other in requirements_of(unit).after:
                visit(other)
            ordered.append(unit)

    for unit in units:
        visit(unit["name"])
    return ordered


def is_template(unit: Json) -> bool:
    """Return whether a unit is a template."""
    return str(unit["name"]).rpartition(".")[0].endswith("@")


def matches(name: str, argument: str) -> bool:
    """Return whether a glob argument matches a unit name, with or without the name's type."""
    pattern = argument.rstrip("/").rpartition("/")[2]
    return fnmatchcase(name, pattern) or fnmatchcase(name.rpartition(".")[0], pattern)


def find(client: Client, arguments: Sequence[str], templates: bool = False) -> list[Json]:
    """Return the submitted units that the arguments name, in order. Unknown names are skipped.

    A glob selects all submitted units that it matches, but templates only if `templates` is set.
    """
    globs = [argument for argument in arguments if is_pattern(argument)]
    all_units = client.units() if globs else []
    candidates = [unit for unit in all_units if templates or not is_template(unit)]
    names = [from_argument(argument) for argument in arguments if argument not in globs]
    known = client.cache.units(dict.fromkeys(names))
    selected: dict[str, Json] = {}
    for argument in arguments:
        if argument in globs:
            selected |= _matching(candidates, argument)
        elif unit := known[from_argument(argument)]:
            selected[unit["name"]] = unit
    return list(selected.values())


def _matching(units: Iterable[Json], glob: str) -> dict[str, Json]:
    return {unit["name"]: unit for unit in units if matches(unit["name"], glob)}
