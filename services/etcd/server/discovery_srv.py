"""Founding members from DNS, for `--discovery-srv`."""

from __future__ import annotations

from dataclasses import replace

from services.etcd.server.config import Config
from services.etcd.server.errors import BootstrapError
from services.etcd.server.resolver import resolve
from services.etcd.srv import find_urls
from services.etcd.urls import address_of


def find_members(config: Config) -> Config:
    """The settings with the members that the domain names, if one is given.

    This member is the one whose name leads to its own address; its URLs become those that DNS
    has, since members' numbers are made from them. The names of the others are not known yet.

    Raises BootstrapError, SrvError.
    """
    domain, suffix = config.extra["discovery_srv"], config.extra["discovery_srv_name"]
    if not domain:
        return config
    own = resolve(config.advertise_peer_urls)
    found = find_urls(domain, "etcd-server", suffix)
    ours = tuple(url for url in found if resolve([url]) & own)
    if not ours:
        raise BootstrapError(
            f'cannot find local etcd member "{config.name}" in SRV records of {domain}',
            f"no record leads to {','.join(config.advertise_peer_urls)}",
        )
    # A domain may name a member twice, with TLS and without: what counts is how we talk.
    # All members must come to the same list, also when not all names have an address yet.
    members: dict[str, tuple[str, ...]] = {config.name: ()}
    seen: set[tuple[str, int]] = set()
    scheme = ours[0].partition(":")[0]
    for url in sorted(found, key=lambda url: url.partition(":")[0] != scheme):
        place = address_of(url)
        found_at = {(address, port) for _, address, port in resolve([url])}
        ports = found_at | {(place.host, place.port)}
        if seen.isdisjoint(ports):
            name = config.name if url in ours else f"{config.name}/{url}"
            members[name] = (*members.get(name, ()), url)
        seen |= ports
    ours = members[config.name] = members[config.name] or ours
    return replace(config, initial_cluster=members, advertise_peer_urls=ours)
