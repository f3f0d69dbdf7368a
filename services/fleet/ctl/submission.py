"""Units that are new to the cluster, or that get another text."""

from __future__ import annotations

import sys
from argparse import Namespace
from collections.abc import Sequence
from enum import Enum, auto
from itertools import groupby
from pathlib import Path

from services.fleet.ctl import unit_sources, waiting
from services.fleet.ctl.client import Client
from services.fleet.ctl.errors import CommandError
from services.fleet.ctl.units import find, is_pattern, options, rows
from services.fleet.unit import parse

STATES = {"load": "loaded", "start": "launched", "submit": "inactive"}
"""What a command wants of units."""


class Sent(Enum):
    """How far a unit is that the cluster did not have so."""

    KNOWN = auto()
    ORDERED = auto()
    """What the command wants of it has been said, too."""
    RUNS = auto()
    """It runs from another text now."""


def create(client: Client, flags: Namespace, command: str) -> dict[str, Sent]:
    """Send what is new; returns those units."""
    again = getattr(flags, "replace", False)
    arguments = [one for word in flags.words for one in _files(client, word, again)]
    found = unit_sources.fresh(client, arguments, command, again)
    if len(arguments) == 1 and found and found[0].before is None and command != "submit":
        return _order(client, found[0], STATES[command])
    sent: dict[str, Sent] = {}
    for runs, group in groupby(found, _runs):
        units = list(group)
        if not runs:
            _send(client, units, "inactive")
            waiting.for_current(client, flags, [unit.name for unit in units], "inactive")
        for unit in units:
            try:
                if runs:
                    _replace(client, flags, unit, STATES[command])
            except CommandError:
                if len(found) > 1:
                    done, left = len(sent), len(found) - len(sent) - 1
                    print(f"{done} units were changed, {left} were left alone", file=sys.stderr)
                raise
            sent[unit.name] = Sent.RUNS if runs else Sent.KNOWN
    return sent


def _order(client: Client, unit: unit_sources.Fresh, state: str) -> dict[str, Sent]:
    """Write the only unit of a command, and say at once what is wanted of it."""
    _send(client, [unit], state)
    written = {"name": unit.name, "options": rows(parse(unit.text)), "desiredState": state}
    client.cache.note(written)
    print(f"Unit {unit.name} inactive", flush=True)
    return {unit.name: Sent.ORDERED}


def _runs(unit: unit_sources.Fresh) -> bool:
    return unit.before is not None and unit.before.get("desiredState", "inactive") != "inactive"


def _send(client: Client, units: Sequence[unit_sources.Fresh], state: str) -> None:
    """Write units, side by side if they are many. Raises CommandError about the first refused."""
    calls = [
        (unit.name, {"options": rows(parse(unit.text)), "desiredState": state}) for unit in units
    ]
    for unit, error in zip(units, client.set_units(calls), strict=True):
        if error is not None:
            message = f"Error creating units: failed creating unit {unit.name}: {error.message}"
            raise CommandError(message, error.hint) from error


def _files(client: Client, word: str, again: bool) -> list[str]:
    """The files that a word names: a pattern means those of units that are to be replaced."""
    if not is_pattern(word):
        return [word]
    return (
        [str(Path(word).with_name(unit["name"])) for unit in find(client, [word])] if again else []
    )


def _replace(client: Client, flags: Namespace, unit: unit_sources.Fresh, state: str) -> None:
    """Have a unit run from another text, or from the old one again if that does not work."""
    starts = waiting.starts(client, [unit.name])
    _send(client, [unit], state)
    if flags.no_block:
        return
    try:
        if state == "launched":
            from hashlib import sha1  # It takes a while to import.

            digest = sha1(unit.text.encode(), usedforsecurity=False).hexdigest()
            waiting.for_active(client, flags, [unit.name], starts, digest=digest)
            waiting.for_steady(client, unit.name)
        waiting.for_current(client, flags, [unit.name], state)
    except CommandError as error:
        before = unit.before or {}
        old = before.get("desiredState", "inactive")
        client.set_unit(unit.name, options=rows(options(before)), desiredState=old)
        message = f"{error.message}: {unit.name} is back at its old text"
        raise CommandError(message, error.hint) from error
