"""The warning that other hosts can use a member without credentials.

The warning goes to the log, and to the file `notice` in the service's runtime directory, which an
operating system can show at login. The file follows `auth enable` and `auth disable`.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from urllib.parse import urlsplit

from services.etcd.auth.store import AuthStore
from services.etcd.daemon.config import Config, TlsFiles
from services.etcd.state.state_machine import StateMachine
from services.lib import files

log = logging.getLogger("strake.etcd.server")

_NOTICE = """\
This cluster is open: etcd asks for no credentials at {urls}.
Anybody who can reach it can change all keys and, with fleet, run programs as root on all machines.
To secure it, see `fleetctl help secure`.
"""


def open_urls(config: Config, auth: AuthStore) -> list[str]:
    """Return the URLs at which a client on another host needs no credentials."""
    # The client URLs are guarded in two cases:
    # - Authentication is enabled, and the v2 API does not admit requests without credentials as
    #   the role `guest`.
    # - `--strict-cert-auth` demands a certificate even before authentication is enabled. Its
    #   `-deferred` variant does not.
    # Neither case protects the peer URLs.
    flags = config.extra
    has_guests = auth.v2_guests and flags["enable_v2"] and not flags["strict_cert_auth"]
    is_strict = flags["strict_cert_auth"] and not flags["strict_cert_auth_deferred"]
    is_guarded = is_strict or (auth.enabled and not has_guests)
    clients = () if is_guarded else (*config.listen_client_urls, *config.listen_client_http_urls)
    return [
        *_without_certificates(clients, config.client_tls),
        *_without_certificates(config.listen_peer_urls, config.peer_tls),
    ]


def _without_certificates(urls: Iterable[str], tls: TlsFiles) -> list[str]:
    """Return the URLs that other hosts can reach, and at which TLS checks no client certificate."""
    schemes = ("http:",) if tls.trusted_ca else ("http:", "https:")
    return [url for url in urls if url.startswith(schemes) and not _is_loopback(url)]


def _is_loopback(url: str) -> bool:
    host = urlsplit(url).hostname or ""
    with suppress(ValueError):
        return ip_address(host).is_loopback
    return host == "localhost"


def report(config: Config, machine: StateMachine, runtime_directory: str) -> None:
    """Report the open URLs now and after each change. `runtime_directory` may be empty."""
    reported: list[str] = []

    def update(users: Collection[str] | None) -> None:
        """Report any change in the open URLs.

        The state machine passes the users who may have lost rights, which does not matter here. It
        passes None if all clients are affected, as by `auth enable` and `auth disable`.
        """
        nonlocal reported
        if users is not None:
            return
        urls = open_urls(config, machine.auth)
        if urls == reported:
            return
        reported = urls
        if urls:
            log.warning("anybody who can reach %s can change all keys", ", ".join(urls))
        if runtime_directory:
            _write(Path(runtime_directory, "notice"), urls)

    machine.restriction_listeners.append(update)
    update(None)


def _write(path: Path, urls: list[str]) -> None:
    try:
        if urls:
            files.write(path, _NOTICE.format(urls=", ".join(urls)).encode(), mode=0o644)
        else:
            path.unlink(missing_ok=True)
    except OSError as error:
        log.warning("cannot update %s: %s", path, error.strerror)
