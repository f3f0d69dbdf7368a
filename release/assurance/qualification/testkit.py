"""Test helpers: a repository with a gate, and signed results for its releases."""

from __future__ import annotations

import datetime
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from release.assurance.qualification.decision import Requirement, Waiver
from release.assurance.qualification.evidence import RESULTS
from release.assurance.qualification.gate import Gate
from release.assurance.qualification.result import Outcome, Result, statement
from release.manifest import Manifest, load_manifest
from release.repository import Repository, promote, refresh
from release.signing.keys import generate_keyring
from release.signing.keys.keyring import QUALIFIERS
from release.signing.keys.policy import QualificationPolicy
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
        """Promote a release through the gate."""
        gate = Gate(self.repository, route[1], self.requirements, waiver or Waiver())
        promote(self.repository, manifest.version, *route, now, admit=gate.admission(manifest, now))


def make_gated(directory: Path, policy: QualificationPolicy | None = None) -> GatedRepository:
    """Create an empty repository whose keyring has a policy."""
    keyring = generate_keyring(directory / "keys", 1, 1, "", policy or QualificationPolicy())
    repository = Repository(directory / "repository", make_keys(directory / "keys", NOW, keyring))
    refresh(repository, NOW)
    return GatedRepository(directory, repository)
