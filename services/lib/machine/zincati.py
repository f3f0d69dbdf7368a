"""The node ID by which Zincati, and the update agent, are known to a FleetLock server."""

from __future__ import annotations

import hashlib
import hmac
from uuid import UUID

_ZINCATI_APP_ID = UUID("de35106b6ec24688b63afddaa156679b")


def node_id(machine_id: str) -> str:
    """Return the ID that Zincati derives from a machine ID. Servers use it to find the node."""
    digest = hmac.digest(bytes.fromhex(machine_id), _ZINCATI_APP_ID.bytes, hashlib.sha256)
    return UUID(bytes=digest[:16], version=4).hex
