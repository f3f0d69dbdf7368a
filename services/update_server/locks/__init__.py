"""A FleetLock server: reboot slots for Zincati and for the `fleet-lock` reboot strategy.

The parts, from top to bottom:

    protocol   the routes `/v1/pre-reboot` and `/v1/steady-state`
    semaphore  the groups, their holders and the clients that wait, in the database
"""

from services.update_server.locks.protocol import routes
from services.update_server.locks.semaphore import (
    Client,
    LockGroup,
    Locks,
    groups,
    release,
    remove,
    set_slots,
)

__all__ = ["Client", "LockGroup", "Locks", "groups", "release", "remove", "routes", "set_slots"]
