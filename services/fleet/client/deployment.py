"""Read, start and destroy the units of a cluster, as fleetctl does but without output.

This is for other programs that have unit files in memory, such as `gear deploy`.
"""

from __future__ import annotations

import math
import os
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import NamedTuple
from urllib.parse import quote

from services.fleet import unit as unit_files
from services.fleet.client import lifecycle, options, units, updates, verdicts, waiting
from services.fleet.client.api import Client
from services.fleet.client.endpoint import connect
from services.fleet.client.errors import FleetError
from services.fleet.client.submission import Submission, submit
from services.fleet.unit import variables as unit_variables
from services.fleet.unit.dns_names import label as dns_label
from services.fleet.unit.volumes import fleet_options as volume_options

__all__ = [
    "Cluster",
    "FleetError",
    "Unit",
    "dns_label",
    "normalized",
    "unit_variables",
    "volume_options",
]


class Unit(NamedTuple):
    text: str
    desired_state: str
    is_up: bool
    ports: Collection[int]
    """The ports that it reserves."""
    variables_id: str = ""


def normalized(name: str, text: str) -> str:
    """Return a unit file as the cluster stores it. Raises FleetError if it is invalid."""
    try:
        return unit_files.unit(name, text, source=True).contents
    except unit_files.UnitError as error:
        raise FleetError(f"{name}: {error.message}", error.hint) from None


class Cluster:
    """The cluster that `FLEETCTL_*` select. Every method raises FleetError."""

    def units(self) -> dict[str, Unit]:
        with _connected() as client:
            up = {state.name for state in client.states() if verdicts.is_up(state)}
            return {
                unit["name"]: Unit(
                    units.unit_contents(unit),
                    unit.get("desiredState", "inactive"),
                    unit["name"] in up,
                    units.requirements_of(unit).resources.ports,
                    units.requirements_of(unit).variables,
                )
                for unit in client.units()
            }

    def machine_count(self) -> int:
        with _connected() as client:
            return len(client.machines())

    def domain(self) -> str:
        """Return the domain of the units' DNS names."""
        with _connected() as client:
            return str(client.call("GET", "endpoints")["domain"])

    def variables(self, name: str, variables_id: str) -> unit_variables.Variables | None:
        """Return the variables that are stored beside a unit, or None if they are gone."""
        with _connected() as client:
            return client.variables(name, variables_id)

    def put_variables(self, name: str, variables_id: str, values: unit_variables.Variables) -> None:
        """Store variables, just before the unit file that has their ID."""
        with _connected() as client:
            client.set_variables(name, variables_id, values)

    def put(self, name: str, text: str, desired_state: str = "inactive") -> None:
        """Create or replace a unit, without waiting."""
        lines = units.options_json(unit_files.parse(text))
        with _connected() as client:
            client.set_unit(name, options=lines, desiredState=desired_state)

    def start(self, name: str, text: str, timeout: float) -> None:
        """Create or replace a unit, and wait until it is up and healthy."""
        contents = normalized(name, text)
        wait = _wait(timeout)
        with _connected() as client:
            # If the cluster has this unit file already, nothing has to be submitted. But while an
            # update of the unit is unfinished, it may still replace that file or roll it back.
            is_settled = name not in updates.unsettled_units(client)
            old = client.cache.units([name])[name]
            is_same = old is not None and units.unit_contents(old) == contents
            changes = [] if is_same and is_settled else [Submission(name, contents, old)]
            outcomes = submit(client, changes, "start", wait, alone=True)
            stored = units.find(client, [name])
            if [units.unit_contents(unit) for unit in stored] != [contents]:
                raise FleetError(f"Unit {name} was destroyed or changed by another command")
            lifecycle.activate(client, stored, outcomes, "start", wait)
            # An update succeeds for a unit that had no machine before and still has none. This
            # method promises a running unit, so that is an error here.
            was_replaced = changes and old
            if was_replaced and any(waiting.runs_nowhere(client, unit) for unit in stored):
                message = f"Unit {name} has the new unit file, but goes on waiting for a machine"
                raise FleetError(message, command=f"fleetctl explain {name}")

    def destroy(self, names: Sequence[str], timeout: float) -> None:
        """Remove units, and wait until they have stopped."""
        with _connected() as client:
            # After the registry was emptied or restored, machines *keep* their units running and
            # ignore what the registry says about them. Destroying such a unit would not stop it.
            waiting.check_not_kept(client.machines(), names)
            for error in lifecycle.destroy(client, names, _wait(timeout)):
                raise error

    def journal(self, name: str) -> list[str]:
        """Return the last lines of a unit's journal, or none if they cannot be had."""
        with suppress(FleetError), _connected() as client:
            if machine := (client.unit(name) or {}).get("machineID"):
                path = f"units/{quote(name)}/journal"
                text, _ = client.query_machine(path, machine, lines=30, output="cat")
                return text.splitlines()
        return []


def _wait(timeout: float) -> waiting.Wait:
    return waiting.Wait(math.ceil(timeout / waiting.ATTEMPT_S))


@contextmanager
def _connected() -> Iterator[Client]:
    try:
        with connect(options.from_environment(os.environ)) as client:
            yield client
    except FleetError as error:
        raise FleetError(f"fleet: {error.message}", error.advice, command=error.command) from None
