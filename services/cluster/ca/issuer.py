"""The CA of a cluster, and the certificates that it issues. There is no I/O.

A cluster trusts only its own self-signed CA. If the owner brings a CA, that one cross-signs the
cluster's CA, and every issued certificate is followed by that chain. A client that trusts the
owner's CA then accepts the cluster's certificates. The cluster, however, does not accept the other
certificates that the owner's CA has signed.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterable
from dataclasses import dataclass, field

from cryptography import x509

from services.cluster.ca import token
from services.lib.certificates import pki
from services.lib.certificates.pki import TIME_ZONE_SKEW_S, PkiError
from services.lib.machine.identity import MACHINE_PREFIX, PEER_NAME

CA_LIFETIME_S = 20 * 365 * 86400
BACKDATE_S = 3600
"""How long before its creation a certificate becomes valid, for clocks that are behind.

A CA's own certificate is backdated further, by `TIME_ZONE_SKEW_S`.
"""


@dataclass(frozen=True, slots=True)
class ClusterCa:
    """A CA that can sign. Its methods return the new certificate, followed by `chain`."""

    certificate: str
    """The self-signed certificate, which machines trust."""
    key: str = field(repr=False)
    chain: str = ""
    """The certificates that lead from this CA to the owner's CA, if there is one."""

    def encode(self) -> str:
        """Return the key, the certificate and the chain as one text."""
        return self.key + self.certificate + self.chain

    @classmethod
    def decode(cls, text: str) -> ClusterCa:
        """Parse the result of `encode`. Raises PkiError."""
        certificate, *chain = pki.load_certificates(text)
        key = pki.load_key(text)
        if certificate.public_key() != key.public_key():
            raise PkiError("the CA's key does not belong to its certificate")
        return cls(
            pki.encode_certificates([certificate]),
            pki.encode_key(key),
            pki.encode_certificates(chain),
        )

    @property
    def fingerprint(self) -> str:
        return token.fingerprint(self.certificate)

    def issue_member(
        self, public_key: str, machine_id: str, hosts: Iterable[str], now: float, lifetime: float
    ) -> str:
        """Issue a member's certificate, which is valid as a client and as a server for `hosts`."""
        return self._issue(public_key, MACHINE_PREFIX + machine_id, hosts, now, lifetime)

    def issue_peer(self, public_key: str, hosts: Iterable[str], now: float, lifetime: float) -> str:
        """Issue the certificate with which an etcd member talks to its peers."""
        return self._issue(public_key, PEER_NAME, hosts, now, lifetime)

    def issue_worker(self, public_key: str, machine_id: str, now: float, lifetime: float) -> str:
        """Issue a worker's certificate, which is valid only as a client."""
        return self._issue(public_key, MACHINE_PREFIX + machine_id, (), now, lifetime)

    def issue_user(self, public_key: str, common_name: str, now: float, lifetime: float) -> str:
        """Issue a client certificate for `root` or `user:NAME`."""
        return self._issue(public_key, common_name, (), now, lifetime)

    def _issue(
        self, public_key: str, name: str, hosts: Iterable[str], now: float, lifetime: float
    ) -> str:
        issuer = pki.load_certificates(self.certificate)[0]
        hosts = tuple(hosts)
        end = min(now + lifetime, issuer.not_valid_after_utc.timestamp())
        if end <= now:
            raise PkiError("the cluster's CA has expired", "check this machine's clock")
        issued = pki.issue(
            name,
            pki.load_key(self.key),
            now - BACKDATE_S,
            end,
            issuer=issuer,
            key=pki.load_public_key(public_key),
            hosts=hosts,
            server=bool(hosts),
            client=True,
        )
        return issued + self.chain


def new_ca(cluster: str, now: float) -> ClusterCa:
    """Return a new self-signed CA. Its subject is unique, so that two CAs can share a bundle."""
    # The cluster's name is cut, because a common name has at most 64 characters.
    name = f"{cluster[:40]} cluster CA {secrets.token_hex(4)}"
    key = pki.new_key()
    return ClusterCa(self_sign(name, pki.load_key(key), now), key)


def self_sign(
    subject: str | x509.Name,
    key: pki.PrivateKey,
    now: float,
    key_id: x509.SubjectKeyIdentifier | None = None,
) -> str:
    """Return a self-signed CA certificate."""
    start = now - TIME_ZONE_SKEW_S
    end = now + CA_LIFETIME_S
    return pki.issue(subject, key, start, end, ca=True, key_id=key_id)


def cross_sign(certificate: str, issuer: x509.Certificate, key: pki.PrivateKey, now: float) -> str:
    """Return a certificate for the same CA as `certificate`, signed by another CA."""
    own = pki.load_certificates(certificate)[0]
    public = pki.load_public_key(pki.describe(certificate).public_key)
    start = now - TIME_ZONE_SKEW_S
    end = min(own.not_valid_after_utc, issuer.not_valid_after_utc).timestamp()
    return pki.issue(own.subject, key, start, end, issuer=issuer, key=public, ca=True)
