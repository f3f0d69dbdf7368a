"""The validated, typed configuration of a member, built from the parsed flags."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from services.etcd.client.errors import OptionError
from services.etcd.client.options import rules
from services.etcd.client.options.sources import ParsedFlags
from services.etcd.client.options.table import BY_NAME
from services.lib.cli.durations import duration

DEFAULT_QUOTA = 2 << 30
_UNLIMITED_SNAPSHOTS = 1 << 30


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """The TLS settings for either clients or peers: certificates, keys, CA and allow lists."""

    certificate: str = ""
    key: str = ""
    client_auth: bool = False
    trusted_ca: str = ""
    crl: str = ""
    allowed_common_names: tuple[str, ...] = ()
    """The common names allowed in a peer certificate. Empty allows any."""
    allowed_hosts: tuple[str, ...] = ()
    """The remote certificate must be valid for one of these hosts. Empty allows any."""
    dial_certificate: str = ""
    """The certificate for outgoing peer connections, if it is not `certificate`."""
    dial_key: str = ""

    @property
    def is_set(self) -> bool:
        """Whether a certificate and its key are configured."""
        return bool(self.certificate and self.key)


@dataclass(frozen=True, slots=True)
class Compaction:
    """Auto-compaction retention, in `seconds` or `revisions`. If both are 0, it is disabled."""

    seconds: float = 0.0
    revisions: int = 0


@dataclass(frozen=True, slots=True)
class Config:
    """The configuration of a member. Times are in seconds, and sizes in bytes."""

    name: str
    data_dir: Path
    wal_dir: Path | None
    listen_client_urls: tuple[str, ...]
    listen_client_http_urls: tuple[str, ...]
    listen_peer_urls: tuple[str, ...]
    listen_metrics_urls: tuple[str, ...]
    advertise_client_urls: tuple[str, ...]
    advertise_peer_urls: tuple[str, ...]
    initial_cluster: Mapping[str, tuple[str, ...]]
    token: str
    """The cluster token or the discovery URL. Member IDs are derived from it."""
    join_existing: bool
    falls_back_to_proxy: bool
    """Whether to run as a proxy if discovery finds the cluster full."""
    heartbeat: float
    election: float
    snapshot_count: int
    max_snapshots: int
    quota: int
    compaction: Compaction
    client_tls: TlsFiles
    peer_tls: TlsFiles
    extra: Mapping[str, Any]
    """All flag values by field name, for settings that are used in only one place."""

    @property
    def peer_listeners(self) -> dict[str, bool]:
        """The peer URLs to bind, and for each whether it also serves the same URL without TLS."""
        urls = self.listen_peer_urls
        listeners = {}
        for url in urls:
            with_tls = url.replace("http:", "https:", 1)
            if with_tls != url and with_tls in urls:
                continue  # The listener of the https URL serves this one too.
            listeners[url] = url.startswith("https:") and url.replace("https:", "http:", 1) in urls
        return listeners

    @property
    def uses_discovery(self) -> bool:
        """Whether a discovery service lists the initial members."""
        return bool(self.extra["discovery"] or self.extra["discovery_token"])


def configure(parsed: ParsedFlags) -> Config:
    """Validate the parsed flags and build the configuration. Raises OptionError."""
    values = parsed.values
    rules.check(values)
    name = values["name"]
    advertised = values["initial_advertise_peer_urls"]
    return Config(
        name=name,
        data_dir=Path(values["data_dir"] or f"{name}.etcd").absolute(),
        wal_dir=Path(values["wal_dir"]).absolute() if values["wal_dir"] else None,
        listen_client_urls=values["listen_client_urls"],
        listen_client_http_urls=values["listen_client_http_urls"],
        listen_peer_urls=values["listen_peer_urls"],
        listen_metrics_urls=values["listen_metrics_urls"],
        advertise_client_urls=values["advertise_client_urls"],
        advertise_peer_urls=advertised,
        initial_cluster=(
            rules.parse_cluster(values["initial_cluster"])
            if "initial_cluster" in parsed.given
            else {name or BY_NAME["name"].default: advertised}
        ),
        token=values["discovery"] or values["discovery_token"] or values["initial_cluster_token"],
        join_existing=values["initial_cluster_state"] == "existing",
        falls_back_to_proxy=parsed.falls_back_to_proxy,
        heartbeat=values["heartbeat_interval"] / 1000,
        election=values["election_timeout"] / 1000,
        snapshot_count=max(1, values["snapshot_count"]),
        max_snapshots=values["max_snapshots"] or _UNLIMITED_SNAPSHOTS,
        quota=values["quota_backend_bytes"] or DEFAULT_QUOTA,
        compaction=_compaction(values["auto_compaction_mode"], values["auto_compaction_retention"]),
        client_tls=_tls(values, "", "client_crl_file"),
        peer_tls=_tls(values, "peer_", "peer_crl_file"),
        extra=values,
    )


def _compaction(mode: str, retention: str) -> Compaction:
    if mode == "revision":
        if not retention.isascii() or not retention.isdigit():
            raise OptionError(f"--auto-compaction-retention {retention!r} is not a revision count")
        return Compaction(revisions=int(retention))
    if re.fullmatch(r"[0-9]+", retention):
        return Compaction(seconds=int(retention) * 3600.0)
    try:
        return Compaction(seconds=duration(retention))
    except ValueError as error:
        raise OptionError(f"--auto-compaction-retention {retention!r}: {error}") from None


def _tls(values: Mapping[str, Any], prefix: str, crl_field: str) -> TlsFiles:
    """Return the TLS settings for peers if `prefix` is "peer_", or for clients if it is empty."""
    side = "peer" if prefix else "client"
    return TlsFiles(
        certificate=values[f"{prefix}cert_file"],
        key=values[f"{prefix}key_file"],
        client_auth=values[f"{prefix}client_cert_auth"],
        trusted_ca=values[f"{prefix}trusted_ca_file"],
        crl=values[crl_field],
        allowed_common_names=tuple(sorted(values["peer_cert_allowed_cn"])) if prefix else (),
        allowed_hosts=tuple(sorted(values[f"{side}_cert_allowed_hostname"])),
        dial_certificate=values["peer_client_cert_file"] if prefix else "",
        dial_key=values["peer_client_key_file"] if prefix else "",
    )
