"""Founding members from a discovery service, for `--discovery`.

The URL is a directory of etcd's v2 keys API. `_config/size` in it holds the size of the cluster,
and each member creates a key named by its ID, with `NAME=PEER-URL,…`. The first to register, up
to that size, found the cluster.
"""

from __future__ import annotations

import asyncio
import json
import logging
import urllib.error
import urllib.request
from collections.abc import Mapping
from dataclasses import replace
from http import HTTPStatus
from http.client import HTTPException
from itertools import islice
from typing import Any
from urllib.parse import urlencode

from services.etcd.server.config import Config, parse_cluster
from services.etcd.server.errors import BootstrapError, OptionError
from services.etcd.server.ids import member_id

log = logging.getLogger("strake.etcd.server")

_TIMEOUT_S = 5.0
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 0.1, 3.0
_MAX_BYTES = 1 << 20
_NEW_URL = "each new cluster needs a new discovery URL"


async def discover(config: Config) -> Config:
    """Register, wait for the other members however long it takes, and return settings with them.

    Raises BootstrapError: the URL is not that of a cluster which has room for this member.
    """
    service = _Service(config.extra["discovery"], config.extra["discovery_proxy"])
    own = f"{member_id(config.advertise_peer_urls, config.token):x}"
    entry = ",".join(f"{config.name}={url}" for url in config.advertise_peer_urls)
    pause, logged = _FIRST_PAUSE_S, ""
    while True:
        try:
            size, entries = await asyncio.to_thread(service.read)
            # Checked before it registers: an entry that cannot work would spoil the URL for all.
            members = _founders(entries, size, own, entry)
            if own not in entries:
                await asyncio.to_thread(service.register, own, entry)
            elif len(members) == size:
                log.info("discovery: found all %d members", size)
                return replace(config, initial_cluster=members)
            level, status = logging.INFO, f"{len(members)} of {size} members have registered"
        except (OSError, HTTPException) as error:
            level, status = logging.WARNING, f"cannot reach the service, trying again: {error}"
        if status != logged:
            log.log(level, "discovery: %s", status)
            pause, logged = _FIRST_PAUSE_S, status
        await asyncio.sleep(pause)
        pause = min(2 * pause, _LONGEST_PAUSE_S)


def _founders(
    entries: Mapping[str, str], size: int, own: str, entry: str
) -> dict[str, tuple[str, ...]]:
    """Peer URLs by name of those who found the cluster so far, this member included."""
    if entries.get(own, entry) != entry:
        hint = "give each member its own --initial-advertise-peer-urls"
        raise BootstrapError(f"discovery: found duplicate id, registered as {entries[own]}", hint)
    first = dict(islice({**entries, own: entry}.items(), size))
    if own not in first:
        hint = f"add this member with etcdctl member add; {_NEW_URL}"
        raise BootstrapError(f"discovery: cluster is full, its size is {size}", hint)
    listed = ",".join(first.values())
    try:
        members = parse_cluster(listed)
    except OptionError as error:
        raise BootstrapError(f"discovery: invalid URL in {listed!r}", _NEW_URL) from error
    if len(members) != len(first):
        hint = "give each member its own --name"
        raise BootstrapError(f"discovery: found duplicate name in {listed}", hint)
    return members


class _Service:
    """Calls block. They raise OSError or HTTPException where trying again may help."""

    def __init__(self, url: str, proxy: str) -> None:
        self._url = url.rstrip("/")
        proxies = dict.fromkeys(("http", "https"), proxy) if proxy else {}
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler(proxies))

    def read(self) -> tuple[int, dict[str, str]]:
        """The size of the cluster, and entries by member ID in the order of their creation."""
        try:
            size = json.loads(self._request("GET", "/_config/size"))["node"]["value"]
            if not size.isdecimal() or int(size) == 0:
                raise BootstrapError(f"discovery: size key is bad: {size!r}", _NEW_URL)
            nodes: list[Any] = json.loads(self._request("GET", ""))["node"].get("nodes") or []
            return int(size), {
                node["key"].rpartition("/")[2]: str(node["value"])
                for node in sorted(nodes, key=lambda node: int(node["createdIndex"]))
                if not node["key"].endswith("/_config")
            }
        except (ValueError, LookupError, TypeError, AttributeError) as error:
            message = f"discovery: bad discovery endpoint: {self._url} does not answer as etcd v2"
            raise BootstrapError(message, "check --discovery") from error

    def register(self, member: str, entry: str) -> None:
        """Create a member's key, unless it exists."""
        self._request("PUT", f"/{member}?prevExist=false", urlencode({"value": entry}).encode())

    def _request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        request = urllib.request.Request(self._url + path, body, method=method)
        try:
            with self._opener.open(request, timeout=_TIMEOUT_S) as response:
                return bytes(response.read(_MAX_BYTES))
        except urllib.error.HTTPError as error:
            error.close()
            if error.code >= 500 or error.code == HTTPStatus.TOO_MANY_REQUESTS:
                raise
            if error.code == HTTPStatus.PRECONDITION_FAILED:
                return b""
            missing = error.code == HTTPStatus.NOT_FOUND
            what = "size key not found" if missing else f"{error.code} {error.reason}"
            hint = "check --discovery: it is a directory that has the key _config/size"
            raise BootstrapError(f"discovery: {what} at {self._url}", hint) from error
