"""The work that needs `cryptography`. fleetd runs this module as a child process; see `signer`.

It reads a JSON list of `[function, arguments]` from stdin, and writes a list with `{"value": …}` or
`{"error": …}` for each. `directory` is the machine's state directory.
"""

from __future__ import annotations

import hashlib
import json
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import serialization

from services.cluster.ca import certificates, token
from services.cluster.ca.issuer import ClusterCa, cross_sign, new_ca
from services.lib import files
from services.lib.certificates import pki
from services.lib.errors import StrakeError
from services.lib.machine import identity
from services.lib.machine.identity import MACHINE_PREFIX, Paths


def issue(directory: str, name: str, public_key: str, lifetime: float) -> dict[str, str]:
    """Issue a client certificate to a worker or a person."""
    authority = _authority(directory)
    now = time.time()
    if name.startswith(MACHINE_PREFIX):
        machine_id = name.removeprefix(MACHINE_PREFIX)
        issued = authority.issue_worker(public_key, machine_id, now, lifetime)
    else:
        issued = authority.issue_user(public_key, name, now, lifetime)
    return {"certificate": issued, "issuer": authority.fingerprint}


def issue_own(directory: str, machine_id: str) -> None:
    """Replace a member's own certificates."""
    own = identity.load(Paths(Path(directory)))
    if own is None:
        raise pki.PkiError("this machine has left its cluster")
    certificates.issue_own(own, machine_id, time.time())


def public_key(directory: str) -> str:
    return pki.public_key(Paths(Path(directory)).key.read_text())


def prepare_rotation(directory: str, cluster: str, given: str) -> dict[str, str]:
    """Create the next CA, or decode the `given` one. Return it in the forms that etcd stores.

    previous     the old CA's fingerprint
    certificate  the new CA's own certificate
    sealed       the new CA's encrypted private key, followed by its certificate and chain. The
                 password is a hash of the old CA's key, so only a member can decrypt the key
    endorsed     the new CA's certificate signed by the old CA, for clients that miss the rotation
    """
    old = _authority(directory)
    now = time.time()
    new = ClusterCa.decode(given) if given else new_ca(cluster, now)
    (old_certificate,) = pki.load_certificates(old.certificate)
    (certificate,) = pki.load_certificates(new.certificate)
    if certificate.subject == old_certificate.subject or new.key == old.key:
        raise pki.PkiError("the new CA must have another name and another key than the old one")
    # Fail now if the new CA cannot sign.
    new.issue_worker(pki.public_key(pki.new_key()), "test", now, 1)
    encryption = serialization.BestAvailableEncryption(_password(old))
    key = pki.load_key(new.key).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption
    )
    return {
        "previous": old.fingerprint,
        "certificate": new.certificate,
        "sealed": key.decode() + new.certificate + new.chain,
        "endorsed": cross_sign(new.certificate, old_certificate, pki.load_key(old.key), now),
    }


def adopt(directory: str, sealed: str) -> None:
    """Make the new CA this member's signing CA. `sealed` is from `prepare_rotation`."""
    key = pki.encode_key(pki.load_key(sealed, _password(_authority(directory))))
    certificates_pem = "".join(token.fingerprints(sealed).values())  # `sealed` without the key
    new = ClusterCa.decode(key + certificates_pem)
    files.write(Paths(Path(directory)).authority, new.encode().encode(), mode=0o600)


def successor(bundle: str, succession: str) -> str:
    """Return the CAs in `succession` to which a chain of signatures leads from one in `bundle`.

    Both are PEM texts. If a client trusts CA 1, and `succession` has CA 2 signed by CA 1 and CA 3
    signed by CA 2, the result has CA 2 and CA 3.
    """
    successors: list[x509.Certificate] = []
    with suppress(pki.PkiError):
        trusted = pki.load_certificates(bundle)
        for candidate in pki.load_certificates(succession):
            for issuer in (*trusted, *successors):
                with suppress(ValueError, TypeError, InvalidSignature):
                    candidate.verify_directly_issued_by(issuer)
                    successors.append(candidate)
                    break
    return pki.encode_certificates(successors)


def _authority(directory: str) -> ClusterCa:
    return ClusterCa.decode(Paths(Path(directory)).authority.read_text())


def _password(authority: ClusterCa) -> bytes:
    return hashlib.sha256(authority.key.encode()).hexdigest().encode()


_FUNCTIONS: tuple[Callable[..., Any], ...] = (
    issue,
    issue_own,
    public_key,
    prepare_rotation,
    adopt,
    successor,
)


def run(name: str, arguments: list[Any]) -> dict[str, Any]:
    """Run one job. `invalid` in the result says that its input was at fault."""
    function = next(candidate for candidate in _FUNCTIONS if candidate.__name__ == name)
    try:
        return {"value": function(*arguments)}
    except (StrakeError, OSError, ValueError) as error:
        return {"error": str(error), "invalid": isinstance(error, pki.PkiError)}


if __name__ == "__main__":
    json.dump([run(*job) for job in json.load(sys.stdin)], sys.stdout)
