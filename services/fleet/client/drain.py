"""Following a drain, and draining the local machine before it reboots.

A drain cordons a machine, and has the scheduler move its units to other machines. The server
reports which units are left. A server of an older release does not, so the client then works that
out from the lists of units and states.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from services.fleet.client import older_servers, waiting
from services.fleet.client.api import Client, Json
from services.fleet.client.endpoint import connect
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.options import Options
from services.fleet.goals import STILL_RUNNING, Progress
from services.fleet.model import START_TIMEOUT_S

SOCKET = Path("/run/fleet.sock")
DRAIN_TIMEOUT_S = 120.0
"""How long a reboot waits for a job. A move ends by the scheduler's own deadlines."""

_REQUEST_TIMEOUT_S = 30.0
_POLL_S = 0.5
_STALLED_S = START_TIMEOUT_S + DRAIN_TIMEOUT_S
"""A drain whose report has not changed for this long is not going to end."""


class StillMovingError(FleetError):
    """A drain has not ended in time."""


class MachineDrain:
    """A drain that has been requested. `units` lists the units last known to be on the machine.

    The options are those of `model.Drain`.
    """

    def __init__(
        self, client: Client, machine_id: str, *, force: bool, keep_single_writers: bool
    ) -> None:
        """Request the drain. This and `refresh` raise FleetError."""
        self._client, self._machine_id = client, machine_id
        self._first = client.drain(machine_id, force=force, keep_single_writers=keep_single_writers)
        self._leader = waiting.LeaderWatch()
        self.interruptions: Json = self._first.get("interruptions", {})
        """Why a healthy unit is down during its move, by name."""
        self.units: list[Json] = self._first.get("units", [])
        self.has_reports = "id" in self._first
        """Whether the server keeps a report on this drain. An older one gives the drain no ID."""
        if not self.has_reports:
            self.units = self._work_out()

    @property
    def under_way(self) -> list[Json]:
        """The units that are still expected to leave."""
        return [unit for unit in self.units if unit["progress"] != Progress.STAYING]

    @property
    def staying(self) -> list[Json]:
        """The units that cannot move."""
        return [unit for unit in self.units if unit["progress"] == Progress.STAYING]

    def refresh(self) -> None:
        """Update `units`, from the server's report if there is one."""
        if not self.has_reports:
            self.units = self._work_out()
            return
        try:
            report = self._client.call("GET", f"machines/{self._machine_id}/drain")
        except ApiError as error:
            if error.code != 404:
                raise
            # There is no report. Either someone has uncordoned the machine, which ends the drain,
            # or this request has reached a member of an older release.
            machines = (row for row in self._client.machines() if row["id"] == self._machine_id)
            if not any(machine.get("cordoned") for machine in machines):
                raise FleetError("The drain has ended early: the machine was uncordoned") from None
            self.units = self._work_out()
        else:
            self._leader.check(report)  # It raises if no scheduler has been at work for long.
            self.units = report.get("units", [])
            self.interruptions = report.get("interruptions", {})

    def _work_out(self) -> list[Json]:
        """Return the units that are left, judging by the lists of all units and states."""
        units, states = self._client.units(), self._client.states()
        rows = self._first.get("units", ())
        staying = [row for row in rows if row["progress"] == Progress.STAYING]
        staying += self._first.get("staying", ())
        return older_servers.remaining(self._machine_id, units, states, staying)


@dataclass(frozen=True, slots=True)
class LocalMachine:
    """This machine, through the socket of its own fleetd. The methods raise FleetError."""

    machine_id: str
    path: Path = SOCKET

    def is_cordoned(self) -> bool | None:
        """Return whether the machine is cordoned, or None if it has not joined the cluster."""
        with self._connected() as client:
            machine = client.machines_by_id.get(self.machine_id)
        return None if machine is None else bool(machine.get("cordoned"))

    def drain(self, timeout: float = DRAIN_TIMEOUT_S) -> list[str]:
        """Cordon the machine and wait for its units to move. Return those that cannot move.

        Raises StillMovingError if a job is still running after `timeout`, or if the drain stalls.
        Stopping the machine could then cut the job short, or stop a service's last healthy copy.
        """
        with self._connected() as client:
            drain = MachineDrain(client, self.machine_id, force=False, keep_single_writers=True)
            began = changed = time.monotonic()
            while left := drain.under_way:
                awaits_job = any(unit["reason"].endswith(STILL_RUNNING) for unit in left)
                has_deadlines = drain.has_reports and not awaits_job
                if time.monotonic() >= (changed + _STALLED_S if has_deadlines else began + timeout):
                    break
                time.sleep(_POLL_S)
                drain.refresh()
                if drain.under_way != left:
                    changed = time.monotonic()
        for unit in sorted(drain.under_way, key=lambda unit: STILL_RUNNING not in unit["reason"]):
            message = f"{unit['name']} has not left this machine yet: {unit['reason']}"
            raise StillMovingError(message, command=f"fleetctl explain {unit['name']}")
        return sorted(unit["name"] for unit in drain.units)

    def uncordon(self) -> None:
        """Make the machine schedulable."""
        with self._connected() as client:
            client.cordon(self.machine_id, cordoned=False)

    @contextmanager
    def _connected(self) -> Iterator[Client]:
        try:
            with connect(
                Options(f"unix://{self.path}", request_timeout=_REQUEST_TIMEOUT_S)
            ) as client:
                yield client
        except FleetError as error:
            message = f"a request to fleetd failed: {error.message}"
            raise FleetError(message, command="journalctl -u fleet") from error
