"""Discovery of the etcd cluster's members, so that fleetd can fail over to any of them.

The list is also saved on disk, for the case that the configured member is down when fleetd starts.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from urllib.parse import urlsplit

from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.etcd.client.json_api import Json
from services.fleet.registry.retry import Retry
from services.fleet.registry.store import StoreError
from services.lib import files
from services.lib.runtime.tasks import until_first_error

log = logging.getLogger("strake.fleet.registry")

SAVED = Path("/var/lib/fleet/etcd-members.json")
_REFRESH_S = 60.0
_RETRY_S = 2.0
_LIST_TIMEOUT_S = 2.0
"""A health report uses the last known members if etcd does not list them in this time."""


@dataclass(frozen=True, slots=True)
class MemberHealth:
    """The health of an etcd member, as seen from this machine. `error` is empty if it is good."""

    name: str
    url: str
    error: str = ""


def usable_urls(member: Json, configured: Sequence[str]) -> list[str]:
    """Return a member's client URLs that this machine may fail over to.

    Learners serve no writes, a local address would lead to the wrong machine, and a client that is
    configured for TLS must not fall back to plain text.
    """
    schemes = {"https", *(urlsplit(url).scheme for url in configured)}
    urls = () if member.get("isLearner") else member.get("clientURLs", ())
    return [url for url in urls if urlsplit(url).scheme in schemes and not _is_local(url)]


def _is_local(url: str) -> bool:
    host = urlsplit(url).hostname or "localhost"
    with suppress(ValueError):
        return ip_address(host).is_loopback or ip_address(host).is_unspecified
    return host == "localhost"


class Members:
    """The known members of the etcd cluster that `client` uses."""

    def __init__(self, client: GatewayClient, config: GatewayConfig, saved: Path = SAVED) -> None:
        self._client = client
        self._config = config
        self._saved = saved
        self._members: list[Json] = []
        with suppress(OSError, ValueError, KeyError, TypeError, AttributeError):
            fields = json.loads(saved.read_bytes())
            if fields["servers"] == list(config.servers):
                self._use(fields["members"])

    async def follow(self) -> None:
        """Keep the client's list of members current until cancelled."""
        retry = Retry(_RETRY_S)
        while self._config.discover_members:
            try:
                await self.refresh()
            except StoreError as error:
                await retry.pause(error)
            else:
                retry.reset()
                # A member has no client URLs until it has started for the first time.
                complete = all(member.get("clientURLs") for member in self._members)
                await asyncio.sleep(_REFRESH_S if complete else _RETRY_S)

    async def refresh(self) -> None:
        """Ask etcd for its members. Raises StoreError."""
        members = (await self._client.call("cluster/member/list", {})).get("members", [])
        if members == self._members:
            return
        self._use(members)
        log.info("etcd servers: %s", ", ".join(self._client.servers))
        try:
            self._saved.parent.mkdir(parents=True, exist_ok=True)
            fields = {"servers": self._config.servers, "members": members}
            files.write(self._saved, json.dumps(fields).encode())
        except OSError as error:
            log.warning("cannot save the list of etcd members: %s", error)

    async def health(self) -> Sequence[MemberHealth]:
        """Check every member. This also works while the cluster has no quorum."""
        with suppress(StoreError, TimeoutError):
            async with asyncio.timeout(_LIST_TIMEOUT_S):
                await self.refresh()
        name_by_url: dict[str, str] = {}
        if self._config.discover_members:
            for member in self._members:
                if urls := self._urls([member]):
                    name_by_url[urls[0]] = member.get("name", "")
        if not name_by_url:
            name_by_url = dict.fromkeys(self._config.servers, "")
        errors = await until_first_error(*map(self._client.health, name_by_url))
        results = [
            MemberHealth(name, url, error)
            for (url, name), error in zip(name_by_url.items(), errors, strict=True)
        ]
        return sorted(results, key=lambda result: result.url)

    def _use(self, members: list[Json]) -> None:
        if self._config.discover_members:
            self._client.set_discovered(self._urls(members))
        self._members = members

    def _urls(self, members: Iterable[Json]) -> list[str]:
        return [url for member in members for url in usable_urls(member, self._config.servers)]
