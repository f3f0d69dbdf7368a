"""Waiting until machines have done what is wanted, and saying why when they do not."""

from __future__ import annotations

import sys
import time
from argparse import Namespace
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain

from services.fleet.ctl.client import Client, Json
from services.fleet.ctl.errors import ApiError, CommandError
from services.fleet.ctl.units import place
from services.fleet.model import STEADY_S

ATTEMPT_S = 2.0
"""What `--block-attempts` counts."""
_SOONEST, _LATEST = 0.02, 0.25
_GIVE_UP = 5
"""Attempts during which a unit may be started again and again before it counts as failed."""
_BROKEN = ("bad-setting", "error", "masked", "not-found")
"""Load states of a unit that systemd does not take."""


class Deadline:
    """Pauses between looks, until the attempts are used up."""

    def __init__(self, client: Client, flags: Namespace) -> None:
        self._cache = client.cache
        attempts = getattr(flags, "block_attempts", 0)
        self._begun = time.monotonic()
        self._end = self._begun + attempts * ATTEMPT_S if attempts > 0 else None
        self._pause = _SOONEST

    @property
    def attempts(self) -> float:
        """How many have passed."""
        return (time.monotonic() - self._begun) / ATTEMPT_S

    def pause(self) -> bool:
        """Wait for news, or a moment; False when there is no time left."""
        if self._end is not None and time.monotonic() >= self._end:
            return False
        self._cache.wait(self._pause)
        self._pause = min(self._pause * 1.5, _LATEST)
        return True


def for_current(client: Client, flags: Namespace, names: Sequence[str], wanted: str) -> None:
    """Wait until units are `wanted`, and print where. Raises CommandError: not in time."""
    deadline, waiting, told, moved = Deadline(client, flags), dict.fromkeys(names), False, 0.0
    while waiting:
        for name, unit in client.cache.units(waiting).items():
            if unit is None:
                raise CommandError(f"Error waiting for units: unit {name} was destroyed")
            if unit.get("currentState", "inactive") == wanted:
                del waiting[name]
                _tell(client, unit)
                moved = deadline.attempts
        # As long as others get on, it will be their turn.
        if waiting and deadline.attempts >= moved + 1 and not told:
            told = True
            for name in waiting:
                explain(client, name)
        if waiting and not deadline.pause():
            late = next(iter(waiting))
            message = f"timed out waiting for unit {late} to report state {wanted}"
            raise CommandError(f"Error waiting for units: {message}")


def for_ordered(client: Client, flags: Namespace, names: Sequence[str], wanted: str) -> None:
    """Wait, on the event stream, for machines to make units `wanted`. Raises CommandError."""
    if names:
        client.cache.open()
        for_current(client, flags, names, wanted)


def _tell(client: Client, unit: Json) -> None:
    where = f" on {place(client, unit['machineID'])}" if unit.get("machineID") else ""
    print(f"Unit {unit['name']} {unit.get('currentState', 'inactive')}{where}", flush=True)


def explain(client: Client, name: str) -> None:
    """Say on standard error why a unit waits, if the server knows."""
    try:
        reasons = client.call("GET", f"units/{name}/reasons").get("reasons", ())
    except ApiError:
        return  # fleet 1.0 has no reasons.
    for reason in reasons:
        print(f"{name} waits: {reason}", file=sys.stderr)


Starts = Mapping[tuple[str, str], float]
"""When units were started last, by their names and machines."""


def starts(client: Client, names: Collection[str]) -> Starts:
    """To be asked before units are started: what they say of a start before that is old."""
    states = chain.from_iterable(client.cache.states(names).values())
    return {(state["name"], state.get("machineID", "")): state.get("since", 0) for state in states}


def for_active(
    client: Client,
    flags: Namespace,
    names: Iterable[str],
    before: Starts,
    *,
    again: bool = False,
    digest: str = "",
) -> None:
    """Wait until units are up; until they were started `again`, or from the text with this hash.

    A unit that did its work and ended well counts. Raises CommandError: one failed, or is late.
    """
    deadline, waiting, told = Deadline(client, flags), dict.fromkeys(names), False
    while waiting:
        for name, states in client.cache.states(waiting).items():
            # All are looked at: one that failed is to be heard of, however many are not done.
            done = [_is_done(state, before, again, digest, deadline) for state in states]
            if done and all(done):
                del waiting[name]
            elif not done and deadline.attempts >= 1 and not told:
                told = True
                explain(client, name)
        if waiting and not deadline.pause():
            message = f"timed out waiting for unit {next(iter(waiting))} to report active state"
            raise CommandError(f"Error waiting for units: {message}")


def for_steady(client: Client, name: str) -> None:
    """Watch a unit that has just come up for a moment longer.

    systemd calls a simple service active as soon as it is forked, however soon it crashes.
    Raises CommandError: it fails meanwhile.
    """
    end = time.monotonic() + STEADY_S
    while (left := end - time.monotonic()) > 0:
        client.cache.wait(min(left, _LATEST))
        for state in client.cache.states([name])[name]:
            if _restarts(state) or state.get("systemdActiveState") == "failed":
                raise CommandError(f"Unit {name} failed", f"fleetctl journal {name}")


def _restarts(state: Json) -> bool:
    return "auto-restart" in state.get("systemdSubState", "")


def _is_done(state: Json, before: Starts, again: bool, digest: str, deadline: Deadline) -> bool:
    if digest and state.get("hash") != digest:
        return False
    name, active, load = (
        state.get(key) for key in ("name", "systemdActiveState", "systemdLoadState")
    )
    began = state.get("since")  # fleet 1.0 does not say.
    is_old = began is not None and began <= before.get((str(name), state.get("machineID", "")), -1)
    if is_old and (again or active != "active"):
        return False
    if load in _BROKEN and deadline.attempts > 1:
        raise CommandError(f"Unit {name} cannot be loaded: {load}", f"fleetctl status {name}")
    looping = _restarts(state) and (bool(digest) or deadline.attempts > _GIVE_UP)
    if active == "failed" or looping:
        what = "ends and is started again and again" if looping else "failed"
        raise CommandError(f"Unit {name} {what}", f"fleetctl journal {name}")
    ended = deadline.attempts > 1 if began is None else began > 0
    return active == "active" or (active == "inactive" and ended)
