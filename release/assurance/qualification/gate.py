"""Collect the signed test results and rebuilds by which the rules judge a release."""

from __future__ import annotations

from release.assurance.qualification.evidence import RESULTS, qualifiers, weigh
from release.assurance.rebuilds import Store as Reproductions
from release.manifest import Manifest
from release.repository import Repository
from release.rules.requests import ReleaseFacts
from release.signing.keys.keyring import ARTIFACTS, REBUILDERS
from release.signing.sigstore import Verifier, keys_by_hint

TURN_ON = "./strake keys gate"
"""The command that adds a policy to a keyring."""


def gather_facts(repository: Repository, manifest: Manifest) -> ReleaseFacts:
    """Verify what the repository has about a release.

    The publisher's own rebuild can dispute a release, but does not count as an independent one.
    """
    store, keys, version = repository.store, repository.keys, manifest.version
    evidence = weigh(manifest.digest, RESULTS.read(store, version), qualifiers(keys))
    damaged = (*evidence.damaged, *RESULTS.vanished(store, version))
    own, independent = (
        Reproductions(store.directory).tally(
            manifest, Verifier(keys_by_hint(keys.public_keys(role)))
        )
        for role in (ARTIFACTS, REBUILDERS)
    )
    return ReleaseFacts(
        evidence.results,
        evidence.rejected,
        tuple(RESULTS.path(version, name) for name in damaged),
        independent.min_count(manifest),
        len({*own.mismatched, *independent.mismatched}),
    )
