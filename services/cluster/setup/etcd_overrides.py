"""The settings with which a member's etcd overrides those of the open cluster's config.

After `fleetctl secure`, a member still has the config from when its cluster was *open*, without
TLS, and applies it again at every boot. The overrides win because they are in an
`EnvironmentFile=`, which takes precedence over every `Environment=`, and because their drop-in
sorts last.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from urllib.parse import urlsplit

from services.lib import files
from services.lib.machine.identity import CLIENT_PORT, PATHS, PEER_PORT, member_url

DIRECTORY = Path("/var/lib/fleet/closing")
ENVIRONMENT = DIRECTORY / "etcd.env"
DROP_IN = Path("/etc/systemd/system/etcd.service.d/zz-closed.conf")
DEFERRED = "ETCD_STRICT_CERT_AUTH_DEFERRED"
"""While this is true, etcd still accepts clients without a certificate."""

MEMBER = f"[Service]\nEnvironmentFile={ENVIRONMENT}\n"
"""The drop-in of a member."""
NO_PROXY = f"[Unit]\nConditionPathExists={PATHS.peer_certificate}\n"
"""The drop-in that keeps etcd from starting on a worker, which has no peer certificate.

In the open cluster, the worker may have run etcd as a proxy. A proxy is of no use in a secure
cluster, because it cannot pass its clients' certificates on.
"""

_LISTENERS = {"ETCD_LISTEN_CLIENT_URLS": CLIENT_PORT, "ETCD_LISTEN_PEER_URLS": PEER_PORT}
_PLAIN_HTTP = "ETCD_LISTEN_CLIENT_HTTP_URLS"
"""Further URLs for clients. `final` empties it, so that the old config cannot open a port there."""


def final(secure: Mapping[str, str]) -> dict[str, str]:
    """Return the overrides of a secured cluster. `secure` are the settings of a new member.

    The name and the initial cluster are left out, because this member keeps those that it has.
    """
    own = {
        name: value
        for name, value in secure.items()
        if name != "ETCD_NAME" and not name.startswith("ETCD_INITIAL_CLUSTER")
    }
    return own | {DEFERRED: "false", _PLAIN_HTTP: ""}


def transitional(
    secure: Mapping[str, str], running: Mapping[str, str], addresses: Iterable[str]
) -> dict[str, str]:
    """Return the overrides with which etcd serves both its old clients and those with TLS.

    `running` has etcd's present variables. Its URLs without TLS are kept, and none is added. Each
    one at the standard port gets a twin with TLS, so `http://0.0.0.0:2379` becomes
    `http://0.0.0.0:2379,https://0.0.0.0:2379`. TLS URLs are also added for 127.0.0.1 and for
    `addresses`, at which the other machines reach etcd, unless a twin covers them.
    """
    variables = final(secure) | {DEFERRED: "true"}
    # Clients that discover the members must not get URLs for which they have no certificate yet.
    del variables["ETCD_ADVERTISE_CLIENT_URLS"], variables[_PLAIN_HTTP]
    needed = ("127.0.0.1", *addresses)
    for name, port in _LISTENERS.items():
        given = (running.get(name) or f"http://localhost:{port}").split(",")
        plain = [url.strip() for url in given if not url.strip().startswith("https:")]
        variables[name] = ",".join((*plain, *_tls_urls(plain, port, needed)))
    return variables


def _tls_urls(plain: Iterable[str], port: int, needed: Iterable[str]) -> list[str]:
    """Return the twins of the `plain` URLs at `port`, and URLs for the other `needed` addresses."""
    at_port = [url for url in map(urlsplit, plain) if url.port == port]
    hosts = {url.hostname or "" for url in at_port}
    twins = [f"https://{url.netloc}" for url in at_port]
    uncovered = (host for host in dict.fromkeys(needed) if not _covers(hosts, host))
    return twins + [member_url(host, port) for host in uncovered]


def _covers(hosts: set[str], address: str) -> bool:
    """Return whether listening on `hosts` includes `address`. An empty host is a wildcard."""
    local = {"localhost"} if address in ("127.0.0.1", "::1") else set()
    wildcard = "::" if ":" in address else "0.0.0.0"
    return not hosts.isdisjoint({address, "", wildcard, *local})


def write(variables: Mapping[str, str]) -> None:
    """Store the overrides, which take effect when etcd restarts. Raises OSError."""
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    lines = (f"{name}={value}\n" for name, value in variables.items())
    files.write(ENVIRONMENT, "".join(lines).encode(), mode=0o644)


def write_drop_in(text: str) -> None:
    """Write the drop-in. systemd must be reloaded afterwards. Raises OSError."""
    DROP_IN.parent.mkdir(parents=True, exist_ok=True)
    note = "# Written by `fleetctl secure`. It overrides the config of the open cluster.\n"
    files.write(DROP_IN, (note + text).encode(), mode=0o644)


def refresh(secure: Mapping[str, str], *, is_new: bool = False) -> None:
    """Rewrite the overrides, if there are any, from a member's new settings. Raises OSError.

    `is_new` says that etcd has no data, and is about to join as a new member. It would then obey
    the name, the initial cluster and the discovery settings of the open cluster's config, so those
    are overridden too.
    """
    if ENVIRONMENT.exists():
        new = {**secure, "ETCD_DISCOVERY": "", "ETCD_DISCOVERY_SRV": ""} if is_new else {}
        write(final(secure) | new)
