"""Signing keys and the TUF key ceremony.

- `source`: opens a private key by URI, from a file, a PKCS#11 token or the environment.
- `service`: keys in AWS KMS, in Vault or OpenBao, or behind an external command.
- `replacement`: creates the keys of a keyring in a key service, or replaces them with others.
- `signers`: signer classes that can sign a precomputed digest.
- `rsa`: RSA signers for Secure Boot.
- `keyring`: parses `keyring.toml`, which assigns keys to roles.
- `policy`: the part of the keyring that says what a release needs to enter a channel.
- `ceremony`: builds and signs the root and targets metadata, without I/O.
- `directory`: stores a ceremony on disk, so that key holders can sign one after another.
- `setup`: creates the initial keyring.
- `testkeys`: publicly known test keys, which only the alpha channel accepts.
- `errors`: the exceptions of this package.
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
    "MetadataDraft",
    "KeyDirectory",
    "Keyring",
    "KeysError",
    "RsaSigner",
    "ThresholdError",
    "WrongKeyError",
    "discard_test_keys",
    "generate_keyring",
    "has_own_keys",
    "is_test_key",
    "load_keyring",
    "open_rsa",
    "require_key_directory",
    "open_signer",
    "sign_bytes",
    "sign_sha256",
    "make_test_keyring",
    "write_keyring",
]
