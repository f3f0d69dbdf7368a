"""The fleet API client. It returns the API's JSON objects unchanged."""

from __future__ import annotations

import sys
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from services.fleet.client import wire
from services.fleet.client.cache import Cache
from services.fleet.client.connection import Connection, Dial
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.event_stream import Stream
from services.lib.http.http1 import Response

if TYPE_CHECKING:
    from services.fleet.unit_state import UnitState

Json = dict[str, Any]

_PAGE_SIZE = 10_000
"""The requested page size. fleet 1.0 ignores it and returns 100 rows."""
_REQUESTS_PER_CONNECTION = 4
"""A bulk operation opens one connection for every this many requests."""
_RELAY_TIMEOUT_S = 10.0
"""The minimum timeout for requests that the server relays to another machine."""
GOAL_TIMEOUT_S = 30.0
"""The minimum timeout for requests that wait for the scheduler, which may have to be elected."""


class Client:
    """An API client that spreads bulk operations over up to `max_connections` connections."""

    def __init__(
        self,
        dial: Dial,
        host: str = "fleet",
        token: str = "",
        debug: bool = False,
        max_connections: int = 1,
    ) -> None:
        self._dial = dial
        self._max_connections = max_connections
        self._connections = [Connection(dial)]
        self._host = host
        self._token = token
        self._debug = debug
        self.cache = Cache(self)
        """The units that the current command acts on and waits for."""
        self.say: Callable[[str], object] = lambda _: None
        self.warn: Callable[[str], object] = lambda _: None
        """The operations in `lifecycle` and `waiting` report their progress to these two."""

    # --- units

    def units(self) -> list[Json]:
        """Return all units, sorted by name."""
        return list(self._pages("units", "units"))

    def unit(self, name: str) -> Json | None:
        """Return a unit, or None if it does not exist."""
        return self._get_or_none(f"units/{quote(name)}")

    def set_unit(self, name: str, **fields: object) -> None:
        """Create a unit, or change its `options` or `desiredState`."""
        self.call("PUT", f"units/{quote(name)}", {"name": name, **fields})

    def variables(self, name: str, variables_id: str) -> dict[str, str] | None:
        """Return the variables that are stored beside a unit, or None if they are gone."""
        try:
            return dict(self._call_variables("GET", name, variables_id)["variables"])
        except ApiError as error:
            if error.code != 410:
                raise
            return None

    def set_variables(self, name: str, variables_id: str, values: Mapping[str, str]) -> None:
        self._call_variables("PUT", name, variables_id, {"variables": dict(values)})

    def _call_variables(
        self, method: str, name: str, variables_id: str, body: Json | None = None
    ) -> Json:
        try:
            return self.call(method, f"units/{quote(name)}/variables/{variables_id}", body)
        except ApiError as error:
            if error.code != 404:
                raise
            raise FleetError(
                "This member's release is too old to keep variables secret",
                "update it, or set FLEETCTL_ENDPOINT to a member that is updated",
            ) from None

    def set_units(
        self, changes: Sequence[tuple[str, Json]], *, in_order: bool = False
    ) -> Iterator[ApiError | None]:
        """Write units, concurrently unless `in_order` is set. Yield an error or None for each."""
        return self._send_all(
            "PUT", [(name, {"name": name, **fields}) for name, fields in changes], in_order=in_order
        )

    def act(self, name: str, action: str) -> bool:
        """Request an action such as `stop` for a unit. Return False if the server is fleet 1.0."""
        try:
            self.call("POST", f"units/{quote(name)}/{action}", {})
        except ApiError as error:
            if error.code not in (404, 405):
                raise
            return False
        return True

    def destroy(self, names: Sequence[str]) -> Iterator[ApiError | None]:
        """Destroy units concurrently. Yield an error or None for each."""
        return self._send_all("DELETE", [(name, None) for name in names])

    def _send_all(
        self, method: str, calls: Sequence[tuple[str, Json | None]], in_order: bool = False
    ) -> Iterator[ApiError | None]:
        """Send one request per unit, and yield an error or None for each, in the order of `calls`.

        The requests go to the connections in turn, and each connection has at most one in flight.
        With `in_order`, there is only one connection. If the caller stops iterating, the remaining
        requests are not sent.
        """
        worthwhile = min(self._max_connections, len(calls) // _REQUESTS_PER_CONNECTION)
        connection_count = 1 if in_order else max(1, worthwhile)
        while len(self._connections) < connection_count:
            self._connections.append(Connection(self._dial))
        in_flight: deque[tuple[Connection, str, float]] = deque()
        try:
            for index, (name, body) in enumerate(calls):
                path = f"units/{quote(name)}"
                if len(in_flight) == connection_count:
                    yield self._outcome(method, *in_flight.popleft())
                connection = self._connections[index % connection_count]
                in_flight.append((connection, path, time.monotonic()))
                connection.send(self.request(method, path, body))
            while in_flight:
                yield self._outcome(method, *in_flight.popleft())
        finally:
            for connection, _, _ in in_flight:
                connection.close()

    def _outcome(
        self, method: str, connection: Connection, path: str, started: float
    ) -> ApiError | None:
        try:
            self._receive(method, connection, path, started)
        except ApiError as error:
            return error
        return None

    def states(self, unit: str = "") -> list[UnitState]:
        """Return the reported states of all units, or only those of `unit`."""
        return [wire.decode_state(sent) for sent in self.state_objects(unit)]

    def state_objects(self, unit: str = "") -> list[Json]:
        """Return the same states as the server has sent them, for printing."""
        return list(self._pages("state", "states", f"unitName={quote(unit)}&" if unit else ""))

    # --- machines

    def machines(self) -> list[Json]:
        """Return all machines, sorted by ID."""
        return list(self._pages("machines", "machines"))

    @cached_property
    def machines_by_id(self) -> dict[str, Json]:
        """The machines by ID, fetched once per command."""
        return {machine["id"]: machine for machine in self.machines()}

    def cordon(self, machine_id: str, cordoned: bool = True) -> None:
        """Mark a machine unschedulable, or schedulable again."""
        self.call("POST", f"machines/{machine_id}/{'cordon' if cordoned else 'uncordon'}", {})

    def change_metadata(self, machine_id: str, values: Mapping[str, str]) -> None:
        """Override a machine's metadata, all keys or none. An empty value removes its key."""
        patch = [
            {"op": "add" if value else "remove", "path": f"/{machine_id}/metadata/{key}"}
            | ({"value": {"value": value}} if value else {})
            for key, value in values.items()
        ]
        self._round_trip("PATCH", "machines", patch)

    def drain(self, machine_id: str, *, force: bool, keep_single_writers: bool) -> Json:
        """Cordon a machine and have its units moved. Return the first report."""
        request = {"force": force, "keepSingleWriters": keep_single_writers, "report": True}
        return self.call("POST", f"machines/{machine_id}/drain", request, wait=GOAL_TIMEOUT_S)

    def preview(self, path: str, request: Json) -> Json:
        """Return the units that a request would take down for a moment, each with the reason.

        `path` is a preview route, such as `preview-update`. A status from 400 to 499 gives an empty
        result, because the real request can report the error itself.
        """
        try:
            return dict(self.call("POST", path, request).get("interruptions", {}))
        except ApiError as error:
            if 400 <= error.code < 500:
                return {}
            raise

    def query_machine(self, path: str, machine_id: str, **query: object) -> tuple[str, str]:
        """Fetch a unit's journal or status from a machine through the API. Raises ApiError.

        Return the output and the `Fleet-Note` header, which has the journal cursor or the exit
        status.
        """
        query_string = urlencode({"machineID": machine_id, **query})
        response = self._round_trip("GET", f"{path}?{query_string}", wait=_RELAY_TIMEOUT_S)
        return response.body.decode("utf-8", "replace"), response.headers.get("fleet-note", "")

    # --- requests

    def call(self, method: str, path: str, body: Json | None = None, wait: float = 0.0) -> Json:
        """Send a request and return the JSON object of the response. Raises ApiError.

        `wait` is the minimum timeout in seconds, for a request that takes the server long.
        """
        return wire.decode(self._round_trip(method, path, body, wait).body)

    def _round_trip(
        self, method: str, path: str, body: wire.Body = None, wait: float = 0.0
    ) -> Response:
        connection = self._connections[0]
        started = time.monotonic()
        connection.send(self.request(method, path, body))
        if wait:
            connection.extend_timeout(wait)
        return self._receive(method, connection, path, started)

    def _receive(self, method: str, connection: Connection, path: str, started: float) -> Response:
        response = connection.receive()
        if self._debug:
            elapsed_ms = (time.monotonic() - started) * 1000
            print(f"{method} {path}: {response.status} after {elapsed_ms:.0f} ms", file=sys.stderr)
        return wire.checked(response)

    def stream(self, path: str) -> Stream | None:
        """Open an event stream. Return None if that fails, or if only one connection is allowed."""
        if self._max_connections == 1:
            return None
        try:
            return Stream(self._dial(), self.request("GET", path))
        except (OSError, ApiError):
            return None

    def close(self) -> None:
        """Close all connections and the event stream."""
        for connection in self._connections:
            connection.close()
        self.cache.close()

    def _get_or_none(self, path: str) -> Json | None:
        try:
            return self.call("GET", path)
        except ApiError as error:
            if error.code != 404:
                raise
            return None

    def _pages(self, path: str, field: str, query: str = "") -> Iterator[Json]:
        token_query = ""
        while True:
            page = self.call("GET", f"{path}?alt=json&{query}pageSize={_PAGE_SIZE}{token_query}")
            yield from page.get(field) or ()
            if not page.get("nextPageToken"):
                return
            token_query = f"&nextPageToken={quote(page['nextPageToken'])}"

    def request(self, method: str, path: str, body: wire.Body = None) -> bytes:
        """Encode an HTTP request, and notify the cache if it is a write."""
        if method != "GET":
            self.cache.before_write()
        headers = {"Host": self._host, "User-Agent": "fleetctl"}
        if self._token:
            headers["Authorization"] = f"Bearer {self._token}"
        return wire.request(method, path, body, headers)
