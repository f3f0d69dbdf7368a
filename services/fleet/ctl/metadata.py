"""`fleetctl metadata`: the labels by which units and configs select machines."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence

from services.fleet.client import waiting
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import FleetError
from services.fleet.client.labels import machine_label
from services.fleet.client.units import requirements_of
from services.fleet.ctl.command_table import ATTEMPTS, NO_BLOCK
from services.fleet.ctl.flags import Arguments, UsageError, wait_of
from services.fleet.ctl.maintenance import interruption_warning
from services.fleet.ctl.remote import find_machine
from services.fleet.goals import STAYS_WITH_DATA
from services.fleet.model import Data
from services.fleet.unit import metadata
from services.lib.cli.commands import Command, in_package

_NOTICE_ATTEMPTS = 5
"""How long the scheduler gets to notice new metadata, in attempts of two seconds."""

COMMANDS = in_package(
    "services.fleet.ctl",
    Command(
        "remove",
        "MACHINE KEY...",
        "Remove metadata from a machine, even if its token or fleet.conf sets it",
        "metadata:remove",
        (ATTEMPTS, NO_BLOCK),
    ),
    Command(
        "set",
        "MACHINE KEY=VALUE...",
        "Set metadata on a machine; it overrides the machine's token and fleet.conf",
        "metadata:set_values",
        (ATTEMPTS, NO_BLOCK),
    ),
)


def set_values(client: Client, flags: Arguments) -> int:
    if len(flags.args) < 2:
        raise UsageError("expected a machine, and at least one KEY=VALUE")
    values = parse_pairs(flags.args[1:])
    return _change(client, flags, _find(client, flags.args[0]), values)


def remove(client: Client, flags: Arguments) -> int:
    keys = _split(flags.args[1:])
    if not keys:
        raise UsageError("expected a machine, and at least one key")
    machine = _find(client, flags.args[0])
    for key in keys:
        if "=" in key:
            raise UsageError(f"expected a key without a value, such as {key.partition('=')[0]}")
        if key not in machine.get("metadata", {}):
            raise FleetError(
                f"Machine {_label(machine)} has no metadata key {key}, so nothing was removed",
                command="fleetctl list-machines",
            )
    return _change(client, flags, machine, dict.fromkeys(keys, ""))


def parse_pairs(lists: Iterable[str]) -> dict[str, str]:
    """Parse arguments such as `role=web,zone=a`. Raises UsageError."""
    values: dict[str, str] = {}
    for pair in _split(lists):
        key, _, value = (part.strip() for part in pair.partition("="))
        if not (key and value):
            raise UsageError(f'the metadata "{pair}" is not KEY=VALUE')
        try:
            metadata.check(key, value)
        except ValueError as error:
            raise UsageError(str(error)) from None
        if values.setdefault(key, value) != value:
            raise UsageError(f"the metadata gives {key} two values")
    return values


def _split(lists: Iterable[str]) -> list[str]:
    return [word.strip() for text in lists for word in text.split(",")]


def _find(client: Client, text: str) -> Json:
    """Look up a machine by its host name if that is unique, and otherwise by ID or address."""
    named = [machine for machine in client.machines() if text and machine.get("hostname") == text]
    return named[0] if len(named) == 1 else find_machine(client, text)


def _change(client: Client, flags: Arguments, machine: Json, values: Mapping[str, str]) -> int:
    """Set or, with an empty value, remove keys. Print the metadata that the cluster then has."""
    leaving = _warn_of_moves(client, machine["id"], {**machine.get("metadata", {}), **values})
    client.change_metadata(machine["id"], values)
    stored = find_machine(client, machine["id"]).get("metadata", {})
    if unchanged := [key for key, value in values.items() if stored.get(key, "") != value]:
        raise FleetError(f"The server has not changed {unchanged[0]}", "try again")
    text = ",".join(f"{key}={value}" for key, value in sorted(stored.items()))
    summary = f"the metadata {text}" if text else "no metadata"
    print(f"Machine {_label(machine)} has {summary}")
    if leaving and not flags.no_block:
        _await_first_steps(client, machine["id"], leaving)
        waiting.for_moves(client, wait_of(flags), dict.fromkeys(leaving, str(machine["id"])))
    return 0


def _await_first_steps(client: Client, machine_id: str, names: Sequence[str]) -> None:
    """Give the scheduler a moment to notice the new metadata, and to take the units away."""
    deadline = waiting.Deadline(client, waiting.Wait(_NOTICE_ATTEMPTS))
    for name in names:
        while (client.unit(name) or {}).get("machineID") == machine_id:
            if not deadline.pause():  # The time is up.
                break


def _warn_of_moves(client: Client, machine_id: str, new: Mapping[str, str]) -> list[str]:
    """Warn of the units that the `new` metadata drives off a machine, and return their names."""
    leaving: list[str] = []
    with_volumes = {state.name for state in client.states() if state.has_volumes}
    for unit in client.units():
        name = unit["name"]
        needed = requirements_of(unit)
        fits = all(new.get(key) in values for key, values in needed.metadata.items())
        if fits or unit.get("machineID") != machine_id:
            continue
        if needed.data is Data.LOCAL or name in with_volumes:
            warning = f"{name} {STAYS_WITH_DATA}, against its MachineMetadata="
        else:
            warning = f"{name} leaves this machine, because of its MachineMetadata="
            leaving.append(name)
        print(f"WARNING: {warning}", file=sys.stderr)
    request = {"metadata": {key: value for key, value in new.items() if value}}
    for name, reason in client.preview(f"machines/{machine_id}/preview-metadata", request).items():
        print(interruption_warning(name, reason), file=sys.stderr)
    return leaving


def _label(machine: Json) -> str:
    return machine_label(machine["id"], machine.get("primaryIP", ""))
