"""`/healthz`: whether this replica can answer machines correctly right now."""

from __future__ import annotations

import asyncio
import time

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from services.update_server.context import Server
from services.update_server.errors import UnavailableError
from services.update_server.store.database import insert
from services.update_server.store.schema import heartbeat

_TIMEOUT = 5
_REUSED_FOR = 0.5
"""Seconds for which the result of one write is reused. Anyone can ask, without a token."""


class Health:
    """Checks that the database takes a write, that rollouts advance, and that files are served."""

    def __init__(self, server: Server) -> None:
        self.stalled = False
        """Whether the last attempt to advance the rollouts failed."""
        self._server = server
        self._probe: asyncio.Task[bool] | None = None
        self._probed = 0.0

    async def respond(self, _request: Request) -> Response:
        """Return 200, or 503 with a sentence that gives away no location."""
        problem = self._server.files.problem
        if not await self._is_writable():
            problem = "the database is not available"
        elif self.stalled:
            problem = "the server cannot advance rollouts; see its log"
        headers = {"Cache-Control": "no-store"}
        return PlainTextResponse(f"{problem or 'ok'}\n", 503 if problem else 200, headers)

    async def _is_writable(self) -> bool:
        probe = self._probe
        age = time.monotonic() - self._probed
        if probe is None or (probe.done() and age > _REUSED_FOR):
            probe = self._probe = asyncio.create_task(self._write())
            self._probed = time.monotonic()
        done, _ = await asyncio.wait([probe], timeout=_TIMEOUT)
        return bool(done) and not probe.exception() and probe.result()

    async def _write(self) -> bool:
        values = {"time": self._server.clock()}
        try:
            async with self._server.db.write() as conn:
                add = insert(conn, heartbeat).values(id=1, **values)
                await conn.execute(add.on_conflict_do_update(index_elements=["id"], set_=values))
        except UnavailableError:
            return False
        return True
