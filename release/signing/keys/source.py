"""Open private keys by URI and sign with them.

    file:PATH                a PEM file (PKCS#8); prompts for the passphrase if it is encrypted;
                             a relative path is resolved against the keyring's directory
    env:NAME                 the same PEM text in an environment variable, even if a secret store
                             has turned its line breaks into spaces or escapes
    pkcs11:token=LABEL;id=%02?module-path=/usr/lib/….so
                             an ECDSA key on a smart card, HSM or SoftHSM (RFC 7512);
                             prompts for the PIN, or reads it with pin-source=env:NAME
    awskms:…, vault:…, command:…
                             a key in a key service; see `release.signing.keys.service`
    test:NAME                a publicly known test key

Generated keys are ECDSA P-256, which tokens, cosign and TUF clients all support. An existing key
may be of any type that TUF clients can verify.
"""

import os
import urllib.parse
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    KeySerializationEncryption,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
    load_pem_public_key,
)
from pkcs11.exceptions import PinIncorrect, PinLenRange, PinLocked, PKCS11Error
from securesystemslib.exceptions import Error as SslibError
from securesystemslib.exceptions import UnverifiedSignatureError
from securesystemslib.signer import Key, Signer, SSlibKey

from release.signing.keys import pem_text
from release.signing.keys.errors import KeysError, WrongKeyError
from release.signing.keys.service import is_service_uri, open_key
from release.signing.keys.service.key import verifies
from release.signing.keys.signers import SCHEME, PemSigner, ServiceSigner, TokenSigner
from release.signing.keys.testkeys import make_test_signer
from release.source_tree import clean_guard

Prompt = Callable[[str], str]
"""Prompts the user for a secret. The argument describes the secret."""

_PKCS11_MODULE = "PYKCS11LIB"
_ERROR_MESSAGES: Mapping[type[Exception], str] = {
    PinIncorrect: "the token rejected the PIN",
    PinLenRange: "the token rejected the PIN because of its length",
    PinLocked: "the token is locked after too many wrong PINs",
}
"""Messages for PKCS#11 errors that have no message of their own."""


def open_signer(uri: str, base: Path, prompt: Prompt) -> Signer:
    """Return a signer for the key at `uri`. Relative paths are resolved against `base`.

    Raises:
        WrongKeyError: there is no usable key at the URI.
        KeysError: the URI is invalid.
    """
    if is_service_uri(uri):
        return ServiceSigner(open_key(uri, base))
    scheme, _, rest = uri.partition(":")
    match scheme:
        case "test":
            return make_test_signer(rest)
        case "pkcs11":
            return _token_signer(uri, prompt)
    private = private_key(uri, base, prompt)
    if not isinstance(
        private, ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey | rsa.RSAPrivateKey
    ):
        raise WrongKeyError(f"{uri} contains an unsupported type of key")
    try:
        return PemSigner(private)
    except ValueError as error:
        raise WrongKeyError(f"{uri}: {describe_error(error)}") from error


def private_key(uri: str, base: Path, prompt: Prompt) -> PrivateKeyTypes:
    """Load the PEM private key at a `file:` or `env:` URI.

    Raises:
        WrongKeyError: the key is missing or unreadable.
        KeysError: the URI has another scheme.
    """
    scheme, _, rest = uri.partition(":")
    match scheme:
        case "file":
            path = base / rest
            return _load_pem(_read(path), str(path), prompt)
        case "env":
            text = os.environ.get(rest)
            if not text:
                raise WrongKeyError(
                    f"environment variable {rest} does not contain a key", "set it first"
                )
            return _load_pem(text.encode(), f"${rest}", prompt)
    raise KeysError(
        f"{uri!r} is not a key URI",
        "expected file:, env:, pkcs11:, awskms:, vault:, command: or test:",
    )


def check_access(signer: Signer) -> None:
    """Raise WrongKeyError if a key service shows the signer's public key, but will not sign."""
    if isinstance(signer, ServiceSigner):
        signer.key.check_access()


def sign_bytes(signer: Signer, data: bytes) -> bytes:
    """Sign data and return the verified signature in the key type's encoding (DER for ECDSA).

    Raises:
        WrongKeyError: the token or the key failed to sign.
    """
    try:
        signature = signer.sign(data)
        signer.public_key.verify_signature(signature, data)
        return bytes.fromhex(signature.signature)
    except UnverifiedSignatureError as error:
        raise _invalid_signature(signer) from error
    except (SslibError, PKCS11Error, ValueError, OSError) as error:
        raise WrongKeyError(f"cannot sign: {describe_error(error)}") from error


def sign_sha256(signer: Signer, digest: bytes) -> bytes:
    """Sign a SHA-256 digest and return the verified, DER-encoded signature.

    Raises:
        WrongKeyError: the token or the key failed to sign, or the key is not ECDSA P-256.
    """
    key = signer.public_key
    if not isinstance(signer, PemSigner | TokenSigner | ServiceSigner) or key.scheme != SCHEME:
        raise WrongKeyError(f"a key of scheme {key.scheme} cannot sign a digest")
    try:
        signature = signer.sign_sha256(digest)
    except (SslibError, PKCS11Error, ValueError, OSError) as error:
        raise WrongKeyError(f"cannot sign: {describe_error(error)}") from error
    public = load_pem_public_key(key.keyval["public"].encode())
    if not (isinstance(public, ec.EllipticCurvePublicKey) and verifies(public, signature, digest)):
        raise _invalid_signature(signer)
    return signature


def _invalid_signature(signer: Signer) -> WrongKeyError:
    return WrongKeyError(
        f"key {signer.public_key.keyid[:12]} made a signature that does not match its public key",
        "on a token, the private and the public key with this ID must belong together",
    )


def load_public_key(path: Path) -> Key:
    """Load a public key from a PEM file.

    Raises:
        WrongKeyError: the file does not contain a supported public key.
    """
    try:
        return SSlibKey.from_crypto(load_pem_public_key(pem_text.restore_lines(_read(path))))
    except (ValueError, UnsupportedAlgorithm) as error:
        raise WrongKeyError(
            f"{path} contains no readable public key",
            "expected PEM, as from openssl pkey -in PRIVATE -pubout",
        ) from error


def generate(path: Path, passphrase: str = "") -> PemSigner:
    """Generate an ECDSA P-256 key and save the private key in a new file with mode 0600.

    Raises:
        WrongKeyError: the file already exists. Keys are never overwritten.
    """
    private = ec.generate_private_key(ec.SECP256R1())
    encryption: KeySerializationEncryption = NoEncryption()
    if passphrase:
        encryption = BestAvailableEncryption(passphrase.encode())
    pem = private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption)
    write_private(path, pem)
    return PemSigner(private)


def write_private(path: Path, pem: bytes) -> None:
    """Write a private key to a new file with mode 0600, and fsync the file.

    Raises:
        WrongKeyError: the file already exists. Keys are never overwritten.
    """
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    if path.parent.name == "private":
        clean_guard.protect(path.parent)  # Keep `git clean` from deleting the keys.
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError as error:
        raise WrongKeyError(
            f"{path} exists; a key is never overwritten",
            "if nothing was ever signed with it, remove it",
        ) from error
    with open(descriptor, "wb") as file:
        file.write(pem)
        file.flush()
        os.fsync(file.fileno())


def _load_pem(pem: bytes, where: str, prompt: Prompt) -> PrivateKeyTypes:
    pem = pem_text.restore_lines(pem)
    if b"-----BEGIN" in pem and b"-----END" not in pem:
        raise WrongKeyError(
            f"{where} contains no readable private key, only the beginning of one",
            "it was cut off, probably at a line break; store all of its lines",
        )
    password = prompt(f"passphrase of {where}").encode() if b"ENCRYPTED" in pem else None
    try:
        return load_pem_private_key(pem, password)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        hint = (
            "is the passphrase right?" if password is not None else "expected PKCS#8 in PEM format"
        )
        raise WrongKeyError(f"{where} contains no readable private key", hint) from error


@dataclass(frozen=True, slots=True)
class TokenUri:
    """A parsed `pkcs11:` URI. `pin` returns the PIN, and prompts for it at most once."""

    label: str | None
    key_id: int
    pin: Callable[[str], str]


def parse_token_uri(uri: str, prompt: Prompt) -> TokenUri:
    """Parse a `pkcs11:` URI. Raises KeysError.

    As a side effect, the URI's `module-path` becomes the PKCS#11 library of this process.
    """
    path, _, query = uri.partition(":")[2].partition("?")
    attributes = _attributes(path, ";") | _attributes(query, "&")
    if module := attributes.get("module-path"):
        os.environ[_PKCS11_MODULE] = module
    elif _PKCS11_MODULE not in os.environ:
        raise KeysError(f"{uri}: no module-path", "add the path of the token's PKCS#11 library")
    # Without pin-source, `variable` is empty, and the user is asked for the PIN.
    scheme, _, variable = attributes.get("pin-source", "env:").partition(":")
    if scheme != "env":
        raise KeysError(f"{uri}: unsupported pin-source", "use pin-source=env:NAME")

    # Ask only once, because a release has about thirty files to sign.
    @cache
    def pin(_: str) -> str:
        if not variable:
            return prompt(f"PIN of {attributes.get('token', 'the token')}")
        if not (value := os.environ.get(variable)):
            # An empty PIN would count as a failed attempt, and tokens lock after a few of those.
            raise WrongKeyError(
                f"environment variable {variable} does not contain a PIN", "set it first"
            )
        return value

    # `_attributes` has decoded each %XX to one Latin-1 character, so this restores the bytes.
    # The default ID, 2, is that of securesystemslib: the signature slot of a PIV card.
    id_bytes = attributes.get("id", "\x02").encode("latin-1")
    return TokenUri(attributes.get("token"), int.from_bytes(id_bytes), pin)


def _token_signer(uri: str, prompt: Prompt) -> Signer:
    token_uri = parse_token_uri(uri, prompt)
    try:
        _, public = TokenSigner.import_(token_uri.key_id, token_uri.label, token_uri.pin)
        return TokenSigner(token_uri.key_id, public, token_uri.pin, token_uri.label)
    except (SslibError, PKCS11Error, ValueError, OSError, RuntimeError) as error:
        raise WrongKeyError(
            f"{uri}: {describe_error(error)}", "is the token plugged in?"
        ) from error


def _attributes(text: str, separator: str) -> dict[str, str]:
    pairs = (part.partition("=") for part in text.split(separator) if part)
    return {name: urllib.parse.unquote(value, "latin-1") for name, _, value in pairs}


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise WrongKeyError(f"no key in {path}: {error.strerror}") from error


def describe_error(error: Exception) -> str:
    """Return a one-line description of a signing or key error."""
    return " ".join(str(error).split()) or _ERROR_MESSAGES.get(type(error), type(error).__name__)
