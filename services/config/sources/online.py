"""Reads the datasources that need a network: the metadata service and config URLs."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator

from services.config import limits
from services.config.desired import Remote, Transport
from services.config.errors import ConfigError
from services.config.sources import (
    azure,
    digitalocean,
    ec2,
    gce,
    guestinfo,
    hetzner,
    locations,
    openstack,
    ovf,
    volume_labels,
    vultr,
)
from services.config.sources.client import Client, run_provider
from services.config.sources.drives import no_cloud
from services.config.sources.metadata import Metadata
from services.config.sources.platforms import Platform
from services.config.sources.system import System

Progress = Callable[[str], object]
"""Tells the user why a download is still being retried."""

_PROVIDERS = {
    "digitalocean": digitalocean.provider,
    "ec2": ec2.provider,
    "gce": gce.provider,
    "hetzner": hetzner.provider,
    "openstack": openstack.provider,
    "vultr": vultr.provider,
}


def collect(
    current: Platform, system: System, client: Client, progress: Progress | None = None
) -> Metadata:
    """Merge all network datasources.

    The metadata service is queried first, because it has the SSH keys, but config URLs take
    precedence. Addresses that no datasource provides are read from the network interfaces.
    """
    from_service = None
    if _has_service(current, system):
        from_service = query_service(current.name, client, system)
        progress = None  # endless retries of a config URL would hold up the service's SSH keys
    result = Metadata(current.name)
    for url, is_seed in _config_urls(current, system):
        result = result.merge(_seed(url, system) if is_seed else _file(url, progress))
    return result.merge(from_service).merge(Metadata(addresses=system.addresses()))


def query_service(name: str, client: Client, system: System) -> Metadata:
    """Query the metadata service of the platform `name`."""
    if name == "azure":
        return run_provider(azure.provider(system.macs_by_priority), client)
    if name not in _PROVIDERS:
        raise ValueError(f"{name} has no metadata service")
    return run_provider(_PROVIDERS[name](), client)


def has_config_urls(current: Platform, system: System) -> bool:
    """Return whether a config URL was passed to the machine."""
    return any(True for _ in _config_urls(current, system))


def _has_service(current: Platform, system: System) -> bool:
    """Return whether to query the metadata service.

    An OpenStack cloud that uses config drives may have no service, and the machine would wait for
    it.
    """
    if current.name == "openstack" and system.drive(volume_labels.CONFIG_DRIVE):
        return False
    return bool(current.metadata_urls)


def _config_urls(current: Platform, system: System) -> Iterator[tuple[str, bool]]:
    yield from locations.config_urls(system)
    if current.name == "vmware" and (variable := system.guestinfo()):
        properties = ovf.variable(ovf.properties(variable("ovfEnv").encode(), []))
        if url := guestinfo.url(variable) or guestinfo.url(properties):
            yield url, False


def _file(url: str, progress: Progress | None) -> Metadata:
    try:
        return Metadata(user_data=_download(url, progress) or None)
    except ConfigError as error:
        return Metadata(complete=False, notes=(error.message,))


def _seed(url: str, system: System) -> Metadata:
    """Read NoCloud files under a seed URL. Only `user-data` is required."""

    def read(name: str) -> bytes | None:
        try:
            return _download(f"{url.rstrip('/')}/{name}")
        except ConfigError:
            if name == "user-data":
                raise
            return None

    try:
        return no_cloud(read, system.macs)
    except ConfigError as error:
        return Metadata(complete=False, notes=(error.message,))


def _download(url: str, progress: Progress | None = None) -> bytes:
    """Download a URL, with endless retries if there is `progress`. Raises ConfigError."""
    # Imported lazily: urllib and ssl are large, and metadata services do not need them.
    from services.config import fetching

    if progress is None:
        return fetching.fetch(Remote(url, max_bytes=limits.MAX_BYTES))
    remote = Remote(url, transport=Transport(retry_s=None), max_bytes=limits.MAX_BYTES)
    return fetching.fetch(remote, max_retry_s=math.inf, progress=progress)
