"""Find the etcd cluster that a machine is configured to use, without contacting it.

In order of precedence, the cluster is named by locksmith's settings, by the local member or proxy
in `etcd.service`, or by fleet's `etcd_servers`. locksmith's TLS files and user override those of
the other two. On a machine of a secure cluster, that cluster and the machine's certificate take the
place of fleet's settings, as they do in fleetd.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from services.etcd.client.options.local import DEFAULT_URL, LocalEtcd
from services.fleet.client import fleet_conf
from services.lib.machine import identity
from services.update.locksmith import units
from services.update.locksmith.connection import Connection, overridden, split_urls
from services.update.locksmith.units import Unit

_LOOPBACK = re.compile(r"//(127\.[\d.]+|localhost|\[::1\])(:|/|$)")
_HOST = re.compile(r"(?<=//)(\[[^\]]*\]|[^:/]*)")
_NO_SETTINGS = Connection(endpoints=())


@dataclass(frozen=True, slots=True)
class EtcdSetup:
    """The machine's use of etcd.

    Attributes:
        cluster: where the reboot lock is kept, or None if etcd is not configured.
        member: the local member, if there is one.
        member_active: whether systemd reports that the local member is running.
    """

    cluster: Connection | None = None
    member: Connection | None = None
    member_active: bool = False


def discover(values: Mapping[str, str]) -> EtcdSetup:
    """Inspect this machine. `values` are the keys of update.conf. Raises ProgramError."""
    return from_units(values, *units.load("etcd.service", "fleet.service", "fleet.socket"))


def from_units(values: Mapping[str, str], etcd: Unit, fleetd: Unit, socket: Unit) -> EtcdSetup:
    """Combine locksmith's settings with the configuration of etcd's and fleet's units."""
    given = _connection(values, prefix="LOCKSMITHD_", servers_key="ENDPOINT")
    secure = _secure_cluster()
    fleet = secure or _fleet(fleetd, socket)
    if secure and _is_from_open_cluster(given, secure):
        given = _NO_SETTINGS
    etcd_options = LocalEtcd.read(etcd.arguments, etcd.environment)
    # A member that is stopped and disabled is still recognized by its data directory.
    has_data = etcd.customized and etcd_options.has_data()
    member = None
    if etcd.wanted or has_data:
        member = _with_credentials(_member(etcd_options), fleet, given)
    cluster: Connection | None = None
    if given.endpoints:
        cluster = overridden(_known(given.endpoints, member, fleet), given)
    elif member is not None and (etcd.active or not _has_others(fleet, member)):
        # The local member is used if it runs, or if fleet knows no other server. It may be a
        # learner, which does not serve the lock, so the other members are the fallback.
        others = secure.endpoints if secure else etcd_options.cluster_urls
        peers = others if etcd.active else ()
        cluster = _with_fallbacks(member, peers)
    elif fleet is not None:
        cluster = overridden(fleet, given)
    elif etcd.customized:
        # A worker that shares the members' config never runs etcd, but the config names them.
        members = _with_fallbacks(_member(etcd_options), etcd_options.cluster_urls)
        cluster = overridden(members, given)
    elif given != _NO_SETTINGS:
        cluster = overridden(Connection(), given)
    # A proxy answers in a member's name, but the quorum does not depend on it.
    if etcd_options.is_proxy():
        return EtcdSetup(cluster)
    return EtcdSetup(cluster, member, etcd.active)


def _with_credentials(
    member: Connection, fleet: Connection | None, given: Connection
) -> Connection:
    """Add fleet's user to the local member's connection, and then locksmith's settings.

    If locksmith's settings name endpoints of their own, only their user is taken.
    """
    if fleet is not None:  # The member's own settings have no user.
        member = replace(member, username=fleet.username, password=fleet.password)
    if not given.endpoints:
        return overridden(member, given)
    if given.username:
        return replace(member, username=given.username, password=given.password)
    return member


def _with_fallbacks(connection: Connection, urls: Iterable[str]) -> Connection:
    return replace(connection, endpoints=tuple(dict.fromkeys((*connection.endpoints, *urls))))


def _has_others(fleet: Connection | None, member: Connection) -> bool:
    """Return whether fleet knows servers that can stand in for a local member that is down."""
    others = set(fleet.endpoints) - set(member.endpoints) if fleet else set()
    return any(not _LOOPBACK.search(url) for url in others)


def _known(endpoints: tuple[str, ...], *known: Connection | None) -> Connection:
    """Return the configuration that already has one of the endpoints, for its TLS files."""
    matching = (config for config in known if config and set(config.endpoints) & set(endpoints))
    return next(matching, Connection())


def _connection(values: Mapping[str, str], prefix: str, servers_key: str) -> Connection:
    """Read a connection from variables such as FLEET_ETCD_SERVERS and FLEET_ETCD_CAFILE."""
    ca, cert, key, user = (
        values.get(f"{prefix}ETCD_{name}", "").strip()
        for name in ("CAFILE", "CERTFILE", "KEYFILE", "USERNAME")
    )
    password = values.get(f"{prefix}ETCD_PASSWORD", "")
    return Connection(
        split_urls(values.get(prefix + servers_key, "")), ca, cert, key, user, password
    )


def _secure_cluster() -> Connection | None:
    paths = identity.PATHS
    try:
        endpoints = split_urls(paths.endpoints.read_text())
    except FileNotFoundError:
        return None
    return Connection(endpoints, str(paths.ca), str(paths.certificate), str(paths.key))


def _is_from_open_cluster(given: Connection, secure: Connection) -> bool:
    """Return whether settings still name the cluster as it was before it was secured.

    That is so if they have a plain HTTP URL of this machine or of a host of the secure cluster.
    """
    secure_hosts = {match[0] for url in secure.endpoints if (match := _HOST.search(url))}
    plain_urls = (url for url in given.endpoints if url.startswith("http://"))
    return any(
        _LOOPBACK.search(url) or secure_hosts & set(_HOST.findall(url)) for url in plain_urls
    )


def _fleet(fleetd: Unit, socket: Unit) -> Connection | None:
    if not fleetd.loaded:
        return None
    path = Path(fleetd.flag("config") or fleet_conf.PATH)
    try:
        text = path.read_text("utf-8-sig", "replace")
    except OSError:
        text = ""
    variables = fleet_conf.variables(text, fleetd.environment)
    connection = _connection(variables, prefix="FLEET_", servers_key="ETCD_SERVERS")
    if connection.endpoints:
        return connection
    return replace(connection, endpoints=(DEFAULT_URL,)) if fleetd.wanted or socket.wanted else None


def _member(etcd: LocalEtcd) -> Connection:
    if not etcd.uses_tls:
        return Connection(etcd.client_urls)
    cert, key = etcd.client_certificate()
    return Connection(etcd.client_urls, etcd.ca_file, cert, key, skip_verify=etcd.is_self_signed)
