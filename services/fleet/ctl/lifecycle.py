"""submit, load, start, stop, unload, destroy and restart."""

from __future__ import annotations

import sys
from argparse import Namespace
from collections.abc import Sequence
from itertools import groupby

from services.fleet.ctl import waiting
from services.fleet.ctl.client import Client, Json
from services.fleet.ctl.errors import CommandError
from services.fleet.ctl.submission import STATES, Sent, create
from services.fleet.ctl.units import depends_on_order, find, in_order, is_global


def submit(client: Client, flags: Namespace) -> int:
    """Send units without starting them."""
    if _none(flags.words):
        return 0
    create(client, flags, "submit")
    return 0


def load(client: Client, flags: Namespace) -> int:
    """Have units on machines, not started."""
    return _activate(client, flags, "load")


def start(client: Client, flags: Namespace) -> int:
    """Have units run."""
    return _activate(client, flags, "start")


def stop(client: Client, flags: Namespace) -> int:
    """Have units stop where they are."""
    units = _found(client, flags.words)
    if units is None:
        return 0
    states = [unit.get("desiredState", "inactive") for unit in units]
    known = states.index("inactive") if "inactive" in states else len(units)
    launched = [unit for unit in units[:known] if unit["desiredState"] == "launched"]
    _want(client, launched, "loaded")
    if known < len(units):
        raise CommandError(f"Unable to stop unit {units[known]['name']} in state inactive")
    stopping = [unit for unit in launched if unit.get("machineID") or is_global(unit)]
    _end(client, flags, stopping, "stop", "loaded", "stopped")
    return 0


def unload(client: Client, flags: Namespace) -> int:
    """Take units off their machines."""
    units = _found(client, flags.words)
    if units is None:
        return 0
    wanted = [unit for unit in units if unit.get("desiredState", "inactive") != "inactive"]
    _want(client, wanted, "inactive")
    _end(client, flags, wanted, "unload", "inactive", "unloaded")
    return 0


def destroy(client: Client, flags: Namespace) -> int:
    """Stop and forget units."""
    units = _found(client, flags.words)
    if units is None:
        return 0
    status = 0
    names = [unit["name"] for unit in units]
    destroyed: list[str] = []
    for name, error in zip(names, client.destroy(names), strict=True):
        if error is None:
            destroyed.append(name)
        elif error.code != 404:  # It was gone already.
            print(f"Error destroying units: {error.message}", file=sys.stderr)
            status = 1
    left = {} if flags.no_block else client.cache.units(destroyed)
    for name in destroyed:
        deadline = waiting.Deadline(client, flags)
        while left.get(name) and deadline.pause():
            left = client.cache.units(destroyed)
        print(f"Destroyed {name}", flush=True)
    return status


def restart(client: Client, flags: Namespace) -> int:
    """Stop and start units where they are."""
    if _none(flags.words):
        return 0
    units = find(client, flags.words)
    create(client, flags, "submit")
    for unit in units:
        name = unit["name"]
        if is_global(unit) and unit.get("desiredState") == "launched":
            client.call("POST", f"units/{name}/restart", {})
            print(f"Triggered global unit {name} restart")
        elif is_global(unit) or unit.get("currentState", "inactive") == "inactive":
            state = unit.get("desiredState", "inactive") if is_global(unit) else "inactive"
            print(f"Unable to restart unit {name} in state {state}", file=sys.stderr)
        elif unit.get("desiredState") == "launched":
            restart_one(client, flags, name)
        else:
            before = waiting.starts(client, [name])
            client.set_unit(name, desiredState="launched")
            await_started(client, flags, [name], before)
    return 0


def restart_one(client: Client, flags: Namespace, name: str) -> None:
    """Start a running unit again, and wait for it. Raises CommandError."""
    before = waiting.starts(client, [name])
    client.call("POST", f"units/{name}/restart", {})
    waiting.for_active(client, flags, [name], before, again=True)
    waiting.for_current(client, flags, [name], "launched")


def _none(words: Sequence[str]) -> bool:
    if not words:
        print("No units given", file=sys.stderr)
    return not words


def _found(client: Client, words: Sequence[str]) -> list[Json] | None:
    if _none(words):
        return None
    units = find(client, words)
    if not units:
        print("Units not found in registry", file=sys.stderr)
    return units or None


def _end(
    client: Client, flags: Namespace, units: Sequence[Json], verb: str, state: str, done: str
) -> None:
    names = _triggered(units, verb)
    if flags.no_block:
        _say_triggered(names, verb)
    else:
        waiting.for_ordered(client, flags, names, state)
    print(f"Successfully {done} units [{' '.join(names)}].", file=sys.stderr)


def _triggered(units: Sequence[Json], verb: str) -> list[str]:
    """Tell of global units, which nobody waits for; returns the names of the others."""
    names: list[str] = []
    for unit in units:
        if is_global(unit):
            print(f"Triggered global unit {unit['name']} {verb}")
        else:
            names.append(unit["name"])
    return names


def _say_triggered(names: Sequence[str], verb: str) -> None:
    for name in names:
        print(f"Triggered unit {name} {verb}")


def _want(client: Client, units: Sequence[Json], state: str) -> None:
    """Have units so: in their order where they say something of others. Raises ApiError."""
    for minds, group in groupby(units, depends_on_order):
        calls = [(unit["name"], {"desiredState": state}) for unit in group]
        for error in client.set_units(calls, in_order=minds):
            if error is not None:
                raise error


def _activate(client: Client, flags: Namespace, command: str) -> int:
    if _none(flags.words):
        return 0
    sent = create(client, flags, command)
    state = STATES[command]
    units = in_order(find(client, flags.words))
    if not units:
        raise CommandError("Units not found in registry")
    # What was just created has never been started.
    old = [unit["name"] for unit in units if unit["name"] not in sent] if command == "start" else []
    starts, failed = waiting.starts(client, old), _failed(client, old)
    ordered = {name for name, how in sent.items() if how is Sent.ORDERED}
    triggered = [
        unit
        for unit in units
        if sent.get(unit["name"]) is not Sent.RUNS
        if unit.get("desiredState") != state or unit["name"] in failed or unit["name"] in ordered
    ]
    left = [unit for unit in triggered if unit["name"] not in ordered]
    for again, group in groupby(left, lambda unit: unit.get("desiredState") == state):
        changing = list(group)
        if not again:
            _want(client, changing, state)
            continue
        for unit in changing:
            client.call("POST", f"units/{unit['name']}/restart", {})
    waited = _triggered(triggered, command)
    if flags.no_block:
        _say_triggered(waited, command)
    elif state == "launched":
        await_started(client, flags, waited, starts)
    else:
        waiting.for_ordered(client, flags, waited, state)
    return 0


def _failed(client: Client, names: Sequence[str]) -> set[str]:
    said = client.cache.states(names)
    return {name for name in names if any(map(_has_failed, said[name]))}


def _has_failed(state: Json) -> bool:
    return state.get("systemdActiveState") == "failed"


def await_started(
    client: Client, flags: Namespace, names: Sequence[str], before: waiting.Starts
) -> None:
    """Wait until units run that were told to, and said `before` when. Raises CommandError."""
    waiting.for_ordered(client, flags, names, "launched")
    waiting.for_active(client, flags, names, before)
