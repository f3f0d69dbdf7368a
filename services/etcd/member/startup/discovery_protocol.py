"""Discovery of the initial members through a discovery service.

A token holds the cluster size and one entry per member, with the value `NAME=PEER-URL,…` under the
member's ID. The first members to register, up to the cluster size, form the cluster. The keys are
reached through the v2 API (`client.discovery`) or the v3 API (`discovery_v3`).

A *misfit* is an entry whose ID differs from the one that this member computes for it, because the
two members spell the discovery URL differently.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Mapping
from contextlib import aclosing
from dataclasses import replace
from itertools import islice
from typing import Protocol

from services.etcd.client.errors import DiscoveryError, OptionError
from services.etcd.client.options.rules import parse_cluster
from services.etcd.daemon.config import Config
from services.etcd.daemon.errors import BootstrapError, ClusterFullError
from services.etcd.member.ids import member_id
from services.etcd.member.startup.lost_data import REPLACE_HINT
from services.lib.runtime.retry import Backoff

log = logging.getLogger("strake.etcd.server")

_BACKOFF = Backoff(0.1, 3.0)
_TIMEOUT_S = 5.0
_NEW_TOKEN_HINT = "each new cluster needs a new discovery token"
_MEMBER_ID = re.compile(r"[0-9a-f]{12,16}")
_SAME_TEXT_HINT = (
    "member IDs depend on the text of --discovery, so all members need the same host name, port "
    "and final slash; if the other entry is the wrong one, delete it or use a new token"
)

Members = dict[str, tuple[str, ...]]
"""Peer URLs by member name."""


class Service(Protocol):
    """A client for one token. OSError and a transient DiscoveryError are worth a retry."""

    async def read(self) -> tuple[int, dict[str, str]]:
        """Return the cluster size, and the entries by member ID in creation order."""

    async def register(self, member: str, entry: str) -> None:
        """Create a member's entry."""

    async def aclose(self) -> None:
        """Close the connections."""


class _V2Service:
    """The `Service` for `--discovery`."""

    def __init__(self, url: str, proxy: str) -> None:
        from services.etcd.client.discovery import Discovery  # a running member does not need it

        proxies = dict.fromkeys(("http", "https"), proxy) if proxy else {}
        self._token = Discovery(url, timeout=_TIMEOUT_S, proxies=proxies)

    async def read(self) -> tuple[int, dict[str, str]]:
        return await asyncio.to_thread(lambda: (self._token.size(), self._token.entries()))

    async def register(self, member: str, entry: str) -> None:
        await asyncio.to_thread(self._token.register, member, entry)

    async def aclose(self) -> None:
        """Do nothing, because each request has its own connection."""


async def discover(config: Config, never_ran: Callable[[], None] = lambda: None) -> Config:
    """Register, wait indefinitely for the other members, and return a config that lists them.

    `never_ran` is called, before registering, if the token shows that the member cannot have run.

    Raises:
        ClusterFullError: other members have taken all places.
        BootstrapError: the token is invalid, or an ID or name is taken.
    """
    own_id = f"{member_id(config.advertise_peer_urls, config.token):x}"
    entry = ",".join(f"{config.name}={url}" for url in config.advertise_peer_urls)
    return replace(
        config, initial_cluster=await _wait_for_members(config, {own_id: entry}, never_ran)
    )


async def look_up(config: Config) -> tuple[str, ...]:
    """Wait for all members without registering, and return their peer URLs.

    Raises BootstrapError.
    """
    return _peer_urls(await _wait_for_members(config, {}, lambda: None))


async def _wait_for_members(
    config: Config, own_entry: Mapping[str, str], never_ran: Callable[[], None]
) -> Members:
    """Register `own_entry`, unless it is empty, and poll until the cluster is complete."""
    delays = _BACKOFF.delays()
    logged_status = ""
    async with aclosing(_connect(config)) as service:
        while True:
            try:
                size, entries = await service.read()
                # Validate before registering: a bad entry would break the token for all members.
                members = _initial_members(entries, size, own_entry)
                misfits = _tolerable_misfits(entries, size, config.token) if own_entry else []
                if len(entries) < size:  # The cluster has never been complete, so it has not run.
                    never_ran()
                for member in own_entry.keys() - entries.keys():
                    await service.register(member, own_entry[member])
                own_is_listed = own_entry.keys() <= entries.keys()
                if len(members) == size and own_is_listed:
                    _warn_of_misfits(misfits, entries)
                    log.info("discovery: found all %d members", size)
                    return members
                level = logging.INFO
                status = f"{len(members)} of {size} members have registered"
            except DiscoveryError as error:
                if not error.transient:
                    raise BootstrapError(f"discovery: {error.message}", error.hint) from None
                level = logging.WARNING
                status = f"{error.message}, trying again"
            except OSError as error:
                level = logging.WARNING
                status = f"cannot reach the service, trying again: {error}"
            if status != logged_status:
                log.log(level, "discovery: %s", status)
                delays = _BACKOFF.delays()
                logged_status = status
            await asyncio.sleep(next(delays))


def _connect(config: Config) -> Service:
    if config.extra["discovery"]:
        return _V2Service(config.extra["discovery"], config.extra["discovery_proxy"])
    # Imported lazily, because it loads gRPC, which a running member does not need.
    from services.etcd.member.startup.discovery_v3 import V3Service

    return V3Service(config.extra)


def _initial_members(
    entries: Mapping[str, str], size: int, own_entry: Mapping[str, str]
) -> Members:
    """Return the initial members so far, as they will be once `own_entry` is registered."""
    unregistered = {member: entry for member, entry in own_entry.items() if member not in entries}
    initial_entries = dict(islice({**entries, **unregistered}.items(), size))
    listed = ",".join(initial_entries.values())
    try:
        members = parse_cluster(listed)
    except OptionError as error:
        raise BootstrapError(f"discovery: invalid URL in {listed!r}", _NEW_TOKEN_HINT) from error
    if not own_entry.keys() <= initial_entries.keys():
        raise ClusterFullError(size, _peer_urls(members))
    for member, entry in own_entry.items():
        if initial_entries[member] != entry:
            raise BootstrapError(
                f"discovery: found duplicate id, registered as {initial_entries[member]}",
                "give each member its own --initial-advertise-peer-urls; if this one replaces a "
                f"member whose data is lost, {REPLACE_HINT}",
            )
    if len(members) != len(initial_entries):
        hint = "give each member its own --name"
        raise BootstrapError(f"discovery: found duplicate name in {listed}", hint)
    return members


def _tolerable_misfits(entries: Mapping[str, str], size: int, token: str) -> list[str]:
    """Return the `_misfits`. Raises BootstrapError if the first entry is one of them.

    The first member to register decides the spelling, so this member is then the one that is wrong.
    """
    misfits = _misfits(entries, size, token)
    first_entry_misfits = bool(misfits) and misfits[0] == next(iter(entries))
    if first_entry_misfits:
        raise BootstrapError(_misfit_message(misfits[0], entries), _SAME_TEXT_HINT)
    return misfits


def _misfits(entries: Mapping[str, str], size: int, token: str) -> list[str]:
    """Return the IDs of the initial members that spell the discovery URL differently.

    A member's ID is computed from its peer URLs and `token`, so another spelling gives another ID.
    """
    return [
        member
        for member, entry in islice(entries.items(), size)
        if _MEMBER_ID.fullmatch(member)
        and int(member, 16) != member_id(_peer_urls(parse_cluster(entry)), token)
    ]


def _warn_of_misfits(misfits: list[str], entries: Mapping[str, str]) -> None:
    for misfit in misfits:
        fields = {"hint": _SAME_TEXT_HINT}
        log.warning(_misfit_message(misfit, entries), extra={"fields": fields})


def _misfit_message(member: str, entries: Mapping[str, str]) -> str:
    return (
        f"discovery: the ID {member} does not fit its entry {entries[member]}, so that member "
        "spells the discovery URL differently"
    )


def _peer_urls(members: Members) -> tuple[str, ...]:
    return tuple(sorted(url for urls in members.values() for url in urls))
