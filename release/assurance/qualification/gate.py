"""Collect the signed test results and rebuilds by which the rules judge a release."""

from collections.abc import Iterable
from dataclasses import replace

from release.assurance.qualification.evidence import RESULTS, qualifiers, weigh
from release.assurance.rebuilds import Store as Reproductions
from release.manifest import Manifest
from release.repository import Repository
from release.rules.requests import ReleaseFacts
from release.signing.keys.keyring import ARTIFACTS, REBUILDERS
from release.signing.sigstore import Verifier, keys_by_hint
from services.lib.release.version import Version

TURN_ON = "./strake keys gate"
"""The command that adds a policy to a keyring."""


def gather_facts(repository: Repository, manifest: Manifest) -> ReleaseFacts:
    """Verify what the repository has about a release.

    The publisher's own rebuild can dispute a release, but does not count as an independent one.
    """
    own, independent = (
        Reproductions(repository.store.directory).tally(
            manifest, Verifier(keys_by_hint(repository.keys.public_keys(role)))
        )
        for role in (ARTIFACTS, REBUILDERS)
    )
    return replace(
        stored_results(repository, manifest.version, manifest.digest),
        rebuilders=independent.min_count(manifest),
        disputed=len({*own.mismatched, *independent.mismatched}),
    )


def stored_results(repository: Repository, version: Version, digest: str) -> ReleaseFacts:
    """Verify only the test results of the release whose manifest has `digest`."""
    bundles = RESULTS.read(repository.store, version)
    absent = RESULTS.vanished(repository.store, version)
    return weigh_results(version, digest, bundles, absent, qualifiers(repository.keys))


def weigh_results(
    version: Version,
    digest: str,
    bundles: Iterable[tuple[str, bytes]],
    absent: Iterable[str],
    signers: Verifier,
) -> ReleaseFacts:
    """Verify test results, given by file name and content. `absent` names those that are lost."""
    evidence = weigh(digest, bundles, signers)
    damaged = tuple(RESULTS.path(version, name) for name in (*evidence.damaged, *absent))
    return ReleaseFacts(evidence.results, evidence.rejected, damaged)
