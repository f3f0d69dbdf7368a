"""server.json: what the agent has to remember about its update server.

The file exists only on machines that have an update server. The agent is its only writer.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from services.lib import omaha
from services.update.machine import status
from services.update.machine.status import State, known_fields

PATH = status.STATE.with_name("server.json")
MAX_OUTBOX = 32
"""The number of events that are kept during an outage. Older ones are dropped."""


@dataclass(frozen=True, slots=True)
class FailedInstall:
    """A version that could not be installed, and the Unix time of the next periodic attempt."""

    version: str
    order: str
    message: str
    attempts: int
    until: float


@dataclass(frozen=True, slots=True)
class ServerState:
    """The agent's side of the conversation with the update server.

    Attributes:
        outbox: events that the server has not acknowledged yet, oldest first.
        granted: the version that is installed at the server's word, and needs it for the reboot.
        offered: the version that the server named for it. It differs if `granted` is a minimum
            version on the way there.
        staged: the staged version whose result has not been reported yet.
        waiting: why the last check led to no update, or to no reboot.
        held: whether the server knows that the machine itself delays the reboot.
        poll_interval_s: the interval that the server last asked for, or 0.
        spent_order: the last order that led to an installation.
        oldest_client: the oldest version that has been the server's client on this machine.
    """

    outbox: tuple[omaha.Event, ...] = ()
    granted: str = ""
    offered: str = ""
    staged: str = ""
    waiting: omaha.Reason | None = None
    held: bool = False
    poll_interval_s: int = 0
    spent_order: str = ""
    backoff: FailedInstall | None = None
    oldest_client: str = ""

    def has_granted(self, state: State) -> bool:
        """Return whether the reboot into the staged version needs the server's consent."""
        return state.staged is not None and str(state.staged) == self.granted

    def reason_not_to_reboot(self, state: State) -> omaha.Reason | None:
        """Return why the reboot into the staged version has to wait for the server."""
        return self.waiting if self.has_granted(state) else None


def load(path: Path = PATH) -> ServerState:
    """Load the server state. It is empty if the file is missing or corrupt."""
    try:
        fields = known_fields(ServerState, json.loads(path.read_bytes()))
        fields["outbox"] = tuple(
            omaha.Event(**known_fields(omaha.Event, event)) for event in fields.get("outbox", ())
        )
        for key, kind in (("waiting", omaha.Reason), ("backoff", FailedInstall)):
            fields[key] = kind(**known_fields(kind, fields[key])) if fields.get(key) else None
        return ServerState(**fields)
    except (OSError, ValueError, TypeError):
        return ServerState()


def save(state: ServerState, path: Path = PATH) -> None:
    """Write the server state. Raises StateError."""
    status.write_json(path, asdict(state))
