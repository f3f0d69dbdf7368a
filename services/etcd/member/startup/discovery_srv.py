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
    own = resolve(config.advertise_peer_urls)
    found = find_urls(domain, "etcd-server", suffix)
    ours = tuple(url for url in found if resolve([url]) & own)
    if not ours:
        raise BootstrapError(
            f'cannot find local etcd member "{config.name}" in SRV records of {domain}',
            f"no record resolves to {','.join(config.advertise_peer_urls)}",
        )
    # A domain may list a member twice, with and without TLS. Prefer the local member's scheme. All
    # members must compute the same list, even if some host names do not resolve yet.
    members: dict[str, tuple[str, ...]] = {config.name: ()}
    seen: set[tuple[str, int]] = set()
    scheme = ours[0].partition(":")[0]
    for url in sorted(found, key=lambda url: url.partition(":")[0] != scheme):
        target = address_of(url)
        found_at = {(address, port) for _, address, port in resolve([url])}
        ports = found_at | {(target.host, target.port)}
        if seen.isdisjoint(ports):
            name = config.name if url in ours else f"{config.name}/{url}"
            members[name] = (*members.get(name, ()), url)
        seen |= ports
    ours = members[config.name] = members[config.name] or ours
    return replace(config, initial_cluster=members, advertise_peer_urls=ours)
