"""Sends the queued deliveries to their webhooks, at least once and in order.

A *delivery* is one audit entry, as JSON, that one webhook has not accepted yet. A replica claims a
webhook's oldest delivery by moving its due time into the future. If the replica dies, the delivery
becomes due again. Each webhook has its own task, so a slow receiver delays only its own deliveries.
"""

from __future__ import annotations

import asyncio
import functools
import hmac
import json
import logging
import time
from typing import Any, NamedTuple

import httpx
import sqlalchemy as sa

from services.lib.http.tls import client_context
from services.lib.runtime import tasks
from services.lib.runtime.retry import Backoff
from services.update_server.errors import UnavailableError
from services.update_server.store.database import Database
from services.update_server.store.schema import deliveries, webhooks

_POLL_SECONDS = 1
_TIMEOUT_SECONDS = 10
_CLAIM_SECONDS = 2 * _TIMEOUT_SECONDS
_BACKOFF = Backoff(1, 300)
_MAX_AGE_SECONDS = 86400
_MAX_REJECTIONS = 5
"""The attempts for a delivery that the receiver rejects, which would block all later ones."""
_REJECTED = (400, 413, 422)

_log = logging.getLogger(__name__)


class Outcome(NamedTuple):
    """`error` is empty on success. `status` is 0 if there was no response."""

    error: str
    status: int = 0


_tls = functools.cache(client_context)


async def client() -> httpx.AsyncClient:
    """Return an HTTP client for `post`, which has its own time limit. The CAs load in a thread."""
    return httpx.AsyncClient(verify=await asyncio.to_thread(_tls), timeout=None)


async def run(db: Database) -> None:
    """Send deliveries until the task is cancelled."""
    senders: dict[str, asyncio.Task[None]] = {}
    try:
        while True:
            senders = {hook: task for hook, task in senders.items() if not task.done()}
            for hook in await _due(db) - senders.keys():
                senders[hook] = asyncio.create_task(drain(db, hook))
            await asyncio.sleep(_POLL_SECONDS)
    finally:
        await tasks.cancel(*senders.values())


async def _due(db: Database) -> set[str]:
    """Return the webhooks whose oldest delivery is due."""
    oldest = sa.select(sa.func.min(deliveries.c.id)).group_by(deliveries.c.webhook_id)
    query = sa.select(deliveries.c.webhook_id).where(deliveries.c.id.in_(oldest))
    try:
        async with db.read() as conn:
            return set(await conn.scalars(query.where(deliveries.c.due_at <= time.time())))
    except UnavailableError:
        return set()


async def drain(db: Database, hook_id: str) -> None:
    """Send a webhook's deliveries until none is left or one has to wait."""
    try:
        async with await client() as http:
            while claimed := await _claim(db, hook_id):
                hook, item = claimed
                await _settle(db, item, await post(http, hook, item.body))
    except UnavailableError as error:
        _log.warning("webhook %s: %s", hook_id, error.message)


async def _claim(db: Database, hook_id: str) -> tuple[sa.Row[Any], sa.Row[Any]] | None:
    now = time.time()
    oldest = sa.select(sa.func.min(deliveries.c.id)).filter_by(webhook_id=hook_id)
    async with db.write() as conn:
        hook = (await conn.execute(webhooks.select().filter_by(id=hook_id))).first()
        claim = (
            deliveries.update()
            .where(deliveries.c.id == await conn.scalar(oldest), deliveries.c.due_at <= now)
            .values(due_at=now + _CLAIM_SECONDS, attempts=deliveries.c.attempts + 1)
        )
        item = (await conn.execute(claim.returning(deliveries))).first()
    return (hook, item) if hook and item else None


async def _settle(db: Database, item: sa.Row[Any], outcome: Outcome) -> None:
    now = time.time()
    entry = json.loads(item.body)
    error = outcome.error
    rejected = outcome.status in _REJECTED and item.attempts >= _MAX_REJECTIONS
    give_up = rejected or now - entry["time"] > _MAX_AGE_SECONDS
    if error:
        error = f"gave up on audit entry {entry['id']}: {error}" if give_up else error
        _log.warning("webhook %s: %s", item.webhook_id, error)
    async with db.write() as conn:
        update_hook = webhooks.update().filter_by(id=item.webhook_id).values(last_error=error)
        await conn.execute(update_hook if error else update_hook.values(last_delivery_at=now))
        if error and not give_up:
            delay_s = _BACKOFF.delay(item.attempts)
            await conn.execute(
                deliveries.update().filter_by(id=item.id).values(due_at=now + delay_s)
            )
        else:
            await conn.execute(deliveries.delete().filter_by(id=item.id))


async def post(http: httpx.AsyncClient, hook: sa.Row[Any], body: str) -> Outcome:
    """Post a signed body. Redirects are not followed, and the response's body is not read."""
    signature = hmac.new(hook.secret.encode(), body.encode(), "sha256").hexdigest()
    headers = {"Content-Type": "application/json", "X-Signature-256": f"sha256={signature}"}
    try:
        async with (
            asyncio.timeout(_TIMEOUT_SECONDS),
            http.stream("POST", hook.url, content=body, headers=headers) as response,
        ):
            status = response.status_code
            return Outcome("" if response.is_success else f"HTTP status {status}", status)
    except TimeoutError:
        return Outcome(f"no response within {_TIMEOUT_SECONDS} s")
    except (httpx.HTTPError, httpx.InvalidURL, OSError, UnicodeError) as error:
        return Outcome(str(error) or type(error).__name__)
