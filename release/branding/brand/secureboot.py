"""Generate a brand's Secure Boot key pair. It is RSA-2048, which all UEFI firmware supports."""

import datetime
import json
import re
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from release.errors import ReleaseError
from release.signing.keys.source import write_private
from release.source_tree import settings
from services.lib.certificates import pki
from services.lib.text import textfile, toml
from tools.brand import Brand

PRIVATE = Path("trust/private/secure-boot.pem")
"""The private key. It is in the git-ignored directory that also holds release signing keys."""
CERTIFICATE = Path("keys/own-secure-boot.crt")
_VALIDITY_DAYS = 7300
_MAX_COMMON_NAME = 64
"""The maximum length of a common name (RFC 5280, appendix A.1)."""
_NAME_SUFFIX = " Secure Boot"

_KEYS = re.compile(r"(?m)^[ \t]*\[[ \t]*keys[ \t]*\]")
_VALUE = r"""(?:"[^"\n]*"|'[^'\n]*'|true|false)"""
"""The patterns for the line `[keys]` in brand.toml, and for a TOML string or Boolean."""


class SecureBootKeyError(ReleaseError):
    """The brand's test key cannot be replaced, or has already been replaced."""


def generate_key_pair(
    name: str, now: datetime.datetime, private: bytes | None = None
) -> tuple[bytes, bytes]:
    """Return a private key and its self-signed certificate, both as PEM.

    A new key is generated unless `private` is given.

    Raises:
        ValueError, TypeError: `private` is not an unencrypted RSA key.
    """
    if private is None:
        key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
    else:
        loaded = serialization.load_pem_private_key(private, None)
        if not isinstance(loaded, rsa.RSAPrivateKey):
            raise TypeError("not an RSA key")
        key = loaded
    certificate = issue_certificate(name, now, key.public_key(), key)
    return pki.encode_key(key).encode(), certificate.public_bytes(serialization.Encoding.PEM)


def issue_certificate(
    name: str, now: datetime.datetime, public: rsa.RSAPublicKey, key: rsa.RSAPrivateKey
) -> x509.Certificate:
    """Return a brand's Secure Boot certificate for `public`, signed with `key`."""
    short = name.encode()[: _MAX_COMMON_NAME - len(_NAME_SUFFIX)].decode("utf-8", "ignore")
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, short + _NAME_SUFFIX)])
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject)
        .public_key(public)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now)
        .not_valid_after(now + datetime.timedelta(days=_VALIDITY_DAYS))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CODE_SIGNING]), critical=False)
        .sign(key, hashes.SHA256())
    )


def replace_test_key(brand: Brand, now: datetime.datetime) -> Path:
    """Replace a brand's test key pair with a new pair whose private key is not committed.

    The switch is atomic: it takes effect when brand.toml is rewritten. If an interrupted call left
    a private key behind, that key is reused.

    Returns:
        The path of the private key.

    Raises:
        SecureBootKeyError: the brand already has such a pair, or brand.toml cannot be edited
            automatically.
    """
    # `secure_boot_key` is the path of the committed test key. It is None if brand.toml names the
    # key by a URI, such as the `file:` URI that an earlier call has written.
    if brand.keys.secure_boot_key is None:
        raise SecureBootKeyError(
            f"{brand.name} already signs with {brand.keys.key_uri}",
            "to use a different key, pass --service or --uri, or edit [keys] in brand.toml",
        )
    brand_toml = brand.directory / "brand.toml"
    text = with_own_key(brand_toml, f"file:{PRIVATE}", CERTIFICATE)
    path = brand.directory / PRIVATE
    existing = path.read_bytes() if path.exists() else None
    try:
        private, certificate = generate_key_pair(brand.name, now, existing)
    except (ValueError, TypeError) as error:
        raise SecureBootKeyError(
            f"{path} exists, but is not a usable RSA key",
            "if nothing was ever signed with it, remove it",
        ) from error
    if existing is None:
        write_private(path, private)
    (path.parent / ".gitignore").write_text("*\n")
    (brand.directory / CERTIFICATE).write_bytes(certificate)
    settings.rewrite(brand_toml, text)
    for old in (brand.keys.secure_boot_key, brand.keys.secure_boot_certificate):
        if old != brand.directory / CERTIFICATE:
            old.unlink()
    return path


def with_own_key(path: Path, uri: str, certificate: Path) -> str:
    """Return the text of brand.toml, edited to use the new key pair. Raises SecureBootKeyError.

    Only three values in `[keys]` are replaced, so that the vendor's comments and layout stay. The
    result is parsed again, in case the file is written in a way that the patterns do not match.
    """
    expected = {
        "secure_boot_key": uri,
        "secure_boot_certificate": str(certificate),
        "test": False,
    }
    text = textfile.read(path, SecureBootKeyError)
    table = _KEYS.search(text)
    for name, value in expected.items():
        entry = re.compile(rf"(?m)^[ \t]*{name}[ \t]*=[ \t]*(?P<value>{_VALUE})")
        if found := entry.search(text, table.end() if table else 0):
            text = text[: found.start("value")] + json.dumps(value) + text[found.end() :]
    keys = toml.parse(text, str(path), SecureBootKeyError).table("keys")
    written = {
        name: keys.boolean(name) if name == "test" else keys.string(name) for name in expected
    }
    if written != expected:
        values = ", ".join(f"{name} = {json.dumps(value)}" for name, value in expected.items())
        raise SecureBootKeyError(f"{path}: cannot edit [keys] automatically", f"set {values}")
    return text
