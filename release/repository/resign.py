"""Replace the signatures that a revoked `artifacts` key or keyless identity has made.

A signature is a Sigstore *bundle*. It signs either a file's digest or a statement in an `Envelope`.
Its *hint* identifies the key, and is None if the bundle is keyless and has a certificate instead.

The digest or statement to sign is taken from the old bundle. That is safe even if the old key was
stolen. The channel's TUF metadata, which another key signs, lists the hash of each bundle, so a
bundle that the thief has made is rejected when it is read.
"""

import copy
import datetime
from collections.abc import Sequence

from tuf.api.metadata import TargetFile

from release.errors import RefusedError
from release.repository import supplements
from release.repository.documents import location
from release.repository.edit import Edit
from release.repository.errors import DamagedError
from release.repository.repository import Repository, retried
from release.repository.state import State
from release.signing.keys.keyring import ARTIFACTS
from release.signing.sigstore import (
    SUFFIX,
    BadSignatureError,
    KeySigner,
    UnknownSignerError,
    parse_bundle,
)
from release.signing.sigstore.bundle import Bundle, Envelope
from release.signing.sigstore.trusted import release_signers
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import release_role, target_path

_KEYLESS = "keyless"
"""Stands for the signer of a bundle that names no key."""


def require_trusted_signature(
    repository: Repository, state: State, channel: str, version: Version
) -> None:
    """Raise RefusedError if a release's manifest was signed with a key that has been revoked."""
    if signer := _revoked_signer(repository, state, channel, version):
        what = "a keyless identity" if signer == _KEYLESS else "an artifacts key"
        raise RefusedError(
            f"{version} is signed with {what} that is no longer trusted",
            "sign the releases again",
            command="./strake repository resign",
        )


@retried
def resign(repository: Repository, channels: Sequence[str], now: datetime.datetime) -> list[str]:
    """Replace the revoked signatures in `channels`, or in all channels if that is empty.

    Return the names of the changed roles. Raises StrakeError.
    """
    changed = []
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now)
        for channel in map(edit.published.channel, channels or edit.state.channel_names()):
            for offer in channel.offers:
                if hint := _revoked_signer(repository, edit.state, channel.name, offer.version):
                    _resign_release(repository, edit, channel.name, offer.version, hint)
                    changed.append(release_role(channel.name, offer.version))
        repository.publish(edit)
    return changed


def _resign_release(
    repository: Repository, edit: Edit, channel: str, version: Version, hint: str
) -> None:
    """Replace each bundle of a release that the signer with this hint has made."""
    signer = KeySigner(repository.keys.signers(ARTIFACTS)[0])
    role = copy.deepcopy(edit.state.roles[release_role(channel, version)].signed)
    for path, file in role.targets.items():
        if not path.endswith(SUFFIX):
            continue
        old = _bundle(repository, file)
        if (old.hint or _KEYLESS) != hint:
            continue
        if isinstance(old.content, Envelope):
            data = signer.sign_statement(old.content.payload)
        else:
            data = signer.sign_digest(old.content.sha256.hex())
        role.targets[path] = TargetFile.from_data(path, data, ["sha256"])
        edit.transaction.put(location(role.targets[path]), data)
    edit.set(release_role(channel, version), role)


def _revoked_signer(
    repository: Repository, state: State, channel: str, version: Version
) -> str | None:
    """Return who has signed a release's manifest, if that signer is no longer trusted.

    The result is the key's hint, or `_KEYLESS`. It is None if the signer is still trusted, or the
    manifest has no signature.
    """
    files = state.roles[release_role(channel, version)].signed.targets
    file = files.get(target_path(channel, version, MANIFEST + SUFFIX))
    if file is None:
        return None
    bundle = _bundle(repository, file)
    signers = release_signers(repository.keys)
    if bundle.hint or isinstance(bundle.content, Envelope):
        # The hint decides. A manifest is signed by its digest, so a keyless `Envelope` is not
        # expected here. It has no hint, and gives None.
        return None if bundle.hint in signers.keys else bundle.hint
    # A keyless bundle names no key, so only verifying it shows whether its identity is trusted.
    try:
        signers.check_file(bundle, bundle.content.sha256.hex(), file.path)
    except BadSignatureError, UnknownSignerError:
        return _KEYLESS
    return None


def _bundle(repository: Repository, file: TargetFile) -> Bundle:
    if (data := supplements.read(repository.store, file)) is None:
        raise DamagedError(f"{file.path} does not match the signed metadata", "restore it")
    return parse_bundle(data, file.path)
