"""gear's CA, which is stored in a directory of the user.

It is separate from a cluster's CA, which signs for every worker, issues no server certificates to
workers, and keeps its revocations in etcd. A host's certificate is valid only for a server, so one
host cannot use it to control another.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from services.containers.api.errors import Invalid
from services.containers.client.transports import CA, CERTIFICATE, KEY
from services.lib import files
from services.lib.certificates import pki
from services.lib.runtime import locks

CA_KEY = "ca.key"
_CA_LIFETIME_S = 30 * 365 * 86400
_LIFETIME_S = 5 * 365 * 86400


@dataclass(frozen=True, slots=True)
class GearCa:
    """The CA's certificate and its private key, in PEM format. The methods raise PkiError."""

    pem: str
    key: str = field(repr=False)

    def issue_server(self, hosts: Iterable[str]) -> tuple[str, str]:
        """Return a certificate for the host names and addresses, and its new key."""
        key = pki.new_key()
        return self._issue("gear server", key, server=True, hosts=hosts), key

    def issue_client(self, name: str, key: str) -> str:
        return self._issue(name, key, server=False)

    def _issue(self, name: str, key: str, *, server: bool, hosts: Iterable[str] = ()) -> str:
        return pki.issue(
            name,
            pki.load_key(self.key),
            *_validity(_LIFETIME_S),
            issuer=pki.load_certificates(self.pem)[0],
            key=pki.load_key(key).public_key(),
            hosts=hosts,
            server=server,
            client=not server,
        )


def open_ca(directory: Path, user: str) -> GearCa:
    """Load or create the directory's CA, and renew the client certificate."""
    directory.mkdir(0o700, parents=True, exist_ok=True)
    try:
        with locks.held(directory):
            if (directory / CA).exists() and not (directory / CA_KEY).exists():
                raise Invalid(
                    f"{directory} has a CA but not its key, {CA_KEY}",
                    "run the command where the CA was created, or pass another --tls-dir",
                )
            key = _stored_key(directory / CA_KEY)
            if not (directory / CA).exists():
                name = f"gear CA {os.urandom(4).hex()}"
                pem = pki.issue(name, pki.load_key(key), *_validity(_CA_LIFETIME_S), ca=True)
                files.write(directory / CA, pem.encode(), mode=0o644)
            # Only the certificate goes to hosts, whatever else the file holds.
            certificates = pki.load_certificates(_read(directory / CA))
            ca = GearCa(pki.encode_certificates(certificates[:1]), key)
            if pki.describe(ca.pem).public_key != pki.public_key(key):
                raise pki.PkiError(f"{CA_KEY} does not belong to {CA}")
            client = ca.issue_client(user, _stored_key(directory / KEY))
            files.write(directory / CERTIFICATE, client.encode(), mode=0o644)
    except pki.PkiError as error:
        raise Invalid(f"cannot use the CA in {directory}: {error.message}", error.hint) from None
    return ca


def _stored_key(path: Path) -> str:
    if not path.exists():
        files.write(path, pki.new_key().encode(), mode=0o600)
    return _read(path)


def _read(path: Path) -> str:
    return path.read_text(errors="replace")


def _validity(lifetime_s: float) -> tuple[float, float]:
    now = time.time()
    return now - pki.TIME_ZONE_SKEW_S, now + lifetime_s
