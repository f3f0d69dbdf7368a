"""Open the key that signs test results."""

import re
from collections.abc import Iterable, Sequence

from securesystemslib.signer import Signer

from release.assurance.qualification.evidence import qualifiers
from release.signing.keys import KeyDirectory
from release.signing.keys.keyring import QUALIFIERS
from release.signing.keys.service import credential_variables
from release.signing.sigstore import KeySigner
from release.signing.sigstore.bundle import key_hint
from release.signing.sigstore.signers import p256_key
from release.workflows.qualify.errors import QualifyError

_VARIABLE = re.compile(r"(?:^|\bpin-source=)env:([^;&]+)")
"""Captures NAME in the key URI `env:NAME`, and in a token URI's `pin-source=env:NAME`."""


def qualifier(keys: KeyDirectory, given: Signer | None = None) -> KeySigner:
    """Return a signer whose results count: `given`, or else a qualifier of the keyring.

    Raises:
        KeysError: no qualifier's private key is here.
        QualifyError: the signed metadata does not list the key.
    """
    trusted = qualifiers(keys).keys
    for signer in [given] if given else keys.signers(QUALIFIERS):
        if key_hint(p256_key(signer.public_key)) in trusted:
            return KeySigner(signer)
    message = "the signed targets metadata does not list this key as a qualifier"
    if all(draft.complete for draft in keys.drafts()):
        hint = f"give it the role {QUALIFIERS} in the keyring, and then rotate"
        raise QualifyError(message, hint, command="./strake keys rotate")
    hint = "have the holder of the targets key sign the draft"
    raise QualifyError(message, hint, command="./strake keys sign --all")


def hidden_variables(uris: Sequence[str]) -> tuple[str, ...]:
    """Return the environment variables that a check must not see, since they unlock these keys."""
    return (*secret_variables(uris), *(name for uri in uris for name in credential_variables(uri)))


def secret_variables(uris: Iterable[str]) -> tuple[str, ...]:
    """Return the environment variables from which these keys, or their PINs, are read."""
    return tuple(name for uri in uris for name in _VARIABLE.findall(uri))
