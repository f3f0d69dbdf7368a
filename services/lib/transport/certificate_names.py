"""Checks of a peer certificate after chain verification: allowed names and revocation."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any


@dataclass(frozen=True, slots=True)
class CertificatePolicy:
    """An allowlist of certificate names, and a list of revoked certificates.

    A certificate must have one of `common_names` as its CN, or a SAN that matches one of `hosts`.
    If both sets are empty, every name is allowed.
    """

    common_names: frozenset[str] = frozenset()
    hosts: frozenset[str] = frozenset()
    revoked: frozenset[int] = frozenset()
    """The serial numbers of revoked certificates."""

    def rejection_reason(self, certificate: Mapping[str, Any]) -> str:
        """Return the reason to reject a verified certificate, or "" if it is accepted.

        `certificate` has the format that `SSLSocket.getpeercert` returns.
        """
        serial = certificate.get("serialNumber", "")
        if serial and int(serial, 16) in self.revoked:
            return "the certificate is revoked"
        if not self.common_names and not self.hosts:
            return ""
        subject = certificate.get("subject", ())
        names = {value for part in subject for kind, value in part if kind == "commonName"}
        alt_names = certificate.get("subjectAltName", ())
        if names & self.common_names or any(
            _san_matches(kind, name, host) for kind, name in alt_names for host in self.hosts
        ):
            return ""
        return "the certificate has no allowed common name or hostname"


def _san_matches(kind: str, name: str, host: str) -> bool:
    if kind == "DNS":
        name = name.lower()
        host = host.lower()
        after_first_label = host[host.find(".") :]
        return name == host or (name.startswith("*.") and name[1:] == after_first_label)
    if kind != "IP Address":
        return False
    try:
        return ip_address(name) == ip_address(host)
    except ValueError:
        return False
