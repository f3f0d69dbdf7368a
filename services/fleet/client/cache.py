"""A client-side cache of the units that a command acts on, and of their states."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from services.fleet.client.event_stream import Stream
from services.fleet.client.wire import decode_state

if TYPE_CHECKING:
    from services.fleet.unit_state import UnitState

Json = dict[str, Any]

MAX_SINGLE_FETCHES = 8
"""Up to this many units are fetched individually. For more, one request lists all units."""
_MAX_AGE_S = 5.0
"""The cache is invalidated after this time, even if the event stream is open."""
_BATCH_DELAY_S = 0.02
"""The delay before reading events for many units, so that they arrive in batches."""


class Source(Protocol):
    """The API calls that fill the cache."""

    def units(self) -> list[Json]:
        """Return all units."""

    def unit(self, name: str) -> Json | None:
        """Return a unit, or None if it does not exist."""

    def states(self, unit: str = "") -> list[UnitState]:
        """Return the reported states of all units, or only those of `unit`."""

    def stream(self, path: str) -> Stream | None:
        """Open an event stream, or return None if it is unavailable."""


class Cache:
    """Cached units and unit states.

    After `subscribe`, the server's event stream keeps the entries current. Without a stream, as
    with fleet 1.0, they are invalidated by each write and each `wait`, which amounts to polling.
    """

    def __init__(self, client: Source) -> None:
        self._client = client
        self._stream: Stream | None = None
        self._has_stream = True
        """Whether the server may offer a stream. It is false once opening one has failed."""
        self._invalidated_at = 0.0
        self._units: dict[str, Json | None] = {}
        self._states: dict[str, dict[str, UnitState]] = {}
        """The states, by unit name and then by machine ID."""

    def subscribe(self) -> None:
        """Open the event stream, unless it is already open or known to be unavailable."""
        if self._stream is None and self._has_stream:
            self._stream = self._client.stream("events")
            self._has_stream = self._stream is not None
            self.invalidate()

    def units(self, names: Collection[str]) -> Mapping[str, Json | None]:
        """Return units by name. The value is None for a unit that does not exist."""
        missing = [name for name in names if self._units.get(name) is None]
        if len(missing) > MAX_SINGLE_FETCHES:
            listed = {unit["name"]: unit for unit in self._client.units()}
            self._units.update({name: listed.get(name) for name in missing})
        else:
            self._units.update({name: self._client.unit(name) for name in missing})
        return {name: self._units[name] for name in names}

    def states(self, names: Collection[str]) -> Mapping[str, Sequence[UnitState]]:
        """Return the reported states of each unit."""
        missing: dict[str, dict[str, UnitState]] = {n: {} for n in names if n not in self._states}
        queries = ("",) if len(missing) > MAX_SINGLE_FETCHES else tuple(missing)  # "" is all units.
        for name in queries:
            for state in self._client.states(name):
                if state.name in missing:
                    missing[state.name][state.machine] = state
        self._states.update(missing)
        return {name: tuple(self._states[name].values()) for name in names}

    def wait(self, seconds: float) -> None:
        """Wait up to `seconds` for events and apply them.

        Without a stream, try to open one. If that works, return at once, because the cache is then
        empty. Otherwise sleep and invalidate.
        """
        if self._stream is None:
            self.subscribe()
            if self._stream is None:
                time.sleep(seconds)
                self.invalidate()
            return
        if len(self._units) > MAX_SINGLE_FETCHES:
            time.sleep(_BATCH_DELAY_S)
        try:
            for event in self._stream.read(seconds):
                self._apply_event(event)
        except (OSError, ValueError):
            self._stream.close()
            self._stream = None
            time.sleep(seconds)  # Avoid a busy loop if the stream keeps failing.
            self.invalidate()
        if time.monotonic() > self._invalidated_at + _MAX_AGE_S:
            self.invalidate()

    def put_unit(self, unit: Json) -> None:
        """Cache a unit that this client has just written."""
        self._units[unit["name"]] = unit

    def before_write(self) -> None:
        """Invalidate the cache before a write, unless the event stream will report the change."""
        if self._stream is None:
            self.invalidate()

    def close(self) -> None:
        """Close the event stream."""
        if self._stream is not None:
            self._stream.close()

    def invalidate(self) -> None:
        """Forget everything, so that it is fetched again."""
        self._invalidated_at = time.monotonic()
        self._units.clear()
        self._states.clear()

    def _apply_event(self, event: Json) -> None:
        kind = event.get("kind")
        name = event.get("name", "")
        if kind == "unit" and name in self._units:
            self._units[name] = event.get("unit")
        elif kind == "state" and name in self._states:
            states = self._states[name]
            machine = event.get("machineID", "")
            states.pop(machine, None)
            if state := event.get("state"):
                states[machine] = decode_state(state)
