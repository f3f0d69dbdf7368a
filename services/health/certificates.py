"""The expiry of certificates that the owner has installed, and that nothing renews.

The cluster's certificates are not among them: fleet posts those.
"""

from __future__ import annotations

import datetime
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from services.lib.machine.problems import Problem

_TRUST_STORE = "/etc/ssl/certs"
"""The release's own CAs are here too, as symbolic links and in `_BUNDLE`. They are skipped."""
_BUNDLE = "ca-certificates.crt"
_DIRECTORIES = (
    "/etc/cockpit/ws-certs.d",
    "/etc/gear/tls",
    "/etc/pki/ca-trust/source/anchors",
    _TRUST_STORE,
    "/etc/ssl/etcd",
    "/usr/local/share/ca-certificates",
)
_SUFFIXES = (".cer", ".cert", ".crt", ".pem")
_RENEWS_ITSELF = "0-self-signed"
"""How the names of Cockpit's own self-signed certificates begin."""
_NOTICE = datetime.timedelta(days=30)
_MAX_BYTES = 64 * 1024


def expiring(root: Path, now: datetime.datetime) -> Iterator[Problem]:
    """Yield the files whose first certificate expires soon. Unreadable files are left out."""
    for path in _files(root):
        try:
            with open(f"{root}{path}", "rb") as file:
                valid_from, valid_until = validity(file.read(_MAX_BYTES))
        except (OSError, ValueError):
            continue
        notice = min(_NOTICE, (valid_until - valid_from) / 4)  # It is less for a short-lived one.
        if valid_until - now < notice:
            verb = "expired" if valid_until < now else "expires"
            message = f"the certificate {path} {verb} on {valid_until:%Y-%m-%d %H:%M} UTC"
            hint = "replace it with a new one, or delete it if nothing uses it"
            yield Problem(
                "certificate-expiry",
                message,
                hint,
                "critical" if valid_until < now else "warning",
                path,
            )


def validity(content: bytes) -> tuple[datetime.datetime, datetime.datetime]:
    """Return notBefore and notAfter. Raises ValueError if there is no certificate."""
    # Most machines have no such file, and their logins should not wait for this import.
    from cryptography import x509

    is_pem = b"-----BEGIN " in content
    load = x509.load_pem_x509_certificate if is_pem else x509.load_der_x509_certificate
    certificate = load(content)
    return certificate.not_valid_before_utc, certificate.not_valid_after_utc


def _files(root: Path) -> Iterator[str]:
    for directory in _DIRECTORIES:
        with suppress(OSError), os.scandir(f"{root}{directory}") as entries:
            follow = directory != _TRUST_STORE
            names = (entry.name for entry in entries if entry.is_file(follow_symlinks=follow))
            for name in sorted(names):
                if name.endswith(_SUFFIXES) and not name.startswith((_RENEWS_ITSELF, _BUNDLE)):
                    yield f"{directory}/{name}"
