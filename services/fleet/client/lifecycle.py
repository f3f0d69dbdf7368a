"""Changing the desired state of submitted units, and waiting for it. All raise FleetError.

A unit's desired state is `inactive`, `loaded` (on a machine, but not started) or `launched`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import groupby

from services.fleet.client import verdicts, waiting
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.submission import STATES, Outcome
from services.fleet.client.units import (
    depends_on_order,
    desired,
    in_order,
    is_global,
    is_meant_to_end,
)
from services.fleet.client.verdicts import ExpectedState
from services.fleet.client.waiting import Wait


def destroy(client: Client, names: Sequence[str], wait: Wait) -> list[ApiError]:
    """Stop and remove units. Return the errors of those that remain."""
    destroyed: list[str] = []
    errors: list[ApiError] = []
    for name, error in zip(names, client.destroy(names), strict=True):
        if error is None:
            destroyed.append(name)
        elif error.code != 404:  # 404 means that the unit was already destroyed.
            hint = f"\nhint: {error.hint}" if error.hint else ""
            client.warn(f"Error destroying units: {error.message}{hint}")
            errors.append(error)
    if destroyed and wait.block:
        client.cache.subscribe()
        waiting.for_stopped(client, wait, destroyed, gone=True)
    for name in destroyed:
        client.say(f"Destroyed {name}")
    return errors


def restart_one(client: Client, wait: Wait, unit: Json, rolling: bool = False) -> None:
    """Restart a loaded or launched unit, and wait until it is up. Raises FleetError.

    With `rolling`, even one automatic restart is a failure, and a global unit is reported like any
    other.
    """
    name = unit["name"]
    before = client.cache.states([name])[name]
    if desired(unit) == "loaded":
        # A loaded unit runs if a timer, a socket or another unit has started it.
        if any(map(verdicts.is_running, before)) and client.act(name, "stop"):
            waiting.for_stopped(client, wait, [name], gone=False)
        client.set_unit(name, desiredState="launched")
    elif not client.act(name, "restart"):
        raise FleetError(f"Unable to restart unit {name}", "stop it, then start it again")
    non_global = [name] if rolling else _report_globals(client, [unit], "restart")
    if not wait.block:
        _report_triggered(client, non_global, "restart")
        return
    client.cache.subscribe()
    goal = ExpectedState(
        is_global=is_global(unit),
        before=waiting.start_times(before),
        restarted=True,
        strict=rolling,
        must_stay_up=any(map(verdicts.is_up, before)) and not is_meant_to_end(unit),
    )
    waiting.for_goals(client, wait, {name: goal})
    waiting.for_current(client, wait, non_global, "launched")


def await_stopped(
    client: Client, wait: Wait, units: Sequence[Json], verb: str, state: str, done: str
) -> None:
    """Wait for the result of the command `verb`, which is `stop` or `unload`.

    `state` is the state that it leads to, and `done` is the verb's past tense, for the report.
    """
    names = _report_globals(client, units, verb)
    if not wait.block:
        _report_triggered(client, names, verb)
    elif units:
        client.cache.subscribe()
        everything = [unit["name"] for unit in units]
        waiting.for_stopped(client, wait, everything, gone=state == "inactive")
        waiting.for_current(client, wait, names, state)
        names = everything
    client.warn(f"Successfully {done} units [{' '.join(names)}].")


def _report_globals(client: Client, units: Sequence[Json], verb: str) -> list[str]:
    """Report `Triggered` for global units, as fleet 1.0 does. Return the other names."""
    names: list[str] = []
    for unit in units:
        if is_global(unit):
            client.say(f"Triggered global unit {unit['name']} {verb}")
        else:
            names.append(unit["name"])
    return names


def _report_triggered(client: Client, names: Sequence[str], verb: str) -> None:
    for name in names:
        client.say(f"Triggered unit {name} {verb}")


def set_desired(client: Client, units: Sequence[Json], state: str) -> None:
    """Set the desired state of units, sequentially for those that refer to other units.

    Raises ApiError.
    """
    for ordered, group in groupby(units, depends_on_order):
        calls = [(unit["name"], {"desiredState": state}) for unit in group]
        for error in client.set_units(calls, in_order=ordered):
            if error is not None:
                raise error


def activate(
    client: Client, units: Sequence[Json], outcomes: Mapping[str, Outcome], command: str, wait: Wait
) -> None:
    """Carry out `load` or `start`. `outcomes` are those of the units' submission."""
    state = STATES[command]
    units = in_order(units)
    if not units and not outcomes:
        raise FleetError("Units not found in registry")
    # The update has already brought the replaced units to their state.
    units = [unit for unit in units if outcomes.get(unit["name"]) is not Outcome.REPLACED]
    # Units that were just submitted have no earlier state.
    before = client.cache.states([unit["name"] for unit in units if unit["name"] not in outcomes])
    goals: dict[str, ExpectedState] = {}
    triggered: list[Json] = []  # The units that are reported to the user.
    changing: list[Json] = []  # Those whose desired state has to be set.
    dead: list[str] = []  # Those that are launched already, but have to be started again.
    for unit in units:
        name = unit["name"]
        states = before.get(name, ())  # It ends up with the runs that a new start must follow.
        if outcomes.get(name) is Outcome.ACTIVATED:
            triggered.append(unit)
        elif desired(unit) != state:
            triggered.append(unit)
            changing.append(unit)
        elif state == "launched" and any(map(verdicts.is_dead, states)):
            triggered.append(unit)
            dead.append(name)
            states = list(filter(verdicts.is_dead, states))
        elif not states and not is_global(unit):
            triggered.append(unit)  # It is still waiting for a machine.
        elif states and all(map(verdicts.is_up, states)):
            continue
        else:
            states = ()  # It is on its way, or in trouble: watch the current run.
        goals[name] = ExpectedState(
            launched=state == "launched",
            is_global=is_global(unit),
            before=waiting.start_times(states),
        )
    set_desired(client, changing, state)
    _start_again(client, dead)
    non_global = _report_globals(client, triggered, command)
    if not wait.block:
        _report_triggered(client, non_global, command)
        return
    if stopping := [unit["name"] for unit in changing if desired(unit) == "launched"]:
        waiting.for_stopped(client, wait, stopping, gone=False)  # `load` stops a launched unit.
    waiting.for_current_streaming(client, wait, non_global, state)
    waiting.for_goals(client, wait, goals)


def _start_again(client: Client, names: Sequence[str]) -> None:
    for name in names:
        if not client.act(name, "start"):
            raise FleetError(f"Unable to start unit {name} again", "stop it first")


def await_started(client: Client, wait: Wait, name: str, is_global: bool) -> None:
    """Wait until a new unit is launched and up. Raises FleetError."""
    waiting.for_current_streaming(client, wait, [name], "launched")
    waiting.for_goals(client, wait, {name: ExpectedState(is_global=is_global)})
