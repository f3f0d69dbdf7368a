"""Test keys, which are derived from their names and are therefore publicly known.

No private key has to be committed, and a repository signed with test keys can be recognized without
trusting any marker. The keys also carry a marker in the metadata, for clients that do not include
this code.
"""

import hashlib
import re
from functools import cache

from cryptography.hazmat.primitives.asymmetric import ec
from securesystemslib.signer import Key, SSlibKey

from release.signing.keys.errors import KeysError
from release.signing.keys.signers import PemSigner
from services.lib.trust.layout import TEST_KEY

_NAME = re.compile(r"[a-z]+-[1-9]", re.ASCII)
_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
"""The order of the P-256 group (FIPS 186-4, D.1.2.3)."""

NAMES = (
    "root-1",
    "root-2",
    "root-3",
    "targets-1",
    "online-1",
    "alpha-1",
    "beta-1",
    "stable-1",
    "artifacts-1",
)
"""The key names that `keys init --test` uses."""
QUALIFIER = "qualifiers-1"
"""The name of the key that a keyring gets together with its policy."""


def make_test_signer(name: str) -> PemSigner:
    """Derive the test key with a name such as `alpha-1`, and mark it as a test key.

    Raises:
        KeysError: the name is not a valid test key name.
    """
    if not _NAME.fullmatch(name):
        raise KeysError(f"{name!r} is not the name of a test key", "for example, use test:alpha-1")
    seed = hashlib.sha512(f"test key {name}: everybody knows this key".encode()).digest()
    private = ec.derive_private_key(int.from_bytes(seed) % (_ORDER - 1) + 1, ec.SECP256R1())
    public = SSlibKey.from_crypto(private.public_key())
    public.unrecognized_fields[TEST_KEY] = name
    return PemSigner(private, public)


def is_test_key(key: Key) -> bool:
    """Return whether a key is a known test key or is marked as a test key."""
    return TEST_KEY in key.unrecognized_fields or key.keyval.get("public") in _known()


@cache
def known_key_ids() -> frozenset[str]:
    """Return the key IDs of all test keys."""
    return frozenset(make_test_signer(name).public_key.keyid for name in (*NAMES, QUALIFIER))


@cache
def _known() -> frozenset[str]:
    names = (*NAMES, QUALIFIER)
    return frozenset(make_test_signer(name).public_key.keyval["public"] for name in names)
