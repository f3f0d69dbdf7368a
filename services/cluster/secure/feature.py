"""The login message of an *open* cluster: one whose etcd lets anybody use fleet's registry."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from services.cluster.hosting import FeatureHost
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.api.routes import Route
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.store import StoreError
from services.lib import files

NOTICE = Path("/run/fleet/notice")
ETCD_NOTICE = Path("/run/etcd/notice")
"""Both files are linked into /run/motd.d. etcd writes its own if other hosts can reach it."""
_TEXT = b"""\
This cluster is open: its etcd asks for no credentials. Every local user, and anybody else who
can reach etcd, can run programs as root on all machines. To secure it, see `fleetctl help secure`.
"""
_RETRY_S = 2.0
_RECHECK_S = 60.0
"""How often an open cluster is checked, because etcd does not announce that it was secured."""


@dataclass(frozen=True, slots=True)
class OpenNotice:
    """Shows the message for as long as a client without credentials can read the registry."""

    config: GatewayConfig
    prefix: str
    notice: Path = NOTICE
    etcd_notice: Path = ETCD_NOTICE
    routes: Sequence[Route] = ()

    async def run(self) -> None:
        while await self.update():
            await asyncio.sleep(_RECHECK_S)

    async def update(self) -> bool:
        """Write or remove the message once etcd answers. Return whether the cluster is open.

        A failed anonymous read means either that the cluster is not open, or that etcd is down. A
        read with fleet's own credentials tells the two apart: if it fails too, this method waits
        and tries again.
        """
        anonymous = replace(self.config, certfile="", keyfile="", username="", password="")
        while not (is_open := await self._can_read(anonymous)):
            if await self._can_read(self.config):
                is_open = await self._can_read(anonymous)  # etcd may have come up in between
                break
            await asyncio.sleep(_RETRY_S)
        # If etcd shows its own warning, a second one is not needed.
        if not is_open or self.etcd_notice.exists():
            self.notice.unlink(missing_ok=True)
        elif not self.notice.exists():
            files.write(self.notice, _TEXT, mode=0o644)
        return is_open

    async def _can_read(self, config: GatewayConfig) -> bool:
        with closing(GatewayClient(config)) as client, suppress(StoreError):
            await GatewayStore(client, self.prefix).get(["version"])
            return True
        return False


def create(host: FeatureHost) -> OpenNotice | None:
    if host.identity is not None:  # Only a machine of a secure cluster has an identity.
        NOTICE.unlink(missing_ok=True)
        return None
    return OpenNotice(host.settings().etcd, host.settings().etcd_key_prefix)
