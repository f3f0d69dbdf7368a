"""The expiry of certificates that the owner has installed, and that nothing renews.

The cluster's certificates are not among them: fleet posts those. This reads the dates from the DER
encoding (RFC 5280, 4.1), because loading a cryptography library would slow down every login.
"""

from __future__ import annotations

import binascii
import datetime
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from services.lib.certificates import der
from services.lib.machine.problems import Problem

_TRUST_STORE = "/etc/ssl/certs"
"""It also holds the release's own CAs, as symbolic links and in the bundle."""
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
_NOTICE = datetime.timedelta(days=30)
_MAX_BYTES = 64 * 1024
_UTC_TIME = 0x17


def expiring(root: Path, now: datetime.datetime) -> Iterator[Problem]:
    """Yield the files whose first certificate expires soon. Unreadable files are left out."""
    for path in _files(root):
        try:
            with open(f"{root}{path}", "rb") as file:
                first, last = validity(file.read(_MAX_BYTES))
        except (OSError, ValueError, IndexError):
            continue
        if last - now < min(_NOTICE, (last - first) / 4):
            verb = "expired" if last < now else "expires"
            message = f"the certificate {path} {verb} on {last:%Y-%m-%d %H:%M} UTC"
            hint = "replace it with a new one, or delete it if nothing uses it"
            yield Problem(
                "certificate-expiry", message, hint, "critical" if last < now else "warning", path
            )


def validity(content: bytes) -> tuple[datetime.datetime, datetime.datetime]:
    """Return notBefore and notAfter. Raises ValueError or IndexError if there is no certificate."""
    _, is_pem, rest = content.partition(b"-----BEGIN CERTIFICATE-----")
    encoded = binascii.a2b_base64(rest.partition(b"-----")[0]) if is_pem else content
    first, last = der.elements(der.certificate_fields(encoded)[3])
    return _time(*first), _time(*last)


def _files(root: Path) -> Iterator[str]:
    for directory in _DIRECTORIES:
        with suppress(OSError), os.scandir(f"{root}{directory}") as entries:
            follow = directory != _TRUST_STORE
            names = (entry.name for entry in entries if entry.is_file(follow_symlinks=follow))
            for name in sorted(names):
                if name.endswith(_SUFFIXES) and not name.startswith((_RENEWS_ITSELF, _BUNDLE)):
                    yield f"{directory}/{name}"


def _time(tag: int, content: bytes) -> datetime.datetime:
    text = content.decode()
    if tag == _UTC_TIME:
        text = ("19" if text >= "50" else "20") + text
    return datetime.datetime.fromisoformat(f"{text[:8]}T{text[8:14]}Z")
