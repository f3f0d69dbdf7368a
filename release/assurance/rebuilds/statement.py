"""The rebuilder's attestation: an in-toto statement whose subjects are the published artifacts.

For each subject, the predicate records the digest that the rebuild produced. If the artifact was
not reproduced, that digest differs from the subject's digest or is empty.
"""

import datetime
import json
from collections.abc import Mapping
from dataclasses import dataclass

from release.canonical import Json, encode
from release.contents.provenance.statement import STATEMENT
from release.manifest import Manifest
from release.signing.sigstore import BundleError, Statement, parse_statement
from services.lib.release.version import Version, VersionError, parse_version
from services.lib.text.times import rfc3339
from services.lib.trust import statements
from services.lib.trust.session import CLOCK_TOLERANCE

PREDICATE = statements.PREDICATE


@dataclass(frozen=True, slots=True)
class Report:
    """The result of a rebuild.

    Attributes:
        release: the digest of the release's manifest.
        published: the published SHA-256 of each artifact, by name.
        rebuilt: the rebuilt SHA-256 of each artifact, by name. It is empty if the artifact was not
            built.
    """

    version: Version
    release: str
    commit: str
    builder: str
    published: Mapping[str, str]
    rebuilt: Mapping[str, str]
    finished: datetime.datetime

    def is_ahead_of(self, now: datetime.datetime) -> bool:
        """Return whether its time is in the future, so that its author's clock was wrong."""
        return self.finished.timestamp() > (now + CLOCK_TOLERANCE).timestamp()

    @property
    def reproduced(self) -> tuple[str, ...]:
        """The names of the artifacts that were rebuilt bit-identically."""
        return tuple(
            sorted(name for name, sha in self.published.items() if self.rebuilt.get(name) == sha)
        )

    @property
    def different(self) -> tuple[str, ...]:
        """The names of the artifacts that were not reproduced."""
        return tuple(sorted(self.published.keys() - set(self.reproduced)))


def report(
    manifest: Manifest,
    commit: str,
    builder: str,
    rebuilt: Mapping[str, str],
    finished: datetime.datetime,
) -> Report:
    """Create the report for a rebuild of a release."""
    published = {each.name: each.sha256 for each in manifest.artifacts}
    return Report(manifest.version, manifest.digest, commit, builder, published, rebuilt, finished)


def statement(report: Report) -> bytes:
    """Encode a report as an in-toto statement in canonical JSON."""
    subjects: list[Json] = [
        {"name": name, "digest": {"sha256": sha}} for name, sha in sorted(report.published.items())
    ]
    predicate: dict[str, Json] = {
        "version": str(report.version),
        "release": {"sha256": report.release},
        "source": {"gitCommit": report.commit},
        "builder": {"id": report.builder},
        "finishedOn": rfc3339(report.finished),
        "rebuilt": {name: report.rebuilt.get(name, "") for name in sorted(report.published)},
    }
    return encode(
        {
            "_type": STATEMENT,
            "subject": subjects,
            "predicateType": PREDICATE,
            "predicate": predicate,
        }
    )


def parse_report(verified: Statement, where: str) -> Report:
    """Extract the report from a verified statement. `where` names the source in error messages.

    Raises:
        BundleError: the statement has another predicate type, or is malformed.
    """
    if verified.predicate_type != PREDICATE:
        raise BundleError(
            f"{where}: is not a rebuild report: its type is {verified.predicate_type}"
        )
    predicate = verified.predicate
    try:
        if not isinstance(predicate, dict):
            raise TypeError("the predicate is not an object")
        rebuilt = {str(name): str(sha) for name, sha in predicate["rebuilt"].items()}
        return Report(
            version=parse_version(predicate["version"]),
            release=str(predicate["release"]["sha256"]),
            commit=str(predicate["source"]["gitCommit"]),
            builder=str(predicate["builder"]["id"]),
            published=dict(verified.subjects),
            rebuilt=rebuilt,
            finished=datetime.datetime.fromisoformat(predicate["finishedOn"]),
        )
    except (KeyError, TypeError, ValueError, AttributeError, VersionError) as error:
        raise BundleError(f"{where}: malformed rebuild report: {error!r}") from error


def claims_rebuild(payload: bytes) -> bool:
    """Return whether an unverified statement has the predicate type of a rebuild report."""
    try:
        return parse_statement(payload, "").predicate_type == PREDICATE
    except BundleError:
        return False


def commit_of(provenance: Statement) -> str:
    """Return the source commit from a release's provenance.

    Raises:
        BundleError: the provenance is malformed or has no source commit.
    """
    try:
        predicate = json.loads(json.dumps(provenance.predicate))
        for each in predicate["buildDefinition"]["resolvedDependencies"]:
            if each.get("name") == "source":
                return str(each["digest"]["gitCommit"])
    except (KeyError, TypeError, AttributeError) as error:
        raise BundleError(f"the provenance is malformed: {error!r}") from error
    raise BundleError(
        "the provenance has no source commit", "only releases published by a cut can be rebuilt"
    )
