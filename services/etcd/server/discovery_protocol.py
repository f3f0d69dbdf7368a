"""Discovery of the initial members through a discovery service.

A token holds the cluster size and one entry per member, with the value `NAME=PEER-URL,…` under the
member's ID. The first members to register, up to the cluster size, form the cluster. The keys are
reached through the v2 API (`discovery_url`) or the v3 API (`discovery_v3`).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from contextlib import aclosing
from dataclasses import replace
from itertools import islice
from typing import Protocol

from services.etcd.server.config import Config, parse_cluster
from services.etcd.server.errors import BootstrapError, ClusterFullError, OptionError
from services.etcd.server.ids import member_id

log = logging.getLogger("strake.etcd.server")

_INITIAL_BACKOFF_S, _MAX_BACKOFF_S = 0.1, 3.0
_NEW_TOKEN_HINT = "each new cluster needs a new discovery token"

Members = dict[str, tuple[str, ...]]
"""Peer URLs by member name."""


class Service(Protocol):
    """A client for one token. OSError is worth a retry, and BootstrapError is not."""

    async def read(self) -> tuple[str, dict[str, str]]:
        """Return the cluster size as text, and the entries by member ID in creation order."""

    async def register(self, member: str, entry: str) -> None:
        """Create a member's entry."""

    async def aclose(self) -> None:
        """Close the connections."""


async def discover(config: Config) -> Config:
    """Register, wait indefinitely for the other members, and return a config that lists them.

    Raises:
        ClusterFullError: other members have taken all places.
        BootstrapError: the token is invalid, or an ID or name is taken.
    """
    own = f"{member_id(config.advertise_peer_urls, config.token):x}"
    entry = ",".join(f"{config.name}={url}" for url in config.advertise_peer_urls)
    return replace(config, initial_cluster=await _wait_for_members(config, {own: entry}))


async def look_up(config: Config) -> tuple[str, ...]:
    """Wait for all members without registering, and return their peer URLs.

    Raises BootstrapError.
    """
    return _peer_urls(await _wait_for_members(config, {}))


async def _wait_for_members(config: Config, own: Mapping[str, str]) -> Members:
    """Register the entry in `own`, if there is one, and poll until the cluster is complete."""
    backoff, logged = _INITIAL_BACKOFF_S, ""
    async with aclosing(_connect(config)) as service:
        while True:
            try:
                text, entries = await service.read()
                size = _size(text)
                # Validate before registering: a bad entry would break the token for all members.
                members = _initial_members(entries, size, own)
                for member in own.keys() - entries.keys():
                    await service.register(member, own[member])
                if len(members) == size and own.keys() <= entries.keys():
                    log.info("discovery: found all %d members", size)
                    return members
                level, status = logging.INFO, f"{len(members)} of {size} members have registered"
            except OSError as error:
                level, status = logging.WARNING, f"cannot reach the service, trying again: {error}"
            if status != logged:
                log.log(level, "discovery: %s", status)
                backoff, logged = _INITIAL_BACKOFF_S, status
            await asyncio.sleep(backoff)
            backoff = min(2 * backoff, _MAX_BACKOFF_S)


def _connect(config: Config) -> Service:
    # Imported lazily, because each needs a client library that a running member does not.
    if config.extra["discovery"]:
        from services.etcd.server.discovery_url import UrlService

        return UrlService(config.extra["discovery"], config.extra["discovery_proxy"])
    from services.etcd.server.discovery_v3 import V3Service

    return V3Service(config.extra)


def _size(text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) < 10 and int(text)):
        raise BootstrapError(f"discovery: size key is bad: {text!r}", _NEW_TOKEN_HINT)
    return int(text)


def _initial_members(entries: Mapping[str, str], size: int, own: Mapping[str, str]) -> Members:
    """Return the initial members so far, as they will be once `own` is registered."""
    unregistered = {member: entry for member, entry in own.items() if member not in entries}
    first = dict(islice({**entries, **unregistered}.items(), size))
    listed = ",".join(first.values())
    try:
        members = parse_cluster(listed)
    except OptionError as error:
        raise BootstrapError(f"discovery: invalid URL in {listed!r}", _NEW_TOKEN_HINT) from error
    if not own.keys() <= first.keys():
        raise ClusterFullError(size, _peer_urls(members))
    for member, entry in own.items():
        if first[member] != entry:
            raise BootstrapError(
                f"discovery: found duplicate id, registered as {first[member]}",
                "give each member its own --initial-advertise-peer-urls",
            )
    if len(members) != len(first):
        hint = "give each member its own --name"
        raise BootstrapError(f"discovery: found duplicate name in {listed}", hint)
    return members


def _peer_urls(members: Members) -> tuple[str, ...]:
    return tuple(sorted(url for urls in members.values() for url in urls))
