"""Copy the repository's releases and channels into the database, and keep them current.

The operating system is one *application* in the database. Its packages and channels are copies of
the signed releases in the TUF repository, and each new channel gets a group of the same name.

Several replicas share the database, and each reads the repository itself. One whose copy is older
than what is stored changes nothing. If the repository cannot be read, the stored releases stay, but
this replica starts no update.

What this replica can serve is kept in `server.files`. If `files.outage` is set, machines are given
it as the reason why they get no update. If `files.problem` is set, the health check fails, so that
a load balancer prefers another replica.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from pathlib import Path

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.lib import trust
from services.lib.errors import StrakeError
from services.update_server.context import Server
from services.update_server.errors import ConflictError, RepositoryMovedError
from services.update_server.model import OS_APP_ID, Channel, Group, Package, version_key
from services.update_server.policy.catalog import Catalog
from services.update_server.repository import reader
from services.update_server.repository.location import Location
from services.update_server.store import audit, catalog, restore_history, rows
from services.update_server.store.database import insert
from services.update_server.store.groups import record_restore_pause
from services.update_server.store.schema import applications, channels, groups, packages

_INTERVAL = 60
_RETRY = 5
"""The seconds between readings while the repository is unreadable, lacks files, or is behind."""
_MOVED = "the release repository has moved, and the update server still uses the old place"
_OURS = applications.c.id == OS_APP_ID

_log = logging.getLogger(__name__)


class ReleaseImporter:
    """Reads the repository once a minute, and a directory also as soon as it has changed."""

    def __init__(self, server: Server, location: Location, root: Path | None, cache: Path) -> None:
        self._server = server
        self._location = location
        self._root = root
        self._cache = cache
        self._lock = asyncio.Lock()
        self._read_at = 0.0
        self._timestamp = b""  # The location's fingerprint at the last reading.
        self._warning = ""
        self._contents: reader.Contents | None = None
        self._interval = _INTERVAL

    async def start(self) -> None:
        """Read the repository for the first time.

        Raises:
            StrakeError: it cannot be used, and the database knows no earlier state of it.
        """
        async with self._server.db.read() as conn:
            was_imported = await conn.scalar(sa.select(applications.c.signed).where(_OURS))
        await self.refresh(strict=not was_imported)

    async def catch_up(self) -> None:
        """Read the repository now if it is a directory that has changed."""
        if self._location.fingerprint() != self._timestamp:
            await self.refresh()

    async def refresh(self, *, strict: bool = False) -> None:
        """Read the repository and store its contents, if it has changed or the interval is over.

        If the reading fails, the stored contents stay, and the error is logged. With `strict`, the
        error is raised instead.
        """
        async with self._lock:
            now = self._server.clock()
            fingerprint = self._location.fingerprint()
            interval = _RETRY if await self._is_behind() else self._interval
            if fingerprint == self._timestamp and 0 <= now - self._read_at < interval:
                return
            try:
                contents = await asyncio.to_thread(
                    reader.read, self._location, self._root, self._cache, now, self._contents
                )
            except (StrakeError, OSError) as error:
                if strict:
                    raise
                await self._report(error)
            else:
                await self._accept(contents, now)
            self._read_at = now
            self._timestamp = fingerprint

    async def _accept(self, contents: reader.Contents, now: float) -> None:
        """Store a successful reading, serve its files, and log what is missing."""
        known = await self._stored_packages()
        files = self._server.files
        contents = await asyncio.to_thread(reader.completed, self._location, contents, known)
        self._contents = contents
        files.served = contents.served
        async with self._server.db.write() as conn:
            await _store(conn, contents, now)
        warnings = list(contents.left_out)
        files.problem = files.outage = ""
        files.moved = False
        advisories = self._server.advisories
        advisories.lists = contents.advisories.lists
        advisories.problem = contents.advisories.problem
        if advisories.problem:
            warnings.append(advisories.problem)
        if contents.missing:
            names = sorted({version for _, version in contents.missing}, key=version_key)
            warnings.append(f"no machine is offered {', '.join(names[-5:])}: files are missing")
        # `served` has (channel, version) for a complete release. For a release that lacks some
        # flavors or architectures, it has (channel, version, variant) for each one that is there.
        if partial := {version for _, version, *variant in contents.served if variant}:
            names = sorted(partial, key=version_key)
            warnings.append(f"some flavors or architectures of {', '.join(names[-5:])} lack files")
        if await self._is_behind():
            warnings.append(
                f"{self._location} is older than the repository that the database knows"
            )
            # With a `public_url`, machines are redirected there for their downloads. Any replica
            # would send them to the same place, so this one need not fail its health check.
            files.problem = "" if self._location.public_url else "the repository's copy is behind"
        self._warn("; ".join(warnings))
        self._interval = _RETRY if contents.missing and self._location.directory else _INTERVAL

    async def _is_behind(self) -> bool:
        """Return whether another replica has stored a newer state of the same repository."""
        if self._contents is None:
            return False
        same_root = applications.c.root_digest == self._contents.root_digest
        async with self._server.db.read() as conn:
            stored = await conn.scalar(sa.select(applications.c.snapshot).where(_OURS, same_root))
        return (stored or 0) > self._contents.snapshot

    async def _stored_packages(self) -> dict[str, Package]:
        async with self._server.db.read() as conn:
            found = await conn.execute(sa.select(packages).where(packages.c.app_id == OS_APP_ID))
            return {row.version: rows.load(Package, row) for row in found}

    def _warn(self, warning: str) -> None:
        if warning and warning != self._warning:
            _log.warning("%s", warning)
        self._warning = warning

    async def _report(self, error: StrakeError | OSError) -> None:
        """Log a failed reading, and stop offering updates from this replica."""
        self._warn(f"cannot read the repository: {error}")
        self._server.advisories.problem = "the server cannot read the repository now"
        files = self._server.files
        expired = isinstance(error, trust.ExpiredError)
        files.served = frozenset()
        self._interval = _INTERVAL if expired else _RETRY
        # Only an unreadable local directory fails the health check. If a URL is down, or the
        # metadata has expired, the other replicas have the same problem.
        is_local_fault = self._location.directory is not None and not expired
        files.problem = "the repository cannot be read" if is_local_fault else ""
        files.outage = "the update server cannot read the release repository"
        files.moved = files.moved or isinstance(error, RepositoryMovedError)
        if files.moved:
            files.problem = files.outage = _MOVED
        # Machines would reject expired metadata too, and their updates would fail. The problem is
        # therefore stored with the application, so that no replica offers an update.
        if isinstance(error, trust.ExpiredError):
            async with self._server.db.write() as conn:
                marked = await conn.execute(
                    applications.update()
                    .where(_OURS, applications.c.problem != error.message)
                    .values(problem=error.message)
                )
                if marked.rowcount:
                    await catalog.changed(conn, OS_APP_ID)


async def _store(conn: AsyncConnection, contents: reader.Contents, now: float) -> None:
    """Write a reading to the database, unless another replica has stored a newer snapshot."""
    await conn.execute(
        insert(conn, applications)
        .values(id=OS_APP_ID, label="Operating system", signed=True)
        .on_conflict_do_nothing()
    )
    row = (
        await conn.execute(sa.select(applications).where(_OURS).with_for_update(key_share=True))
    ).one()
    if not row.signed:
        raise ConflictError(
            f"application {OS_APP_ID} exists and has packages of its own",
            "start without --repository, and delete that application first",
        )
    if row.root_digest == contents.root_digest and row.snapshot > contents.snapshot:
        return
    known = await catalog.load(conn, OS_APP_ID)
    changed = await _store_packages(conn, known, contents, now)
    changed |= await _add_channels(conn, known, contents, now)
    await conn.execute(
        applications.update()
        .where(_OURS)
        .values(root_digest=contents.root_digest, snapshot=contents.snapshot, problem="")
    )
    if changed or row.problem:
        await catalog.changed(conn, OS_APP_ID)


async def _store_packages(
    conn: AsyncConnection, known: Catalog, contents: reader.Contents, now: float
) -> bool:
    """Replace the packages that differ, and audit that. Return whether any did."""
    changed = False
    for version in sorted({*known.packages, *contents.packages}):
        old = known.packages.get(version)
        new = contents.packages.get(version)
        if new and not new.name:
            # The release is withdrawn from all channels, so the repository no longer has its file's
            # name or digests. The stored package keeps those, and only its offers are updated.
            new = replace(old, offers=new.offers) if old else replace(new, created_at=now)
        if new == old:
            continue
        changed = True
        await conn.execute(
            packages.delete().where(packages.c.app_id == OS_APP_ID, packages.c.version == version)
        )
        if new:
            await conn.execute(packages.insert().values(rows.dump(new)))
        await _audit_offers(conn, version, old, new)
    return changed


async def _audit_offers(
    conn: AsyncConnection, version: str, old: Package | None, new: Package | None
) -> None:
    before = _offered_in(old)
    after = _offered_in(new)
    for verb, names in (("added", after - before), ("withdrawn", before - after)):
        if names:
            await audit.record(
                conn,
                audit.SERVER,
                f"package.{verb}",
                app_id=OS_APP_ID,
                target=version,
                details={"channels": sorted(names)},
            )


def _offered_in(package: Package | None) -> set[str]:
    offers = package.offers if package else {}
    return {name for name, offer in offers.items() if offer.withdrawn is None}


async def _add_channels(
    conn: AsyncConnection, known: Catalog, contents: reader.Contents, now: float
) -> bool:
    """Add the repository's new channels, each with a group of its name. Return whether any was new.

    A channel is not new if a stored package has an offer in it. So a channel that an operator has
    deleted from the database does not come back.
    """
    seen = {
        *known.channels,
        *(name for package in known.packages.values() for name in package.offers),
    }
    new = [name for name in contents.channels if name not in seen]
    # After the database was restored from a backup, a channel may look new only because it is
    # younger than that backup. Its group may have had a stopped rollout that is now forgotten, so
    # the group is created paused. Once a reading has covered all channels, with none `left_out` as
    # invalid, later channels are really new, and their groups are no longer paused.
    restored = (await restore_history.load(conn)).pause_new_groups
    paused_at = now if restored else None
    for name in new:
        channel = Channel(OS_APP_ID, name, source=name)
        group = Group(
            OS_APP_ID, id=name, channel=name, label=name.capitalize(), paused_at=paused_at
        )
        await conn.execute(
            insert(conn, channels).values(rows.dump(channel)).on_conflict_do_nothing()
        )
        added = await conn.execute(
            insert(conn, groups).values(rows.dump(group)).on_conflict_do_nothing()
        )
        if restored and added.rowcount:
            await record_restore_pause(conn, group)
    if restored and not contents.left_out:
        await restore_history.change(conn, pause_new_groups=False)
    return bool(new)
