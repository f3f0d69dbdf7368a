"""Submitting new units, and having existing units replaced.

If a command names no loaded or launched unit, the files are simply stored. If it names one, all the
named units that exist already are replaced in one rolling update, which the scheduler carries out.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from services.fleet.client import updates, waiting
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import FleetError
from services.fleet.client.units import options_json
from services.fleet.client.waiting import Wait
from services.fleet.unit import parse

STATES = {"load": "loaded", "start": "launched", "submit": "inactive"}
"""The desired state that each command sets."""


class Outcome(Enum):
    """The outcome of submitting one unit."""

    SUBMITTED = auto()
    ACTIVATED = auto()
    """The unit was created, and its desired state was set in the same request."""
    REPLACED = auto()
    """A scheduled unit was replaced with a new version."""


class Submission(NamedTuple):
    """A unit to create or replace."""

    name: str
    contents: str
    existing: Json | None
    """The version that is currently in the registry, or None for a new unit."""


def submit(
    client: Client, submissions: Sequence[Submission], command: str, wait: Wait, alone: bool
) -> dict[str, Outcome]:
    """Write new and changed units, and return the outcome for each. Raises FleetError.

    `command` is a key of `STATES`. `alone` says that the user has named only one unit, which can
    then be created and given its desired state in one request. In every other case, a unit with the
    outcome `SUBMITTED` is left inactive, and the caller loads or starts it afterwards.
    """
    if alone and submissions and submissions[0].existing is None and command != "submit":
        return _create_and_activate(client, submissions[0], STATES[command])
    state = STATES[command]
    # An existing unit that is inactive, such as the template web@.service, joins the update too. So
    # if the new version fails in web@1.service, the template also keeps its old file.
    is_update = any(map(_is_scheduled, submissions))
    replaced = [unit for unit in submissions if is_update and unit.existing is not None]
    stored = [unit for unit in submissions if not is_update or unit.existing is None]
    if stored:
        _send(client, stored, "inactive")
        waiting.for_current(client, wait, [unit.name for unit in stored], "inactive")
    if replaced:
        _replace(client, replaced, state, wait)
    return {
        unit.name: Outcome.REPLACED if _is_scheduled(unit) else Outcome.SUBMITTED
        for unit in submissions
    }


def _replace(client: Client, units: Sequence[Submission], state: str, wait: Wait) -> None:
    versions = [_version(unit, state if _is_scheduled(unit) else "inactive") for unit in units]
    warned_units = updates.announce(client, versions)  # Warns of units that will be interrupted.
    update = updates.begin(client, versions, wait)
    if wait.block:
        updates.follow(client, update, warned_units)


def _version(unit: Submission, state: str) -> Json:
    return {"name": unit.name, "options": options_json(parse(unit.contents)), "desiredState": state}


def _create_and_activate(client: Client, unit: Submission, state: str) -> dict[str, Outcome]:
    """Create a unit and set its desired state in one request, for commands with a single unit."""
    _send(client, [unit], state)
    client.cache.put_unit(_version(unit, state))
    # Print the same line as when the unit is first submitted and then activated.
    client.say(f"Unit {unit.name} inactive")
    return {unit.name: Outcome.ACTIVATED}


def _is_scheduled(unit: Submission) -> bool:
    return unit.existing is not None and unit.existing.get("desiredState", "inactive") != "inactive"


def _send(client: Client, units: Sequence[Submission], state: str) -> None:
    """Write units, concurrently if there are many. Raises FleetError for the first failure."""
    calls = [
        (unit.name, {"options": options_json(parse(unit.contents)), "desiredState": state})
        for unit in units
    ]
    for unit, error in zip(units, client.set_units(calls), strict=True):
        if error is not None:
            message = f"Error creating units: failed creating unit {unit.name}: {error.message}"
            raise FleetError(message, error.hint) from error
