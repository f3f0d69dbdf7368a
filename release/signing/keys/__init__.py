"""Signing keys and the TUF key ceremony.

The parts, from top to bottom:

    replacement  creates the keys of a keyring in a key service, or replaces them with others
    directory    stores a ceremony on disk, so that key holders can sign one after another
    rsa          RSA signers for Secure Boot
    ceremony     builds and signs the root and targets metadata, without I/O
    setup        creates the initial keyring
    source       opens a private key by URI, from a file, a PKCS#11 token or the environment
    testkeys     publicly known test keys, which only the alpha channel accepts
    signers      signer classes that can sign a precomputed digest
    service      keys in AWS KMS, in Vault or OpenBao, or behind an external command
    keyring      parses `keyring.toml`, which assigns keys to roles
    pem_text     restores the line breaks of PEM text (RFC 7468), which CI secret stores often
                 change
    errors       the exceptions of this package
"""

from release.signing.keys.directory import KeyDirectory, MetadataDraft
from release.signing.keys.errors import KeysError, ThresholdError, WrongKeyError
from release.signing.keys.keyring import Keyring, load_keyring
from release.signing.keys.rsa import RsaSigner, open_rsa
from release.signing.keys.setup import (
    discard_test_keys,
    generate_keyring,
    has_own_keys,
    make_test_keyring,
    require_key_directory,
    write_keyring,
)
from release.signing.keys.source import open_signer, sign_bytes, sign_sha256
from release.signing.keys.testkeys import is_test_key

__all__ = [
    "KeyDirectory",
    "Keyring",
    "KeysError",
    "MetadataDraft",
    "RsaSigner",
    "ThresholdError",
    "WrongKeyError",
    "discard_test_keys",
    "generate_keyring",
    "has_own_keys",
    "is_test_key",
    "load_keyring",
    "make_test_keyring",
    "open_rsa",
    "open_signer",
    "require_key_directory",
    "sign_bytes",
    "sign_sha256",
    "write_keyring",
]
