"""Following a drain, and draining the local machine before it reboots.

A drain cordons a machine, and has the scheduler move its units to other machines. The server
reports which units are left.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from services.fleet.client import waiting
from services.fleet.client.api import Client, Json
from services.fleet.client.endpoint import connect
from services.fleet.client.errors import ApiError, FleetError, too_old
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
        self._client = client
        self._machine_id = machine_id
        self._leader = waiting.LeaderWatch()
        report = client.drain(machine_id, force=force, keep_single_writers=keep_single_writers)
        if "id" not in report:  # The server keeps no report on the drain.
            raise too_old()
        self.units: list[Json] = report.get("units", [])
        self.interruptions: Json = report.get("interruptions", {})
        """Why a healthy unit is down during its move, by name."""

    @property
    def under_way(self) -> list[Json]:
        """The units that are still expected to leave."""
        return [unit for unit in self.units if unit["progress"] != Progress.STAYING]

    @property
    def staying(self) -> list[Json]:
        """The units that cannot move."""
        return [unit for unit in self.units if unit["progress"] == Progress.STAYING]

    def refresh(self) -> None:
        """Update `units` and `interruptions` from the server's report."""
        try:
            report = self._client.call("GET", f"machines/{self._machine_id}/drain")
        except ApiError as error:
            if error.code != 404:
                raise
            raise FleetError("The drain has ended early: the machine was uncordoned") from None
        self._leader.check(report)  # It raises if no scheduler has been at work for long.
        self.units = report.get("units", [])
        self.interruptions = report.get("interruptions", {})


def _follow(drain: MachineDrain, job_timeout: float) -> None:
    """Wait until a drain has ended or stalled, or a job has run for too long."""
    began_at = time.monotonic()
    changed_at = began_at
    while under_way := drain.under_way:
        awaits_job = any(unit["reason"].endswith(STILL_RUNNING) for unit in under_way)
        deadline = began_at + job_timeout if awaits_job else changed_at + _STALLED_S
        if time.monotonic() >= deadline:
            break
        time.sleep(_POLL_S)
        drain.refresh()
        if drain.under_way != under_way:
            changed_at = time.monotonic()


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
            _follow(drain, timeout)
        if unfinished := drain.under_way:
            running_jobs = [unit for unit in unfinished if STILL_RUNNING in unit["reason"]]
            unit = running_jobs[0] if running_jobs else unfinished[0]
            message = f"{unit['name']} has not left this machine yet: {unit['reason']}"
            raise StillMovingError(message, command=f"fleetctl explain {unit['name']}")
        return sorted(unit["name"] for unit in drain.units)

    def uncordon(self) -> None:
        """Make the machine schedulable."""
        with self._connected() as client:
            client.cordon(self.machine_id, cordoned=False)

    @contextmanager
    def _connected(self) -> Iterator[Client]:
        options = Options(f"unix://{self.path}", request_timeout=_REQUEST_TIMEOUT_S)
        try:
            with connect(options) as client:
                yield client
        except FleetError as error:
            message = f"a request to fleetd failed: {error.message}"
            raise FleetError(message, command="journalctl -u fleet") from error
