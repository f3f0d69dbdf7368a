"""The credentials of machines: tokens with the role `machine`."""

from __future__ import annotations

import time

from services.update_server.auth import tokens
from services.update_server.auth.roles import Caller, UnauthenticatedError
from services.update_server.store.database import Database

CACHE_SECONDS = 1.0
"""How long a replica relies on a credential that it has looked up."""


class MachineCredentials:
    """Checks credentials with one query per second and credential."""

    def __init__(self, db: Database) -> None:
        self._db = db
        self._known: dict[str, Caller] = {}
        self._since = 0.0

    async def identify(self, authorization: str | None) -> Caller | None:
        """Return the owner of the credential in an Authorization header, if it is valid."""
        secret = tokens.presented(authorization)
        if not secret:
            return None
        if time.monotonic() - self._since >= CACHE_SECONDS:
            self._known = {}
            self._since = time.monotonic()
        # If the cache is replaced during the query, the result goes into the old one, and so is not
        # relied on for longer than `CACHE_SECONDS`.
        known = self._known
        if secret not in known:
            try:
                known[secret] = await tokens.authenticate(self._db, "machine", secret, time.time())
            except UnauthenticatedError:
                return None
        return known[secret]
