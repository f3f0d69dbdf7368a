"""Units that a command acts on: as the cluster has them, and as machines say they are."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Protocol

from services.fleet.ctl.event_stream import Stream

Json = dict[str, Any]

FEW = 8
"""Units that are asked for one by one; for more, all of the cluster are."""
_AGAIN_S = 5.0
"""After which things are asked for again, whatever was heard."""
_GATHER_S = 0.02
"""In which the news of many units come together."""


class Source(Protocol):
    """The calls of the API that fill the cache."""

    def units(self) -> list[Json]:
        """All units."""

    def unit(self, name: str) -> Json | None:
        """One unit, if the cluster has it."""

    def states(self, unit: str = "") -> list[Json]:
        """What machines say of all units, or of one."""

    def stream(self, path: str) -> Stream | None:
        """Changes as they happen, if the server tells them."""


class Cache:
    """What was asked for is believed until this client changes something, or time passes.

    From `open` on the server's stream of changes keeps it up to date. Fleet 1.0 has none, and is
    asked again.
    """

    def __init__(self, client: Source) -> None:
        self._client = client
        self._stream: Stream | None = None
        self._has_stream = True
        self._asked = 0.0
        self._units: dict[str, Json | None] = {}
        self._states: dict[str, dict[str, Json]] = {}

    def open(self) -> None:
        """Hear of what changes, because it will have to be waited for."""
        if self._stream is None and self._has_stream:
            self._stream = self._client.stream("events")
            self._has_stream = self._stream is not None
            self._forget()

    def units(self, names: Collection[str]) -> Mapping[str, Json | None]:
        """Units by name; None for those that the cluster does not have."""
        missing = [name for name in names if self._units.get(name) is None]
        if len(missing) > FEW:
            listed = {unit["name"]: unit for unit in self._client.units()}
            self._units.update({name: listed.get(name) for name in missing})
        else:
            self._units.update({name: self._client.unit(name) for name in missing})
        return {name: self._units[name] for name in names}

    def states(self, names: Collection[str]) -> Mapping[str, Sequence[Json]]:
        """What machines say, by unit."""
        missing: dict[str, dict[str, Json]] = {n: {} for n in names if n not in self._states}
        for name in ("",) if len(missing) > FEW else tuple(missing):
            for state in self._client.states(name):
                if state["name"] in missing:
                    missing[state["name"]][state.get("machineID", "")] = state
        self._states.update(missing)
        return {name: tuple(self._states[name].values()) for name in names}

    def wait(self, seconds: float) -> None:
        """Let time pass, until there is news."""
        if self._stream is None:
            self.open()
            if self._stream is None:
                time.sleep(seconds)
                self._forget()
            return
        if len(self._units) > FEW:
            time.sleep(_GATHER_S)
        try:
            for event in self._stream.read(seconds):
                self._hear(event)
        except (OSError, ValueError):
            self._stream.close()
            self._stream = None
            time.sleep(seconds)  # It may be lost again and again.
            self._forget()
        if time.monotonic() > self._asked + _AGAIN_S:
            self._forget()

    def note(self, unit: Json) -> None:
        """This client has just written a unit, and knows how it is."""
        self._units[unit["name"]] = unit

    def changed(self) -> None:
        """This client is about to change something."""
        if self._stream is None:
            self._forget()

    def close(self) -> None:
        """Hear no longer."""
        if self._stream is not None:
            self._stream.close()

    def _forget(self) -> None:
        self._asked = time.monotonic()
        self._units.clear()
        self._states.clear()

    def _hear(self, event: Json) -> None:
        kind, name = event.get("kind"), event.get("name", "")
        if kind == "unit" and name in self._units:
            self._units[name] = event.get("unit")
        elif kind == "state" and name in self._states:
            states, machine = self._states[name], event.get("machineID", "")
            states.pop(machine, None)
            if state := event.get("state"):
                states[machine] = state
