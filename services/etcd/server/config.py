"""The settings of one node, from the values of the table: checked, and of one type."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from services.etcd.server.errors import OptionError
from services.etcd.server.flags import Parsed
from services.etcd.server.options import BY_NAME, duration
from services.etcd.urls import check_bindable, check_reachable, read_urls

DEFAULT_QUOTA = 2 << 30
_DISCOVERY_URL = re.compile(r"https?://([\w.-]+|\[[\w:.]+\])(:\d{1,5})?(/[!-~]*)?", re.ASCII)
MAX_ELECTION_MS = 50_000


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """PEM files of one side: what is shown, and whom to believe."""

    certificate: str = ""
    key: str = ""
    client_auth: bool = False
    authorities: str = ""
    crl: str = ""
    allowed_names: tuple[str, ...] = ()
    """Common names, of which a member's certificate must bear one; empty for any."""
    allowed_hosts: tuple[str, ...] = ()
    """Hosts, for one of which a peer's certificate must be good; empty for any."""
    dial_certificate: str = ""
    dial_key: str = ""

    @property
    def is_set(self) -> bool:
        """Whether there is a certificate to show."""
        return bool(self.certificate and self.key)


@dataclass(frozen=True, slots=True)
class Compaction:
    """Automatic compaction: keep `seconds` of history, or `revisions`; both 0 for never."""

    seconds: float = 0.0
    revisions: int = 0


@dataclass(frozen=True, slots=True)
class Config:
    """One node's settings. Times in seconds, sizes in bytes."""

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
    joins: bool
    heartbeat: float
    election: float
    snapshot_count: int
    snapshots_kept: int
    quota: int
    compaction: Compaction
    client_tls: TlsFiles
    peer_tls: TlsFiles
    extra: Mapping[str, Any]
    """Every value of the table by field name, for what is used in one place only."""


def configure(parsed: Parsed) -> Config:
    """Check and derive. Raises OptionError."""
    v = parsed.values
    heartbeat, election = v["heartbeat_interval"], v["election_timeout"]
    if heartbeat == 0 or 5 * heartbeat > election:
        raise OptionError(
            f"--election-timeout[{election}ms] should be at least as 5 times as "
            f"--heartbeat-interval[{heartbeat}ms]"
        )
    if election > MAX_ELECTION_MS:
        raise OptionError(
            f"--election-timeout[{election}ms] is too long, and should be set less than "
            f"{MAX_ELECTION_MS}ms"
        )
    _check_discovery(v)
    if not v["experimental_compact_hash_check_time"]:
        raise OptionError("--experimental-compact-hash-check-time must be >0 (set to 0s)")
    _check_urls(v)
    name, advertised = v["name"], v["initial_advertise_peer_urls"]
    return Config(
        name=name,
        data_dir=Path(v["data_dir"] or f"{name}.etcd").absolute(),
        wal_dir=Path(v["wal_dir"]).absolute() if v["wal_dir"] else None,
        listen_client_urls=v["listen_client_urls"],
        listen_client_http_urls=v["listen_client_http_urls"],
        listen_peer_urls=v["listen_peer_urls"],
        listen_metrics_urls=v["listen_metrics_urls"],
        advertise_client_urls=v["advertise_client_urls"],
        advertise_peer_urls=advertised,
        initial_cluster=(
            parse_cluster(v["initial_cluster"])
            if "initial_cluster" in parsed.given
            else {name or BY_NAME["name"].default: advertised}
        ),
        token=v["discovery"] or v["initial_cluster_token"],
        joins=v["initial_cluster_state"] == "existing",
        heartbeat=heartbeat / 1000,
        election=election / 1000,
        snapshot_count=max(1, v["snapshot_count"]),
        snapshots_kept=v["max_snapshots"] or 1 << 30,
        quota=v["quota_backend_bytes"] or DEFAULT_QUOTA,
        compaction=_compaction(v["auto_compaction_mode"], v["auto_compaction_retention"]),
        client_tls=_tls(v, "", "client_crl_file"),
        peer_tls=_tls(v, "peer_", "peer_crl_file"),
        extra=v,
    )


def parse_cluster(text: str) -> dict[str, tuple[str, ...]]:
    """Members by name from `name=URL,name=URL`; a name may occur several times.

    Raises OptionError.
    """
    members: dict[str, list[str]] = {}
    for part in filter(None, (p.strip() for p in text.split(","))):
        name, equals, url = part.partition("=")
        if not equals:
            raise OptionError(f"--initial-cluster: {part!r} is not of the form name=URL")
        members.setdefault(name, []).append(url)
    try:
        return {name: read_urls(urls) for name, urls in members.items()}
    except ValueError as wrong:
        raise OptionError(f"--initial-cluster: {wrong}") from None


_LISTENING = ("peer", "client", "client-http", "metrics")
_ADVERTISED = ("initial-advertise-peer-urls", "advertise-client-urls")


def _check_urls(v: Mapping[str, Any]) -> None:
    checks = {f"listen-{side}-urls": check_bindable for side in _LISTENING}
    for name, check in (checks | dict.fromkeys(_ADVERTISED, check_reachable)).items():
        try:
            check(v[BY_NAME[name].field])
        except ValueError as wrong:
            raise OptionError(f"--{name}: {wrong}") from None


def _check_discovery(v: Mapping[str, Any]) -> None:
    ways = [name for name in ("initial_cluster", "discovery", "discovery_srv") if v[name]]
    if len(ways) > 1:
        flags = " and ".join(f"--{name.replace('_', '-')}" for name in ways)
        raise OptionError(f"{flags} are mutually exclusive")
    if v["discovery"] and not _DISCOVERY_URL.fullmatch(v["discovery"]):
        raise OptionError(
            f"--discovery {v['discovery']!r} is no http or https URL", "want https://HOST/TOKEN"
        )


def _compaction(mode: str, retention: str) -> Compaction:
    if mode == "revision":
        if not retention.isascii() or not retention.isdigit():
            raise OptionError(f"--auto-compaction-retention {retention!r} is no revision count")
        return Compaction(revisions=int(retention))
    if re.fullmatch(r"[0-9]+", retention):
        return Compaction(seconds=int(retention) * 3600.0)
    try:
        return Compaction(seconds=duration(retention))
    except ValueError as wrong:
        raise OptionError(f"--auto-compaction-retention {retention!r}: {wrong}") from None


def _tls(v: Mapping[str, Any], prefix: str, crl: str) -> TlsFiles:
    side = "peer" if prefix else "client"
    files = TlsFiles(
        certificate=v[f"{prefix}cert_file"],
        key=v[f"{prefix}key_file"],
        client_auth=v[f"{prefix}client_cert_auth"],
        authorities=v[f"{prefix}trusted_ca_file"],
        crl=v[crl],
        allowed_names=tuple(sorted(v["peer_cert_allowed_cn"])) if prefix else (),
        allowed_hosts=tuple(sorted(v[f"{side}_cert_allowed_hostname"])),
        dial_certificate=v["peer_client_cert_file"] if prefix else "",
        dial_key=v["peer_client_key_file"] if prefix else "",
    )
    if bool(files.certificate) != bool(files.key):
        raise OptionError(f"the {side} certificate and its key must be given together")
    if files.allowed_names and files.allowed_hosts:
        raise OptionError("--peer-cert-allowed-cn and -hostname are mutually exclusive")
    if files.client_auth and not files.authorities:
        dashed = prefix.replace("_", "-")
        raise OptionError(f"--{dashed}client-cert-auth needs --{dashed}trusted-ca-file")
    return files
