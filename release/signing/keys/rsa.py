"""RSA signers for Secure Boot. Keys are identified by the URIs that `source` describes."""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
from cryptography.hazmat.primitives.hashes import SHA256
from pkcs11 import KeyType, Mechanism, ObjectClass, SignMixin
from pkcs11.exceptions import PKCS11Error
from pkcs11.util import biginteger

from release.signing.keys import service
from release.signing.keys.errors import WrongKeyError
from release.signing.keys.signers import TokenSigner
from release.signing.keys.source import (
    Prompt,
    TokenUri,
    describe_error,
    parse_token_uri,
    private_key,
)

_SHA256_DIGEST_INFO = bytes.fromhex("3031300d060960864801650304020105000420")
"""What precedes the digest in a signature (RFC 8017, section 9.2)."""


@dataclass(frozen=True, slots=True)
class RsaSigner:
    """Signs with RSA PKCS#1 v1.5 and SHA-256. Signing raises WrongKeyError.

    Call the signer with data, or `sign_sha256` with a digest.
    """

    sign_sha256: Callable[[bytes], bytes]
    sign_data: Callable[[bytes], bytes] | None = None
    """For tokens, some of which are configured to sign only what they hash themselves."""

    def __call__(self, data: bytes) -> bytes:
        """Sign data."""
        if self.sign_data:
            return self.sign_data(data)
        return self.sign_sha256(hashlib.sha256(data).digest())


def open_rsa(uri: str, base: Path, prompt: Prompt) -> RsaSigner:
    """Return a signer for the RSA key at `uri`. Relative paths are resolved against `base`.

    Raises:
        WrongKeyError: there is no RSA key at the URI.
        KeysError: the URI is invalid.
    """
    if service.is_service_uri(uri):
        key = service.open_key(uri, base)
        key.require(service.KeyType.RSA)
        key.check_access()
        return RsaSigner(key.sign_sha256)
    if uri.startswith("pkcs11:"):
        return _on_token(uri, parse_token_uri(uri, prompt))
    private = private_key(uri, base, prompt)
    if not isinstance(private, RSAPrivateKey):
        raise WrongKeyError(f"{uri} is not an RSA key", "Secure Boot requires RSA")
    return RsaSigner(lambda digest: private.sign(digest, PKCS1v15(), Prehashed(SHA256())))


def _on_token(uri: str, token_uri: TokenUri) -> RsaSigner:
    def sign(data: bytes, mechanism: Mechanism) -> bytes:
        try:
            token = TokenSigner.find_token(token_uri.label)
            with token.open(user_pin=token_uri.pin("pin")) as session:
                key_id = biginteger(token_uri.key_id)
                key = session.get_key(ObjectClass.PRIVATE_KEY, KeyType.RSA, id=key_id)
                if not isinstance(key, SignMixin):
                    raise ValueError("the key cannot be used for signing")
                return bytes(key.sign(data, mechanism=mechanism))
        except (PKCS11Error, ValueError, OSError, RuntimeError) as error:
            raise WrongKeyError(
                f"{uri}: {describe_error(error)}", "is the token plugged in?"
            ) from error

    return RsaSigner(
        lambda digest: sign(_SHA256_DIGEST_INFO + digest, Mechanism.RSA_PKCS),
        lambda data: sign(data, Mechanism.SHA256_RSA_PKCS),
    )
