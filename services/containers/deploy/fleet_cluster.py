"""A fleet cluster in which a unit can also be awaited without being rolled back.

`Cluster.start` rolls an update back if the unit is not healthy in time. For a database, that could
cut a migration short. So if a unit can write data, gear calls `Cluster.put`, which stores the new
unit file without waiting. gear then waits with `await_healthy`, which never rolls back.
"""

from __future__ import annotations

import math
import os
import time
from hashlib import sha1

from services.containers.api.errors import Slow
from services.fleet.client import Cluster, FleetError, options, units, verdicts, waiting
from services.fleet.client.api import Client
from services.fleet.client.endpoint import connect

_POLL_S = 1.0


class FleetCluster(Cluster):
    """In each method, `text` is a unit file as the cluster stores it."""

    def is_starting(self, name: str, text: str) -> bool:
        """Return whether this version of a unit runs and has never exited, but is not healthy."""
        with connect(options.from_environment(os.environ)) as client:
            return _is_starting(client, name, text)

    def await_healthy(self, name: str, text: str, deadline: float) -> None:
        """Wait for this version of a unit, until a time of the monotonic clock.

        Raises:
            Slow: it still runs at the deadline, and is not healthy.
            FleetError: it has exited, or does not run at the deadline.
        """
        with connect(options.from_environment(os.environ)) as client:
            goal = verdicts.ExpectedState(
                is_global=units.is_global(client.unit(name) or {}),
                digest=_digest(text),
                strict=True,
                must_stay_up=True,
            )
            while True:
                attempts = math.ceil((deadline - time.monotonic()) / waiting.ATTEMPT_S)
                try:
                    waiting.for_goals(client, waiting.Wait(max(attempts, 1)), {name: goal})
                    return
                except FleetError as error:
                    # `for_goals` fails both for a unit that has exited and for one that is not
                    # healthy yet. Only the second kind is worth more waiting.
                    if not _is_starting(client, name, text):
                        raise
                    if time.monotonic() >= deadline:
                        message = f"{name} is not healthy yet, and keeps running: {error.message}"
                        raise Slow(message) from None
                time.sleep(_POLL_S)
                client.cache.invalidate()


def _is_starting(client: Client, name: str, text: str) -> bool:
    """Return whether a version is active, has never restarted, and is not healthy.

    fleet reports `health` only for a unit that is not healthy. `hash` identifies the unit file.
    """
    return any(
        state.active == "active" and not state.restarts
        for state in client.states(name)
        if state.hash == _digest(text) and state.health
    )


def _digest(text: str) -> str:
    return sha1(text.encode(), usedforsecurity=False).hexdigest()
