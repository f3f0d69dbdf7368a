"""Applications with their packages and channels."""

from __future__ import annotations

import secrets

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.errors import NotFoundError
from services.update_server.model import Application, Channel, Package
from services.update_server.policy.catalog import Catalog
from services.update_server.store import rows
from services.update_server.store.schema import applications, channels, packages


async def changed(conn: AsyncConnection, app_id: str) -> None:
    """Tell all replicas that an application, its packages or its channels have changed."""
    await conn.execute(
        applications.update()
        .where(applications.c.id == app_id)
        .values(revision=secrets.token_hex(8))
    )


async def load(conn: AsyncConnection, app_id: str) -> Catalog:
    """Return an application's catalog. Raises NotFoundError."""
    row = (await conn.execute(sa.select(applications).where(applications.c.id == app_id))).first()
    if row is None:
        raise NotFoundError(f"there is no application {app_id}")
    package_rows = await conn.execute(sa.select(packages).where(packages.c.app_id == app_id))
    channel_rows = await conn.execute(sa.select(channels).where(channels.c.app_id == app_id))
    return Catalog(
        rows.load(Application, row),
        {package.version: rows.load(Package, package) for package in package_rows},
        {channel.name: rows.load(Channel, channel) for channel in channel_rows},
    )


class Catalogs:
    """The catalogs in memory. Each is loaded again when its application's revision has changed."""

    def __init__(self) -> None:
        self._loaded: dict[str, tuple[str, Catalog]] = {}

    async def get(self, conn: AsyncConnection, app_id: str, revision: str) -> Catalog:
        """Return a catalog that is at least as new as `revision`."""
        if app_id in self._loaded:
            loaded_revision, catalog = self._loaded[app_id]
            if loaded_revision == revision:
                return catalog
        catalog = await load(conn, app_id)
        self._loaded[app_id] = revision, catalog
        return catalog
