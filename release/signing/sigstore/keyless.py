"""Keyless signing with an OpenID Connect (OIDC) identity, using sigstore-python.

The CA (Fulcio) issues a short-lived certificate that binds a new key to the OIDC identity. The
transparency log (Rekor) records the signature, and verifiers check the identity in the certificate.
The service URLs and keys come from a trust config, either of the public Sigstore instance or of a
private instance.

sigstore is imported lazily, because it takes as long to import as the rest of the program.
"""

__lazy_modules__ = [
    "requests",
    "sigstore",
    "sigstore._internal.fulcio",
    "sigstore._internal.fulcio.client",
    "sigstore._internal.rekor",
    "sigstore.dsse",
    "sigstore.errors",
    "sigstore.hashes",
    "sigstore.models",
    "sigstore.oidc",
    "sigstore.sign",
    "sigstore.verify",
    "sigstore.verify.policy",
]

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import requests
from cryptography import x509
from sigstore import models
from sigstore._internal.fulcio import ExpiredCertificate
from sigstore._internal.fulcio.client import FulcioClientError
from sigstore._internal.rekor import RekorClientError
from sigstore.dsse import Statement
from sigstore.errors import Error
from sigstore.hashes import HashAlgorithm, Hashed
from sigstore.models import ClientTrustConfig, TrustedRoot
from sigstore.oidc import ExpiredIdentity, IdentityError, IdentityToken, detect_credential
from sigstore.sign import Signer, SigningContext
from sigstore.verify import Verifier
from sigstore.verify.policy import Identity as Policy

from release.signing.sigstore.bundle import Bundle, Envelope
from release.signing.sigstore.errors import BadSignatureError, SigningError

TOKEN_VARIABLE = "SIGSTORE_ID_TOKEN"


def find_token(env: Mapping[str, str] = os.environ) -> str | None:
    """Return the OIDC token from the environment or the CI system, or None if there is none.

    Raises:
        SigningError: the CI system refused to issue a token.
    """
    if token := env.get(TOKEN_VARIABLE):
        return token
    try:
        return detect_credential()
    except IdentityError as error:
        raise SigningError(
            f"cannot get an identity token: {_line(error)}",
            "check that the CI job is permitted to request OIDC tokens",
        ) from error


@contextmanager
def keyless_signer(token: str, trust_config: str | None = None) -> Iterator[KeylessSigner]:
    """Yield a signer, which is usable for the few minutes that its certificate is valid.

    Args:
        token: an OIDC identity token.
        trust_config: the JSON trust config of a private instance, or None for the public instance.

    Raises:
        SigningError: the token or the trust config is invalid, or a service rejected a request.
    """
    with _as_signing_error():
        if trust_config is None:
            config = ClientTrustConfig.production()
        else:
            config = ClientTrustConfig.from_json(trust_config)
        context = SigningContext.from_trust_config(config)
        with context.signer(IdentityToken(token)) as signer:
            yield KeylessSigner(signer)


class KeylessSigner:
    """A signer that uses an OIDC identity. Create it with `keyless_signer`."""

    def __init__(self, signer: Signer) -> None:
        self._signer = signer

    def sign_digest(self, sha256: str) -> bytes:
        """Return a bundle with a message signature over the file that has this SHA-256."""
        digest = bytes.fromhex(sha256)
        with _as_signing_error():
            bundle = self._signer.sign_artifact(
                Hashed(algorithm=HashAlgorithm.SHA2_256, digest=digest)
            )
        return bundle.to_json().encode()

    def sign_statement(self, statement: bytes) -> bytes:
        """Return a bundle with a DSSE envelope around an in-toto statement."""
        with _as_signing_error():
            return self._signer.sign_dsse(Statement(statement)).to_json().encode()


def covers(pattern: str, identity: str) -> bool:
    """Return whether a trusted identity, which may end in `/*`, includes that of a certificate."""
    return identity.startswith(pattern[:-1]) if pattern.endswith("/*") else identity == pattern


@dataclass(frozen=True)
class Identity:
    """A trusted keyless signer: the issuer and identity that its certificates must contain.

    `trusted_root` is the path of the Sigstore instance's trusted root, a JSON file. Any of
    `more_identities` is accepted in place of `identity`.
    """

    issuer: str
    identity: str
    trusted_root: Path
    more_identities: tuple[str, ...] = ()

    def check(self, bundle: Bundle, sha256: bytes | None, where: str) -> None:
        """Verify a keyless bundle offline.

        Args:
            sha256: the digest of the signed file if the bundle has a message signature.
            where: the file name to use in error messages.

        Raises:
            BadSignatureError: the bundle is invalid, or was signed by a different identity.
        """
        try:
            parsed = models.Bundle.from_json(bundle.raw)
            policy = Policy(identity=self._expected(parsed.signing_certificate), issuer=self.issuer)
            verifier = self._verifier
            if isinstance(bundle.content, Envelope):
                verifier.verify_dsse(parsed, policy)
            elif sha256 is not None:
                hashed = Hashed(algorithm=HashAlgorithm.SHA2_256, digest=sha256)
                verifier.verify_artifact(hashed, parsed, policy)
        except (Error, ValueError, x509.ExtensionNotFound) as error:
            raise BadSignatureError(f"{where}: {_line(error)}") from error

    def _expected(self, certificate: x509.Certificate) -> str:
        """Return the identity that sigstore's policy, which knows no `/*`, is to require.

        That is the certificate's own identity if it is trusted. Otherwise it is `self.identity`,
        which the certificate then lacks, so that the verification fails.
        """
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        names = (name.value for name in extension.value if isinstance(name.value, str))
        patterns = (self.identity, *self.more_identities)
        trusted = (name for name in names if any(covers(pattern, name) for pattern in patterns))
        return next(trusted, self.identity)

    @cached_property
    def _verifier(self) -> Verifier:
        return Verifier(trusted_root=TrustedRoot.from_file(str(self.trusted_root)))


@contextmanager
def _as_signing_error() -> Iterator[None]:
    # sigstore-python does not wrap all failures of its services in its own `Error`.
    try:
        yield
    except (ExpiredIdentity, ExpiredCertificate) as error:
        raise SigningError(
            "the identity token or its certificate has expired", "get a new token"
        ) from error
    except IdentityError as error:
        raise SigningError(f"invalid identity token: {_line(error)}") from error
    except FulcioClientError as error:
        raise SigningError(
            f"cannot get a certificate: {_line(error.__cause__ or error)}"
        ) from error
    except (Error, RekorClientError, requests.RequestException, ValueError) as error:
        raise SigningError(f"keyless signing failed: {_line(error)}") from error


def _line(error: BaseException) -> str:
    return " ".join(str(error).split()) or type(error).__name__
