"""Webhooks: URLs to which the server posts audit entries. `delivery` sends them."""

from __future__ import annotations

import secrets
from typing import Any
from urllib.parse import urlsplit

import sqlalchemy as sa
from pydantic import BaseModel, Field

from services.update_server.api import delivery, routing
from services.update_server.api.access import Authenticated, one
from services.update_server.api.audit_log import actions_for
from services.update_server.api.flags import require_url
from services.update_server.api.routing import Items, Scope, Text, items
from services.update_server.auth.roles import Role, app_id_of
from services.update_server.auth.tokens import revoke
from services.update_server.store.audit import message
from services.update_server.store.schema import deliveries, groups, webhooks

router = routing.router("webhooks")


class NewWebhook(Scope):
    url: Text
    actions: list[Text] = Field(default=["*"], min_length=1, description="Actions or patterns.")
    secret: Text = Field(default="", description="The signatures' key. The default is random.")


class Webhook(BaseModel):
    """A webhook. `pending` counts the deliveries that it has not accepted yet."""

    id: str
    url: str
    actions: list[str]
    app_id: str | None
    group_id: str | None
    created_at: float
    last_delivery_at: float | None
    last_error: str
    pending: int = 0


class CreatedWebhook(Webhook):
    secret: str


class TestResult(BaseModel):
    """`error` is empty if the receiver accepted the delivery."""

    error: str


@router.get("/webhooks")
async def list_webhooks(access: Authenticated) -> Items[Webhook]:
    """List the webhooks, without their secrets."""
    access.caller.require(Role.ADMIN)
    pending = sa.select(sa.func.count()).where(deliveries.c.webhook_id == webhooks.c.id)
    query = sa.select(webhooks, pending.scalar_subquery().label("pending"))
    async with access.db.read() as conn:
        found = await conn.execute(query.order_by(webhooks.c.created_at))
    return items([Webhook(**row._asdict()) for row in found])


@router.post("/webhooks", status_code=201)
async def create_webhook(access: Authenticated, new: NewWebhook) -> CreatedWebhook:
    """Create a webhook. A group without `app_id` is a group of the operating system."""
    access.caller.require(Role.ADMIN)
    require_url("url", new.url)
    for pattern in new.actions:
        actions_for(pattern)
    values: dict[str, Any] = new.model_dump() | {
        "id": secrets.token_hex(6),
        "secret": new.secret or secrets.token_hex(32),
        "app_id": new.app_id or (app_id_of("os") if new.group_id else None),
        "group_id": new.group_id or None,
        "created_at": access.now,
    }
    async with access.db.write() as conn:
        await access.scoped(conn, groups, values["app_id"], new.group_id)
        # The rest of the URL is often a secret.
        host = urlsplit(new.url).hostname
        await access.record(conn, "webhook.created", values["id"], host=host, actions=new.actions)
        row = await routing.add(conn, webhooks, values, "webhook")
    return CreatedWebhook(**row._asdict())


@router.post("/webhooks/{webhook_id}/test")
async def send_test_delivery(access: Authenticated, webhook_id: str) -> TestResult:
    """Send a delivery with the action `ping` now, and report the result."""
    access.caller.require(Role.ADMIN)
    async with access.db.read() as conn:
        hook = await one(conn, webhooks.select().filter_by(id=webhook_id), f"webhook {webhook_id}")
    entry = {"id": 0, "time": access.now, "actor": access.caller.user, "address": access.address}
    entry |= {"action": "ping", "app_id": None, "group_id": None, "target": hook.id, "details": {}}
    async with await delivery.client() as client:
        return TestResult(error=(await delivery.post(client, hook, message(entry))).error)


@router.delete("/webhooks/{webhook_id}", status_code=204)
async def delete_webhook(access: Authenticated, webhook_id: str) -> None:
    """Delete a webhook and its pending deliveries."""
    access.caller.require(Role.ADMIN)
    async with access.db.write() as conn:
        await one(conn, webhooks.select().filter_by(id=webhook_id), f"webhook {webhook_id}")
        await conn.execute(webhooks.delete().filter_by(id=webhook_id))
        await revoke(conn, [webhook_id])
        await access.record(conn, "webhook.deleted", webhook_id)
