"""Which of the repository's files, and whether the reboot locks, need a machine credential.

- A group that requires a credential closes the files of its channel, and all reboot locks.
- If that closes every channel that a group follows, all other files are closed too.
- If the server needs a login to read the repository, all files are closed.
- The operating system's setting `open_access` overrides these rules, and opens everything.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.model import OS_APP_ID
from services.update_server.store.schema import applications, channels, groups

_CHANNEL = re.compile(r"(?:targets/(?!keys/)|metadata/\d+\.(?!(?:root|snapshot|targets)\.))([^/]+)")
"""Finds `stable` in `targets/stable/...`, and `stable.json` in `metadata/7.stable.json`.

It does not match the keys, nor the metadata of the top-level roles.
"""


@dataclass(frozen=True, slots=True)
class Closed:
    """What is closed to clients without a credential.

    Attributes:
        channels: the repository's channels that a group with a credential follows.
        everything: whether the files that belong to no such channel are closed too.
    """

    locks: bool = False
    channels: frozenset[str] = frozenset()
    everything: bool = False

    def has_file(self, name: str) -> bool:
        """Return whether a path of the repository is closed."""
        if self.everything:
            return True
        match = _CHANNEL.match(name)
        # A channel's roles are named as in stable, stable-archive and stable-401.0.0.
        role = match[1].removesuffix(".json") if match else ""
        return any(role == channel or role.startswith(f"{channel}-") for channel in self.channels)


async def load(conn: AsyncConnection, *, has_login: bool) -> Closed:
    """Return what is closed. `has_login` says that the server needs a login for the repository."""
    is_ours = applications.c.id == OS_APP_ID
    if await conn.scalar(sa.select(applications.c.open_access).where(is_ours)):
        return Closed()
    return await _by_rule(conn, has_login=has_login)


async def end_needless_opening(conn: AsyncConnection, *, has_login: bool) -> None:
    """Clear `open_access` if it keeps nothing open, so that a later credential takes effect."""
    if await _by_rule(conn, has_login=has_login) == Closed():
        await conn.execute(applications.update().values(open_access=False))


async def _by_rule(conn: AsyncConnection, *, has_login: bool) -> Closed:
    of_group = (channels.c.app_id == groups.c.app_id) & (channels.c.name == groups.c.channel)
    query = sa.select(channels.c.source, groups.c.require_credential).join(groups, of_group)
    rows = (await conn.execute(query.where(groups.c.app_id == OS_APP_ID))).all()
    closed = frozenset(row.source for row in rows if row.require_credential)
    has_no_open_channel = bool(closed) and all(row.source in closed for row in rows)
    return Closed(locks=bool(closed), channels=closed, everything=has_login or has_no_open_channel)
