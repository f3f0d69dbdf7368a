"""Group commit: the requests that arrive during one transaction share the next one.

Each request of a machine brings a report on its state. No request is answered before its report is
on disk. A lone request is stored at once, and under load many requests share the cost of a commit.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence

from services.update_server.checks.admission import Admission
from services.update_server.checks.transaction import (
    Answer,
    Batch,
    MoreGroupsError,
    Refusal,
    Submission,
)
from services.update_server.context import Server
from services.update_server.errors import UnavailableError
from services.update_server.store.catalog import Catalogs

_MAX_BATCH = 500
_MAX_WAITING = 5000

_log = logging.getLogger(__name__)

_Waiting = tuple[Submission, "asyncio.Future[Answer | Refusal]"]


class Batches:
    """The queue of reports, and the one task of this process that stores them."""

    def __init__(self, server: Server, admission: Admission) -> None:
        self._server = server
        self._admission = admission
        self._catalogs = Catalogs()
        self._waiting: list[_Waiting] = []
        self._arrived = asyncio.Event()

    async def submit(self, submission: Submission) -> Answer | Refusal:
        """Store a report and return its result.

        Raises:
            UnavailableError: the database is down, or cannot keep up.
        """
        if len(self._waiting) >= _MAX_WAITING:
            raise UnavailableError("too many requests wait for the database")
        result: asyncio.Future[Answer | Refusal] = asyncio.get_running_loop().create_future()
        self._waiting.append((submission, result))
        self._arrived.set()
        return await result

    async def run(self) -> None:
        """Work through the queue until cancelled."""
        while True:
            await self._arrived.wait()
            self._arrived.clear()
            while self._waiting:
                batch = self._waiting[:_MAX_BATCH]
                self._waiting = self._waiting[_MAX_BATCH:]
                await self._answer(batch)

    async def _answer(self, batch: Sequence[_Waiting]) -> None:
        """Commit a batch and resolve its futures. After an unexpected error, try each half."""
        try:
            results = await self._commit([submission for submission, _ in batch])
        except UnavailableError as error:
            _fail(batch, error.message)
        except Exception:  # noqa: BLE001 - the queue must outlive any one request
            if len(batch) == 1:
                _log.exception("cannot handle a request of %r", batch[0][0].report.machine_id)
                _fail(batch, "the request could not be stored")
                return
            # One request must not fail the others.
            for half in (batch[: len(batch) // 2], batch[len(batch) // 2 :]):
                await self._answer(half)
        else:
            for (_, future), result in zip(batch, results, strict=True):
                if not future.done():
                    future.set_result(result)

    async def _commit(self, submissions: Sequence[Submission]) -> list[Answer | Refusal]:
        """Store the reports in one transaction, and return their results.

        The transaction locks the groups that the reports name. If a machine has come from another
        group, that group must be locked too, which `MoreGroupsError` reports. Groups are always
        locked in sorted order to avoid deadlocks, so the transaction starts again with all of them.
        """
        server = self._server
        more_groups: set[tuple[str, str]] = set()
        while True:
            try:
                async with server.db.write() as conn:
                    batch = Batch(conn, self._catalogs, self._admission, server.clock, server.files)
                    return await batch.run(submissions, more_groups)
            except MoreGroupsError as error:
                # Each round adds at least one group, so the loop ends.
                more_groups |= error.keys


def _fail(batch: Sequence[_Waiting], message: str) -> None:
    for _, future in batch:
        if not future.done():
            future.set_exception(UnavailableError(message))
