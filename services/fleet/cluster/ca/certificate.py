"""Reading the names and the validity of an X.509 certificate (RFC 5280, section 4.1).

This is for the cluster's own certificates, and verifies nothing.
"""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from datetime import UTC, datetime

from services.fleet.cluster.ca import token
from services.lib.certificates import der

_UTC_TIME_TAG = 0x17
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
        for _, attributes in der.elements(self.subject):
            for _, attribute in der.elements(attributes):
                (_, kind), (_, value) = der.elements(attribute)
                if kind == _COMMON_NAME_OID:
                    return value.decode(errors="replace")
        return ""

    def issuer_in(self, bundle: str) -> str:
        """Return the fingerprint of the CA in `bundle` that is named as the issuer, or ""."""
        cas = token.fingerprints(bundle)
        return next((found for found, pem in cas.items() if read(pem).subject == self.issuer), "")


def read(text: str) -> Certificate:
    """Read the first certificate of a PEM text. Raises ValueError."""
    try:
        pem = next(iter(token.fingerprints(text).values()))
        fields = der.certificate_fields(ssl.PEM_cert_to_DER_cert(pem))
        _serial, _algorithm, issuer, validity, subject = fields[:5]
        starts, expires = (_time(*element) for element in der.elements(validity))
    except (StopIteration, ValueError):
        raise ValueError("not a certificate in PEM format") from None
    return Certificate(issuer, subject, starts, expires)


def _time(tag: int, content: bytes) -> float:
    """Decode an ASN.1 time: a GeneralizedTime is `20270104231600Z`, a UTCTime `270104231600Z`.

    The two digits of a UTCTime's year stand for 1950 to 2049.
    """
    text = content.decode()
    if tag == _UTC_TIME_TAG:
        text = ("20" if text < "50" else "19") + text
    return datetime.fromisoformat(f"{text[:8]}T{text[8:14]}").replace(tzinfo=UTC).timestamp()
