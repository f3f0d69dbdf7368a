"""Encode an in-toto Statement v1 with the predicate https://slsa.dev/provenance/v1."""

import datetime
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from release.canonical import Json, encode
from release.manifest import Artifact
from services.lib.text.times import rfc3339

STATEMENT = "https://in-toto.io/Statement/v1"
PREDICATE = "https://slsa.dev/provenance/v1"


@dataclass(frozen=True, slots=True)
class Dependency:
    """An input of the build, as an in-toto ResourceDescriptor."""

    uri: str
    digest: Mapping[str, str]
    name: str = ""

    def as_json(self) -> dict[str, Json]:
        """Return the descriptor as a JSON object."""
        named: dict[str, Json] = {"name": self.name} if self.name else {}
        return {**named, "uri": self.uri, "digest": dict(self.digest)}


@dataclass(frozen=True, slots=True)
class BuildInfo:
    """The content of the SLSA provenance predicate.

    Attributes:
        build_type: a URI that documents the meaning of `parameters`.
        builder: the builder ID, a URI that verifiers may trust.
        parameters: the external parameters, which the user chose.
        internal: the internal parameters, which come from the source tree and the build host.
    """

    build_type: str
    builder: str
    versions: Mapping[str, str]
    parameters: Mapping[str, Json]
    internal: Mapping[str, Json]
    dependencies: tuple[Dependency, ...]
    invocation: str
    started: datetime.datetime
    finished: datetime.datetime


def statement(artifacts: Iterable[Artifact], info: BuildInfo) -> bytes:
    """Return the statement in canonical JSON, with `artifacts` as its subjects."""
    subjects: list[Json] = [
        {"name": each.name, "digest": {"sha256": each.sha256}} for each in artifacts
    ]
    dependencies: list[Json] = [each.as_json() for each in info.dependencies]
    predicate: dict[str, Json] = {
        "buildDefinition": {
            "buildType": info.build_type,
            "externalParameters": dict(info.parameters),
            "internalParameters": dict(info.internal),
            "resolvedDependencies": dependencies,
        },
        "runDetails": {
            "builder": {"id": info.builder, "version": dict(info.versions)},
            "metadata": {
                "invocationId": info.invocation,
                "startedOn": rfc3339(info.started),
                "finishedOn": rfc3339(info.finished),
            },
        },
    }
    return encode(
        {
            "_type": STATEMENT,
            "subject": subjects,
            "predicateType": PREDICATE,
            "predicate": predicate,
        }
    )
