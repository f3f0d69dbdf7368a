"""Reading the names and the validity of an X.509 certificate (RFC 5280, section 4.1).

This is for the cluster's own certificates, and verifies nothing. `cryptography` would add 15 MB to
fleetd, and double the time that fleetctl takes to start.
"""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from datetime import datetime

from services.cluster.ca import token
from services.lib.certificates import der

_TIME_FORMATS = {0x17: "%y%m%d%H%M%S%z", 0x18: "%Y%m%d%H%M%S%z"}
"""The formats of UTCTime and GeneralizedTime, by their tags."""
_COMMON_NAME_OID = b"\x55\x04\x03"


@dataclass(frozen=True, slots=True)
class Certificate:
    """The fields of a certificate. Times are seconds since the epoch, and names are DER."""

    issuer: bytes
    subject: bytes
    starts: float
    expires: float

    @property
    def common_name(self) -> str:
        # A name is a sequence of sets of (OID, value). `der.elements` yields (tag, content).
        for _, attributes in der.elements(self.subject):
            for _, attribute in der.elements(attributes):
                (_, oid), (_, value) = der.elements(attribute)
                if oid == _COMMON_NAME_OID:
                    return value.decode(errors="replace")
        return ""

    def issuer_in(self, bundle: str) -> str:
        """Return the fingerprint of the CA in `bundle` that is named as the issuer, or ""."""
        for fingerprint, pem in token.fingerprints(bundle).items():
            if read(pem).subject == self.issuer:
                return fingerprint
        return ""


def read(text: str) -> Certificate:
    """Read the first certificate of a PEM text. Raises ValueError."""
    try:
        pem = next(iter(token.fingerprints(text).values()))
        fields = der.certificate_fields(ssl.PEM_cert_to_DER_cert(pem))
        _serial, _algorithm, issuer, validity, subject = fields[:5]
        starts, expires = (_time(*element) for element in der.elements(validity))
    except (StopIteration, KeyError, ValueError):
        raise ValueError("not a certificate in PEM format") from None
    return Certificate(issuer, subject, starts, expires)


def _time(tag: int, content: bytes) -> float:
    return datetime.strptime(content.decode(), _TIME_FORMATS[tag]).timestamp()
