"""Counting of rebuilder statements: trusted, untrusted, forged and mismatching."""

import datetime
import json
from dataclasses import replace
from pathlib import Path

import pytest

from release.assurance.rebuilds import (
    Store,
    commit_of,
    compare,
    parse_report,
    report,
    statement,
    tally,
)
from release.assurance.rebuilds.published import NotPublishedError, find
from release.assurance.rebuilds.store import REPRODUCTIONS, fetch_statements
from release.assurance.rebuilds.testkit import Rebuilder
from release.contents.provenance import PREDICATE as PROVENANCE
from release.manifest import Artifact, Manifest
from release.repository.statements import Fetch
from release.signing.sigstore import (
    BundleError,
    UnknownSignerError,
    Verifier,
    keys_by_hint,
    parse_statement,
)
from release.workflows.cut import cut
from release.workflows.cut.testkit import make_tree
from services.lib.release.version import Version

NOW = datetime.datetime(2026, 11, 21, 12, tzinfo=datetime.UTC)
ONE = Version(324, 0, 0)
MANIFEST = Manifest(
    ONE, (Artifact("disk", "aa" * 32, 7, "disk"), Artifact("slot", "bb" * 32, 7, "slot"))
)
SAME = {"disk": "aa" * 32, "slot": "bb" * 32}


@pytest.fixture
def anna(tmp_path: Path) -> Rebuilder:
    return Rebuilder(tmp_path / "anna.pem")


@pytest.fixture
def bert(tmp_path: Path) -> Rebuilder:
    return Rebuilder(tmp_path / "bert.pem")


def trusting(*who: Rebuilder) -> Verifier:
    return Verifier(keys_by_hint([each.pem for each in who]))


def test_a_report_round_trips() -> None:
    parsed = report(MANIFEST, "c" * 40, "https://me", {"disk": "aa" * 32, "slot": "cc" * 32}, NOW)
    assert parse_report(parse_statement(statement(parsed), "s"), "s") == parsed
    assert parsed.reproduced == ("disk",)
    assert parsed.different == ("slot",)


def test_two_rebuilders_count_twice(anna: Rebuilder, bert: Rebuilder, tmp_path: Path) -> None:
    store = Store(tmp_path)
    store.add(ONE, anna.sign_report(MANIFEST))
    store.add(ONE, bert.sign_report(MANIFEST, {"disk": "aa" * 32}))
    tally = store.tally(MANIFEST, trusting(anna, bert))
    assert (tally.count("disk"), tally.count("slot")) == (2, 1)
    assert set(tally.mismatched) == {"slot"}


def test_one_rebuilder_counts_once(anna: Rebuilder, tmp_path: Path) -> None:
    store = Store(tmp_path)
    first = anna.sign_report(MANIFEST)
    assert store.add(ONE, first) == store.add(ONE, first)
    store.add(ONE, anna.sign_report(MANIFEST))
    assert store.tally(MANIFEST, trusting(anna)).count("disk") == 1


def test_untrusted_keys_do_not_count(anna: Rebuilder, bert: Rebuilder, tmp_path: Path) -> None:
    store = Store(tmp_path)
    store.add(ONE, bert.sign_report(MANIFEST))
    tally = store.tally(MANIFEST, trusting(anna))
    assert tally.count("disk") == 0
    assert (tally.untrusted, tally.rejected) == (1, ())


@pytest.mark.parametrize("change", [b"{}", b"", b"not json"], ids=["empty", "nothing", "rubbish"])
def test_malformed_statements_are_rejected(anna: Rebuilder, change: bytes, tmp_path: Path) -> None:
    store = Store(tmp_path)
    store.add(ONE, change)
    store.add(ONE, anna.sign_report(MANIFEST))
    tally = store.tally(MANIFEST, trusting(anna))
    assert tally.count("disk") == 1
    assert len(tally.rejected) == 1


def test_a_forged_statement_is_rejected(anna: Rebuilder, tmp_path: Path) -> None:
    store = Store(tmp_path)
    good = anna.sign_report(MANIFEST, {"disk": "00" * 32})
    forged = good.replace(good[200:204], b"AAAA")
    assert forged != good
    store.add(ONE, forged)
    assert store.tally(MANIFEST, trusting(anna)).count("disk") == 0


def test_a_statement_about_another_release_of_that_version(anna: Rebuilder, tmp_path: Path) -> None:
    other = replace(MANIFEST, artifacts=(Artifact("disk", "dd" * 32, 7, "disk"),))
    store = Store(tmp_path)
    store.add(ONE, anna.sign_report(other, {"disk": "dd" * 32}))
    tally = store.tally(MANIFEST, trusting(anna))
    assert tally.count("disk") == 0
    assert "a different release with version 324.0.0" in tally.rejected[0]


def reading(repository: Path) -> Fetch:
    """Return a `Fetch` that reads from a directory and asserts the size limit."""

    def fetch(location: str, limit: int) -> bytes | None:
        path = repository / location
        if not path.is_file():
            return None
        assert path.stat().st_size <= limit
        return path.read_bytes()

    return fetch


def test_statements_are_found_over_the_web(
    anna: Rebuilder, bert: Rebuilder, tmp_path: Path
) -> None:
    assert list(fetch_statements(ONE, reading(tmp_path))) == []
    store = Store(tmp_path)
    for each in (anna, bert):
        store.add(ONE, each.sign_report(MANIFEST))
    found = tally(MANIFEST, fetch_statements(ONE, reading(tmp_path)), trusting(anna))
    assert (found.min_count(MANIFEST), found.untrusted) == (1, 1)


@pytest.mark.parametrize(
    "index",
    [b"", b"{}", b"[1]", b"[[", b'["../../targets/x"]', b'["0123456789abcdef.sigstore.json"]'],
    ids=["empty", "object", "number", "broken", "path", "missing"],
)
def test_an_invalid_index_is_ignored(index: bytes, tmp_path: Path) -> None:
    folder = tmp_path / "reproductions" / str(ONE)
    folder.mkdir(parents=True)
    (folder / "index.json").write_bytes(index)
    assert list(fetch_statements(ONE, reading(tmp_path))) == []


def test_a_huge_index_is_truncated(tmp_path: Path) -> None:
    requested: list[str] = []
    names = [f"{number:016x}.sigstore.json" for number in range(10_000)]

    def fetch(location: str, limit: int) -> bytes | None:
        requested.append(location)
        return json.dumps(names).encode() if location.endswith("index.json") else b"x"

    assert len(list(fetch_statements(ONE, fetch))) == REPRODUCTIONS.max_statements
    assert len(requested) == REPRODUCTIONS.max_statements + 1


def test_comparison() -> None:
    found = compare(MANIFEST, {"disk": "aa" * 32})
    assert [(each.name, each.reproduced) for each in found] == [("disk", True), ("slot", False)]


@pytest.mark.parametrize(
    "predicate",
    [None, {}, {"buildDefinition": {"resolvedDependencies": [{"name": "x"}]}}],
    ids=["none", "empty", "no source"],
)
def test_provenance_without_a_commit(predicate: object) -> None:
    parsed = replace(
        parse_statement(statement(report(MANIFEST, "c", "b", SAME, NOW)), "s"),
        predicate_type=PROVENANCE,
        predicate=predicate,
    )
    with pytest.raises(BundleError):
        commit_of(parsed)


def test_a_published_release_is_found_with_its_commit(tmp_path: Path) -> None:
    tree = make_tree(tmp_path / "tree")
    request = tree.request()
    result = cut(request, tree.effects())
    keys = request.repository.keys.key_files()
    signers = Verifier(keys_by_hint([d for n, d in keys.items() if n.endswith(".pem")]))
    found = find(request.repository, ONE, signers)
    assert found.commit == result.commit
    assert found.brand == "strake"
    assert found.manifest == result.manifest
    with pytest.raises(NotPublishedError, match="325"):
        find(request.repository, Version(325, 0, 0), signers)
    with pytest.raises(UnknownSignerError):
        find(request.repository, ONE, Verifier({}))
