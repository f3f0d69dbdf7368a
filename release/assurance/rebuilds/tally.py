"""Verify and count the rebuilder statements about a release.

A *rebuilder* builds a release from its sources, and signs a `Report` of the artifacts that it has
reproduced and of those that came out different. A report of a difference is a *dispute*.
"""

import datetime
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace

from release.assurance.rebuilds.statement import Report, parse_report
from release.manifest import Manifest
from release.signing.sigstore import UnknownSignerError, Verifier, parse_bundle
from services.lib.errors import StrakeError
from services.lib.trust.session import CLOCK_TOLERANCE
from services.lib.trust.statements import decisive


@dataclass(frozen=True, slots=True)
class Tally:
    """The counted rebuilder statements about a release.

    A key is given by its Sigstore *hint*, which is the hash of the public key.

    Attributes:
        signers: for each artifact, the trusted keys that reproduced it.
        mismatched: for each artifact, the trusted keys that did not reproduce it. Even one is worth
            reporting.
        untrusted: the number of statements by untrusted keys. Anyone can submit such a statement.
        rejected: an error message for each statement that is invalid or about another release.
    """

    signers: Mapping[str, frozenset[str]] = field(default_factory=dict)
    mismatched: Mapping[str, frozenset[str]] = field(default_factory=dict)
    untrusted: int = 0
    rejected: tuple[str, ...] = ()

    def count(self, name: str) -> int:
        """Return the number of trusted rebuilders that reproduced an artifact."""
        return len(self.signers.get(name, ()))

    def without_publisher(self, keys: Collection[str]) -> Tally:
        """Return the tally without the successful rebuilds that one of `keys` has signed.

        `keys` are the publisher's own, whose rebuilds are no independent confirmation. A dispute
        that the publisher has signed still counts.
        """
        others = {name: found.difference(keys) for name, found in self.signers.items()}
        return replace(self, signers={name: found for name, found in others.items() if found})

    def min_count(self, manifest: Manifest) -> int:
        """Return the lowest rebuilder count among all artifacts of a release."""
        return min((self.count(artifact.name) for artifact in manifest.artifacts), default=0)


def tally(manifest: Manifest, bundles: Iterable[tuple[str, bytes]], rebuilders: Verifier) -> Tally:
    """Count the statements about this exact release that trusted keys have signed.

    `bundles` yields the file name and content of each statement. A rebuilder may sign several, and
    only its newest counts. So a rebuilder ends its dispute by signing a later, successful rebuild.
    """
    reports: dict[str, list[Report]] = {}
    rejected = []
    untrusted = 0
    published = {artifact.name: artifact.sha256 for artifact in manifest.artifacts}
    for name, data in bundles:
        try:
            signer, report = read(data, name, rebuilders)
        except UnknownSignerError:
            untrusted += 1
            continue
        except StrakeError as error:
            rejected.append(error.message)
            continue
        if report.release != manifest.digest or report.published != published:
            rejected.append(f"{name}: is about a different release with version {manifest.version}")
            continue
        reports.setdefault(signer, []).append(report)
    counted = _count(reports)
    return replace(counted, untrusted=untrusted, rejected=(*rejected, *counted.rejected))


def _count(reports: Mapping[str, list[Report]]) -> Tally:
    """Count one report of each signer, normally its newest.

    If a signer has ever disputed the release, a success that is dated in the future is passed over.
    It would otherwise outrank every later report. `decisive` does that, and this adds a note.
    """
    signers: dict[str, set[str]] = {}
    different: dict[str, set[str]] = {}
    rejected = []
    now = datetime.datetime.now(datetime.UTC)
    for signer, own_reports in reports.items():
        report = decisive(own_reports, now + CLOCK_TOLERANCE)
        has_disputed = any(stated.different for stated in own_reports)
        if has_disputed and any(stated.is_ahead_of(now) for stated in own_reports):
            rejected.append(
                f"a statement of key {signer[:12]}… is dated in the future, so it ends no dispute"
            )
        for artifact in report.reproduced:
            signers.setdefault(artifact, set()).add(signer)
        for artifact in report.different:
            different.setdefault(artifact, set()).add(signer)
    return Tally(_frozen(signers), _frozen(different), rejected=tuple(rejected))


def read(data: bytes, where: str, rebuilders: Verifier) -> tuple[str, Report]:
    """Verify a statement, and return the hint of the signing key and the report.

    Raises:
        UnknownSignerError: the signer is not trusted.
        ReleaseError: the statement is malformed, or its signature is invalid.
    """
    bundle = parse_bundle(data, where)
    verified = rebuilders.check_statement(bundle, where)
    # A keyless signature has a certificate and no hint. All such signers count as one.
    return bundle.hint or "identity", parse_report(verified, where)


def _frozen(sets: Mapping[str, set[str]]) -> dict[str, frozenset[str]]:
    return {name: frozenset(found) for name, found in sets.items()}
