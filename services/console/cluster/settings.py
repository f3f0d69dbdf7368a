"""Chooses the endpoints and credentials, with the same defaults as the machine's etcdctl."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from services.etcd.client import ClientConfig, ConfigError, Credentials, Tls
from services.lib.cli.values import words
from services.lib.machine import identity

FIELDS = ("endpoints", "cacert", "cert", "key", "user", "password")


def client_config(
    given: Mapping[str, str], environ: Mapping[str, str], cluster: identity.Paths = identity.PATHS
) -> ClientConfig:
    """Combine the page's FIELDS with `ETCDCTL_*` and with the machine's secure cluster.

    The machine's certificate is offered only to its own cluster, and only if the user can read it.

    Raises:
        ConfigError: the settings are incomplete.
    """
    chosen = _with_variables(given, environ)
    endpoints = words(",".join(chosen["endpoints"].split()))
    if cluster.settings.exists():
        own_endpoints = words(cluster.endpoints.read_text())
        if set(endpoints) <= set(own_endpoints):
            endpoints = endpoints or own_endpoints
            chosen["cacert"] = chosen["cacert"] or str(cluster.ca)
            if not (chosen["cert"] or chosen["key"]):
                chosen |= _machine_certificate(cluster)
    return ClientConfig(
        endpoints=endpoints or ClientConfig().endpoints,
        tls=_tls(chosen),
        credentials=_credentials(chosen["user"], chosen["password"]),
    )


def _with_variables(given: Mapping[str, str], environ: Mapping[str, str]) -> dict[str, str]:
    """Return all FIELDS. The variables fill the empty ones, unless the page names endpoints."""
    chosen = {name: given.get(name, "") for name in FIELDS}
    if not chosen["endpoints"]:
        chosen = {
            name: chosen[name] or environ.get(f"ETCDCTL_{name.upper()}", "") for name in FIELDS
        }
    return chosen


def _tls(chosen: Mapping[str, str]) -> Tls | None:
    ca, certificate, key = (
        Path(chosen[field]) if chosen[field] else None for field in ("cacert", "cert", "key")
    )
    return Tls(ca, certificate, key) if ca or certificate or key else None


def _credentials(user: str, password: str) -> Credentials | None:
    if not password:
        user, _, password = user.partition(":")
    return Credentials(user, password) if user else None


def user_name(config: ClientConfig) -> str:
    """Return the name under which etcd knows the client, or ""."""
    if config.credentials:
        return config.credentials.user
    if not (config.tls and config.tls.certificate):
        return ""
    from cryptography import x509  # Imported lazily: it is large.

    try:
        subject = x509.load_pem_x509_certificate(config.tls.certificate.read_bytes()).subject
    except ValueError:
        raise ConfigError(f"{config.tls.certificate} is not a certificate in PEM format") from None
    common_names = subject.get_attributes_for_oid(x509.OID_COMMON_NAME)
    return str(common_names[0].value) if common_names else ""


def _machine_certificate(cluster: identity.Paths) -> dict[str, str]:
    if not os.access(cluster.key, os.R_OK):
        raise ConfigError(
            "only root can use this machine's certificate for etcd",
            "turn on administrative access, or connect with a certificate of your own",
        )
    return {"cert": str(cluster.certificate), "key": str(cluster.key)}
