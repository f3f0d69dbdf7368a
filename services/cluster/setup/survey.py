"""Asks the members' addresses what runs there.

etcd opens its client port only once it has a quorum, so silence there does not mean that a host is
down. Each host is therefore asked three things: the current members at etcd's client port, the last
known members at its peer port, and whether fleetd responds.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TypeVar

from services.cluster.setup.etcd_api import (
    CertificateError,
    Etcd,
    Member,
    MembershipError,
    UnreachableError,
)
from services.lib.machine.identity import Paths

_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class Survey:
    """The answers of some hosts."""

    quorum: tuple[Etcd, list[Member]] | None = None
    """A member that has a quorum, and its list of members."""
    views: dict[str, list[Member]] = field(default_factory=dict)
    """The lists of the hosts where etcd runs. Without a quorum, they may be outdated."""
    blank: tuple[str, ...] = ()
    """The hosts that have no data, and wait to found the cluster."""
    without_etcd: tuple[str, ...] = ()
    """The hosts that run fleetd as a member, but whose etcd does not answer."""
    refusals: dict[str, CertificateError] = field(default_factory=dict)
    """The hosts with which the TLS handshake fails, each with the error."""
    running: tuple[str, ...] = ()
    """The hosts where an etcd answers at all, even if it has another CA."""


def take(hosts: Iterable[str], paths: Paths) -> Survey:
    """Ask all hosts at the same time. Raises OSError if this machine's files are unreadable."""
    servers = [Etcd(host, paths) for host in dict.fromkeys(hosts)]
    with ThreadPoolExecutor(3 * len(servers) or 1) as pool:
        current = pool.map(lambda etcd: _outcome(etcd.members), servers)
        known = pool.map(lambda etcd: _outcome(etcd.last_known_members), servers)
        fleets = pool.map(lambda etcd: _outcome(etcd.check_fleet), servers)
        answers = list(zip(servers, current, known, fleets, strict=True))
    quorum: tuple[Etcd, list[Member]] | None = None
    views = {}
    blank = []
    without_etcd = []
    refusals = {}
    running = []
    # `members` and `view` are each a list of members, or an error. `view` is an empty list if the
    # host has no data yet. `fleet_error` is None if fleetd has responded.
    for etcd, members, view, fleet_error in answers:
        if _shows_etcd(members) or _shows_etcd(view):
            running.append(etcd.host)
        if isinstance(members, list):
            quorum = quorum or (etcd, members)
        if isinstance(view, list) and view:
            views[etcd.host] = view
        elif isinstance(view, list):
            blank.append(etcd.host)
        elif fleet_error is None:
            without_etcd.append(etcd.host)
        for answer in (members, view, fleet_error):
            if isinstance(answer, CertificateError):
                refusals[etcd.host] = answer
    return Survey(quorum, views, tuple(blank), tuple(without_etcd), refusals, tuple(running))


def _shows_etcd(answer: list[Member] | MembershipError) -> bool:
    """Return whether an answer shows that etcd runs on the host.

    A list of members does, and so does an error such as a failed TLS handshake. An empty list does
    not: it comes from a host that has no data, where etcd has not started yet.
    """
    return bool(answer) and not isinstance(answer, UnreachableError)


def _outcome(call: Callable[[], _T]) -> _T | MembershipError:
    """Return a call's result, or the error that it has raised."""
    try:
        return call()
    except MembershipError as error:
        return error
