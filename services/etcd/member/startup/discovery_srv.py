"""Discovery of the initial members through DNS SRV records, for `--discovery-srv`."""

from __future__ import annotations

from dataclasses import replace

from services.etcd.daemon.config import Config
from services.etcd.daemon.errors import BootstrapError
from services.etcd.member.startup.resolver import resolve
from services.etcd.srv import find_urls
from services.etcd.urls import address_of


def find_members(config: Config) -> Config:
    """Return the config with the initial cluster from SRV records, if --discovery-srv is set.

    The local member is the record that resolves to an advertised peer address. Its advertised URLs
    are replaced by the URLs from DNS, because member IDs are derived from URLs. The other members
    get placeholder names.

    Raises BootstrapError, SrvError.
    """
    domain = config.extra["discovery_srv"]
    suffix = config.extra["discovery_srv_name"]
    if not domain:
        return config
    own_addresses = resolve(config.advertise_peer_urls)
    srv_urls = find_urls(domain, "etcd-server", suffix)
    own_urls = tuple(url for url in srv_urls if resolve([url]) & own_addresses)
    if not own_urls:
        raise BootstrapError(
            f'cannot find local etcd member "{config.name}" in SRV records of {domain}',
            f"no record resolves to {','.join(config.advertise_peer_urls)}",
        )
    # A domain may list a member twice, with and without TLS. Prefer the local member's scheme. All
    # members must compute the same list, even if some host names do not resolve yet.
    members: dict[str, tuple[str, ...]] = {config.name: ()}
    seen_endpoints: set[tuple[str, int]] = set()
    own_scheme = own_urls[0].partition(":")[0]
    own_scheme_first = sorted(srv_urls, key=lambda url: url.partition(":")[0] != own_scheme)
    for url in own_scheme_first:
        target = address_of(url)
        resolved = {(address, port) for _, address, port in resolve([url])}
        endpoints = resolved | {(target.host, target.port)}
        if seen_endpoints.isdisjoint(endpoints):
            name = config.name if url in own_urls else f"{config.name}/{url}"
            members[name] = (*members.get(name, ()), url)
        seen_endpoints |= endpoints
    own_urls = members[config.name] or own_urls
    members[config.name] = own_urls
    return replace(config, initial_cluster=members, advertise_peer_urls=own_urls)
