"""Verify signed test results, and keep them in the repository below `qualifications/`.

A result counts if a *qualifier* has signed it: a key that the repository's metadata lists for test
results. When a qualifier's key is revoked, its passes no longer count. Its stored failures still
count until the check is retried, so that revoking a key cannot hide a failed check.
"""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from release.assurance.qualification.statement import parse_result
from release.repository.statements import StatementFolder
from release.rules.result import Outcome, Result
from release.signing.keys import KeyDirectory
from release.signing.keys.keyring import QUALIFIERS
from release.signing.sigstore import (
    BundleError,
    UnknownSignerError,
    Verifier,
    keys_by_hint,
    parse_bundle,
    parse_statement,
)
from release.signing.sigstore.bundle import Envelope
from services.lib.errors import StrakeError

RESULTS = StatementFolder("qualifications", max_statements=1024)


@dataclass(frozen=True, slots=True)
class Evidence:
    """The test results about one release.

    Attributes:
        results: the results that count, by the SHA-256 of their files.
        bundles: the content of those files.
        rejected: why each other file does not count.
        damaged: the names of the rejected files whose content has changed since they were stored.
    """

    results: Mapping[str, Result]
    bundles: Mapping[str, bytes]
    rejected: tuple[str, ...]
    damaged: tuple[str, ...]


def qualifiers(keys: KeyDirectory) -> Verifier:
    """Return a verifier for the qualifiers in the signed targets metadata. Raises KeysError."""
    return Verifier(keys_by_hint(keys.public_keys(QUALIFIERS)))


def weigh(release: str, bundles: Iterable[tuple[str, bytes]], signers: Verifier) -> Evidence:
    """Verify stored results, and separate those that count from those that do not.

    `release` is the SHA-256 of the release's manifest. `bundles` yields each file's name and
    content.
    """
    results = {}
    contents = {}
    damaged = []
    rejected: dict[str, None] = {}
    for name, data in bundles:
        try:
            result = _read_stored(release, data, name, signers)
        except StrakeError as error:
            rejected[error.message] = None
            # A file is named after the hash of its content, so another name shows a change.
            if name != RESULTS.file_name(data):
                damaged.append(name)
        else:
            digest = hashlib.sha256(data).hexdigest()
            results[digest] = result
            contents[digest] = data
    return Evidence(results, contents, tuple(rejected), tuple(damaged))


def read(release: str, data: bytes, where: str, signers: Verifier) -> Result:
    """Verify one file and return its result.

    Raises:
        SigningError: it is malformed or altered, has an unknown signer, or is for another release.
    """
    try:
        verified = signers.check_statement(parse_bundle(data, where), where)
    except UnknownSignerError as error:
        raise UnknownSignerError(f"{where}: signed with a key that is not a qualifier") from error
    result = parse_result(verified, where)
    if result.release != release:
        raise BundleError(f"{where}: is a result of {result.check} for another release")
    return result


def _read_stored(release: str, data: bytes, name: str, signers: Verifier) -> Result:
    """Like `read`, but accept a failure of this release even if its signer is unknown.

    The signer's key may have been revoked since the result was stored, so the signature cannot be
    checked. The file must still have the name that its hash gives it, which shows that it is
    unchanged.
    """
    try:
        return read(release, data, name, signers)
    except UnknownSignerError:
        content = parse_bundle(data, name).content
        if isinstance(content, Envelope) and name == RESULTS.file_name(data):
            result = parse_result(parse_statement(content.payload, name), name)
            if result.release == release and result.outcome is Outcome.FAILED:
                return result
        raise
