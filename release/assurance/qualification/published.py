"""Read what a published release has passed.

If it passed a gate into the channel, that is its *record*: the list of checks and result digests
that the channel's key signed with the release. Otherwise, as in alpha, it is an overview of the
trusted results that the repository has for it.
"""

import hashlib
from dataclasses import dataclass

from release.assurance.qualification.evidence import RESULTS, weigh
from release.repository import State, Store
from release.repository.documents import location
from release.rules.checks import overview
from release.rules.record import Record, recorded
from release.signing.keys.keyring import QUALIFIERS
from release.signing.sigstore import Verifier, keys_by_hint
from services.lib.trust import Offer, Session, TrustError
from services.lib.trust.layout import key_usage, release_role


@dataclass(frozen=True, slots=True)
class Audit:
    """A release's record, compared with the signed results.

    Attributes:
        problems: the results that differ from those that the record names.
        notes: the results that do not count, or that this copy of the repository lacks.
    """

    record: Record | None = None
    problems: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


def in_directory(store: Store, state: State, channel: str, offer: Offer) -> Record | None:
    """Return what a release in a local repository has passed. Raises MetadataError."""
    if record := recorded(state.roles[release_role(channel, offer.version)].signed):
        return record
    bundles = list(RESULTS.read(store, offer.version))
    if not bundles:
        return None
    # The public keys that may sign results are files of the top-level targets metadata.
    qualifier_keys = []
    for file in state.targets.signed.targets.values():
        path = store.targets / location(file)
        if key_usage(file).get("usage") == QUALIFIERS and path.is_file():
            data = path.read_bytes()
            if hashlib.sha256(data).hexdigest() == file.hashes["sha256"]:
                qualifier_keys.append(data)
    signers = Verifier(keys_by_hint(qualifier_keys))
    return overview(weigh(offer.manifest.sha256, bundles, signers).results)


def audit(session: Session, channel: str, offer: Offer, signers: Verifier) -> Audit:
    """Return what a release has passed, and check that the results are those of its record.

    A result that is absent is only noted, because older mirrors and exports do not carry results.
    The record does not depend on them: the channel's key has signed it.
    """
    try:
        record = recorded(session.role(release_role(channel, offer.version)))
    except TrustError as error:
        return Audit(problems=(error.message,))
    try:
        bundles = dict(RESULTS.fetch(offer.version, session.unsigned))
    except TrustError as error:
        return Audit(record, notes=(f"test results: {error.message}",))
    if record is None:
        evidence = weigh(offer.manifest.sha256, bundles.items(), signers)
        return Audit(overview(evidence.results), notes=evidence.rejected)
    return _compare(record, bundles, channel, offer)


def _compare(record: Record, bundles: dict[str, bytes], channel: str, offer: Offer) -> Audit:
    """Compare the digests in a record with the signed results, which `bundles` has by name."""
    problems = []
    absent = 0
    for finding in record.findings:
        for digest in finding.results:
            name = RESULTS.name_of(digest)
            if name not in bundles:
                absent += 1
            elif hashlib.sha256(bundles[name]).hexdigest() != digest:
                path = RESULTS.path(offer.version, name)
                problems.append(f"was qualified by a result of {finding.name}, but {path} differs")
    note = (
        f"this copy lacks {absent} of the test results that admitted {offer.version} to {channel}"
    )
    return Audit(record, tuple(problems), (note,) if absent else ())
