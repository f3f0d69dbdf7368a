"""Test helpers: a repository with a gate, and signed results for its releases."""

import datetime
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from release.assurance.qualification.evidence import RESULTS
from release.assurance.qualification.gate import gather_facts
from release.assurance.qualification.statement import statement
from release.manifest import Manifest, load_manifest
from release.repository import Repository, promote, refresh
from release.repository.publisher import PublishingCheckout
from release.rules.checks import Requirement, Waiver
from release.rules.gates import GateRules
from release.rules.policy import QualificationPolicy
from release.rules.result import Outcome, Result
from release.signing.keys import generate_keyring
from release.signing.keys.keyring import QUALIFIERS, KeyEntry
from release.signing.keys.source import generate
from release.signing.sigstore import KeySigner
from release.testkit import NOW, make_keys, publish
from services.lib.release.version import Version


@dataclass
class GatedRepository:
    """A repository whose beta and stable require `requirements`."""

    directory: Path
    repository: Repository
    requirements: tuple[Requirement, ...] = (Requirement("boot"),)

    def cut(self, version: Version) -> Manifest:
        """Publish a small release in alpha."""
        return load_manifest(publish(self.repository, self.directory, version).directory)

    def sign(self, manifest: Manifest, signer: KeySigner | None = None, **changes: Any) -> bytes:
        """Return a signed pass of `boot`, with some fields changed."""
        result = replace(Result("boot", Outcome.PASSED, manifest.digest, NOW), **changes)
        signer = signer or KeySigner(self.repository.keys.signers(QUALIFIERS)[0])
        return signer.sign_statement(statement(result))

    def store(self, manifest: Manifest, bundle: bytes) -> Path:
        """Add a signed result to the repository."""
        return RESULTS.add(self.repository.store, manifest.version, bundle)

    def promote(
        self,
        manifest: Manifest,
        route: tuple[str, str] = ("alpha", "beta"),
        now: datetime.datetime = NOW,
        waiver: Waiver | None = None,
    ) -> None:
        """Promote a release through the gate. `route` is the source and the target channel."""
        policy = self.repository.keys.keyring.qualification
        assert policy is not None
        rules = policy.rules(route[1])
        gate = GateRules(policy.checks, self.requirements, rules.days, rules.rebuilders)
        self.repository.publisher = PublishingCheckout(lambda: {route[1]: gate})
        facts = gather_facts(self.repository, manifest)
        promote(
            self.repository,
            manifest.version,
            *route,
            now,
            examine=lambda _: facts,
            waiver=waiver or Waiver(),
        )


def make_gated(directory: Path, policy: QualificationPolicy | None = None) -> GatedRepository:
    """Create an empty repository whose keyring has a policy."""
    keyring = generate_keyring(directory / "keys", 1, 1, "", policy or QualificationPolicy())
    generate(directory / "keys/rebuilder.pem")
    rebuilder = KeyEntry("rebuilder", ("rebuilders",), "file:rebuilder.pem")
    keyring = replace(keyring, keys=(*keyring.keys, rebuilder), days={"timestamp": 14})
    repository = Repository(directory / "repository", make_keys(directory / "keys", NOW, keyring))
    refresh(repository, NOW)
    return GatedRepository(directory, repository)
