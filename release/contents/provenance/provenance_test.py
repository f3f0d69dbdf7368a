import datetime
import json
from pathlib import Path

import pytest

from release.contents.provenance import BuildInfo, Dependency, statement
from release.contents.provenance.build_info import BUILDER, builder_id, source_uri
from release.manifest import Artifact
from release.signing.sigstore import parse_statement
from tools.brand import load_brand

WHEN = datetime.datetime(2026, 11, 21, 13, 0, 0, 5, datetime.timezone(datetime.timedelta(hours=1)))
INFO = BuildInfo(
    build_type="https://example.org/cut/v1",
    builder="https://example.org/builder",
    versions={"pants": "2"},
    parameters={"brand": "acme"},
    internal={"tree": "abc"},
    dependencies=(Dependency("git+https://example.org/os", {"gitCommit": "1" * 40}, "source"),),
    invocation="x",
    started=WHEN,
    finished=WHEN,
)


def test_the_statement_has_the_slsa_format() -> None:
    data = statement([Artifact("a", "ab" * 32, 1, "disk")], INFO)
    assert parse_statement(data, "s").subjects == {"a": "ab" * 32}
    assert json.loads(data) == {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": "a", "digest": {"sha256": "ab" * 32}}],
        "predicateType": "https://slsa.dev/provenance/v1",
        "predicate": {
            "buildDefinition": {
                "buildType": "https://example.org/cut/v1",
                "externalParameters": {"brand": "acme"},
                "internalParameters": {"tree": "abc"},
                "resolvedDependencies": [
                    {
                        "name": "source",
                        "uri": "git+https://example.org/os",
                        "digest": {"gitCommit": "1" * 40},
                    }
                ],
            },
            "runDetails": {
                "builder": {"id": "https://example.org/builder", "version": {"pants": "2"}},
                "metadata": {
                    "invocationId": "x",
                    "startedOn": "2026-11-21T12:00:00Z",
                    "finishedOn": "2026-11-21T12:00:00Z",
                },
            },
        },
    }


def test_builder_id() -> None:
    brand = load_brand(Path(__file__).resolve().parents[3] / "os/brands/strake")
    assert builder_id(brand, {}) == "https://strake.example.org/builders/unnamed"
    assert builder_id(brand, {BUILDER: "https://b"}) == "https://b"


@pytest.mark.parametrize(
    ("origin", "uri"),
    [
        ("https://git.example.org/os.git", "https://git.example.org/os.git"),
        ("git@git.example.org:acme/os.git", "ssh://git@git.example.org/acme/os.git"),
        ("/srv/git/my os", "file:///srv/git/my%20os"),
        ("", ""),
    ],
)
def test_source_uri(origin: str, uri: str) -> None:
    assert source_uri(origin) == uri
