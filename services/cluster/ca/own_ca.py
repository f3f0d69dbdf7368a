"""Deriving a cluster's CA from a CA that the owner already has."""

from __future__ import annotations

from cryptography import x509

from services.cluster.ca.issuer import ClusterCa, cross_sign, new_ca, self_sign
from services.lib.certificates import pki
from services.lib.certificates.pki import PkiError


def is_encrypted(key: str) -> bool:
    """Return whether a PEM key needs a passphrase, in PKCS #8 or in OpenSSL's older format."""
    return "BEGIN ENCRYPTED PRIVATE KEY" in key or "Proc-Type: 4,ENCRYPTED" in key


def adopt(
    cluster: str,
    certificates: str,
    key: str,
    now: float,
    password: bytes | None = None,
    *,
    dedicated: bool = False,
) -> ClusterCa:
    """Return a cluster CA whose certificates also verify against the owner's CA.

    Normally the cluster gets a new CA with a key of its own. The owner's key only cross-signs that
    CA, and is not part of the result.

    Args:
        certificates: the owner's CA, and optionally the CAs above it, in any order.
        dedicated: sign with the owner's key itself, and not with a new key below it. The members
            then hold that key, and the cluster trusts everything that it signs.

    Raises:
        PkiError: the CA cannot be used.
    """
    private = _load_key(key, password)
    try:
        chain = pki.load_certificates(certificates)
    except PkiError as error:
        raise PkiError(f"the CA's certificate is {error.message}") from None
    owners_ca = next((given for given in chain if given.public_key() == private.public_key()), None)
    if owners_ca is None:
        raise PkiError("the CA's key does not belong to its certificate")
    chain = _path_from(owners_ca, chain)
    _check(chain, now, levels_below=0 if dedicated else 1)
    chain_pem = pki.encode_certificates(chain)
    if dedicated:
        # The owner's CA may be an intermediate one, but servers accept only a self-signed
        # certificate as the end of a chain. So the cluster trusts a self-signed copy, with the same
        # subject and key. For an intermediate CA, the owner's certificates are kept too, for the
        # clients that trust only the owner's root CA.
        key_id = pki.extension(owners_ca, x509.SubjectKeyIdentifier)
        anchor = self_sign(owners_ca.subject, private, now, key_id)
        intermediate = owners_ca.issuer != owners_ca.subject
        return ClusterCa(anchor, pki.encode_key(private), chain_pem if intermediate else "")
    new = new_ca(cluster, now)
    cross_signed = cross_sign(new.certificate, owners_ca, private, now)
    return ClusterCa(new.certificate, new.key, cross_signed + chain_pem)


def has_name_constraints(certificates: str) -> bool:
    """Return whether a CA may only vouch for some names, which need not be the cluster's."""
    found = pki.load_certificates(certificates)
    return any(pki.extension(ca, x509.NameConstraints) for ca in found)


def _load_key(key: str, password: bytes | None) -> pki.PrivateKey:
    encrypted = is_encrypted(key)
    if encrypted and not password:
        raise PkiError("the CA's key is encrypted", "give its passphrase")
    try:
        return pki.load_key(key, password if encrypted else None)
    except PkiError as error:
        if encrypted and isinstance(error, pki.FormatError):
            raise PkiError("the passphrase of the CA's key is wrong") from None
        raise PkiError(f"the CA's key cannot be used: {error.message}", error.hint) from None


def _path_from(own: x509.Certificate, others: list[x509.Certificate]) -> list[x509.Certificate]:
    """Return a certificate and its issuers, as far as they are among `others`."""
    path = [own]
    while issuers := [
        other for other in others if other.subject == path[-1].issuer and other not in path
    ]:
        path.append(issuers[0])
    return path


def _check(chain: list[x509.Certificate], now: float, levels_below: int) -> None:
    """Check that every certificate of a chain is a valid CA now. Raises PkiError.

    The chain begins with the owner's CA, followed by its issuers. `levels_below` counts the CAs
    that will be under the owner's: 1 if the cluster gets a CA of its own, and otherwise 0. The path
    length of each CA must allow for those levels and for the CAs before it in the chain.
    """
    for depth, certificate in enumerate(chain, start=levels_below):
        name = certificate.subject.rfc4514_string()
        constraints = pki.extension(certificate, x509.BasicConstraints)
        if not _may_sign_certificates(certificate, constraints):
            raise PkiError(
                f"the certificate of {name} may not sign certificates",
                "a CA needs basicConstraints=CA:TRUE, and keyCertSign if it has a key usage",
            )
        start = certificate.not_valid_before_utc
        end = certificate.not_valid_after_utc
        if not start.timestamp() <= now < end.timestamp():
            period = f"from {start:%Y-%m-%d %H:%M} to {end:%Y-%m-%d %H:%M} UTC"
            raise PkiError(f"the certificate of {name} is valid only {period}")
        if constraints and constraints.path_length is not None and constraints.path_length < depth:
            raise PkiError(
                f"the path length of {name} allows no CA for the cluster below it",
                "use a CA that does, or pass --ca-dedicated if this one serves only this cluster",
            )


def _may_sign_certificates(
    certificate: x509.Certificate, constraints: x509.BasicConstraints | None
) -> bool:
    usage = pki.extension(certificate, x509.KeyUsage)
    # A version 1 certificate has no extensions, and counts as a CA if it is self-signed.
    old_root = certificate.version is x509.Version.v1 and certificate.issuer == certificate.subject
    is_ca = old_root or bool(constraints and constraints.ca)
    return is_ca and (not usage or usage.key_cert_sign)
