"""Rebuilder statements during verification: trusted, untrusted and forged."""

import json
import os
from pathlib import Path

import pytest

from release.assurance.rebuilds import Store
from release.assurance.rebuilds.testkit import Rebuilder, published_digests
from release.assurance.verify import Rebuilders, ReleaseReport, Report, Selection, verify
from release.manifest import Manifest, Policy, load_manifest
from release.publishing.serve.testkit import serving
from release.repository import Repository, add, promote, refresh
from release.signing.keys import KeyDirectory
from release.testkit import (
    HOUR,
    NOW,
    ONE,
    fail_on_prompt,
    make_keys,
    make_release,
    make_repository,
    pinned_root,
)
from services.lib import trust


@pytest.fixture
def anna(tmp_path: Path) -> Rebuilder:
    return Rebuilder(tmp_path / "anna.pem")


@pytest.fixture
def bert(tmp_path: Path) -> Rebuilder:
    return Rebuilder(tmp_path / "bert.pem")


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    made = make_repository(tmp_path)
    add(made, make_release(tmp_path, ONE, made.keys), "alpha", Policy(), NOW)
    return made


def manifest_of(repository: Repository) -> Manifest:
    return load_manifest(repository.store.directory.parent / str(ONE))


def check(repository: Repository, known: tuple[bytes, ...] = (), threshold: int = 0) -> Report:
    directory = repository.store.directory
    scratch = directory.parent / "scratch"
    scratch.mkdir(exist_ok=True)
    source, root = trust.Source.at(str(directory)), pinned_root(repository.keys)
    with trust.session(scratch / "cache", root, source, NOW + HOUR) as session:
        return verify(
            session, str(directory), Selection(), scratch, rebuilders=Rebuilders(known, threshold)
        )


def only(found: Report) -> ReleaseReport:
    (release,) = found.releases
    return release


def test_an_untrusted_statement_is_harmless_and_does_not_count(
    repository: Repository, anna: Rebuilder, bert: Rebuilder
) -> None:
    manifest = manifest_of(repository)
    store = Store(repository.store.directory)
    for each in (anna, bert):
        store.add(ONE, each.sign_report(manifest))
    found = check(repository, (anna.pem,))
    assert found.good
    assert (only(found).rebuilds.min_count(manifest), only(found).rebuilds.untrusted) == (1, 1)
    assert check(repository, (anna.pem, bert.pem), threshold=2).good
    (problem,) = check(repository, (anna.pem,), threshold=2).problems
    assert "fewer than 2 trusted rebuilders" in problem.message
    document = json.loads(json.dumps(found.as_json()))
    assert document["releases"][0]["rebuilds"]["strangers"] == 1
    assert {each["rebuilders"] for each in document["releases"][0]["files"]} == {1}


def test_a_mismatch_from_a_trusted_rebuilder_is_reported(
    repository: Repository, anna: Rebuilder
) -> None:
    manifest = manifest_of(repository)
    lie = {"strake.efi": "00" * 32}
    Store(repository.store.directory).add(
        ONE, anna.sign_report(manifest, published_digests(manifest) | lie)
    )
    found = check(repository, (anna.pem,))
    assert found.good
    assert set(only(found).rebuilds.mismatched) == {"strake.efi"}
    assert not check(repository, (anna.pem,), threshold=1).good


def test_rebuilder_keys_in_the_metadata_are_trusted(
    repository: Repository, anna: Rebuilder
) -> None:
    manifest = manifest_of(repository)
    Store(repository.store.directory).add(ONE, anna.sign_report(manifest))
    assert only(check(repository)).rebuilds.untrusted == 1
    keys = repository.keys
    (keys.path / "anna.pub").write_bytes(anna.pem)
    keyring = keys.path / "keyring.toml"
    entry = '[[key]]\nname = "anna"\nroles = ["rebuilders"]\npublic = "anna.pub"\n\n[threshold]'
    keyring.write_text(keyring.read_text().replace("[threshold]", entry))
    named = KeyDirectory(keys.path, fail_on_prompt)
    assert [each.role for each in named.draft(NOW)] == ["targets"]
    named.sign(named.ceremony_keys())
    again = Repository(repository.store.directory, named)
    refresh(again, NOW + HOUR)
    found = check(again, threshold=1)
    assert found.good
    assert only(found).rebuilds.untrusted == 0


def test_a_rebuilder_may_not_sign_artifacts(tmp_path: Path, anna: Rebuilder) -> None:
    keys = make_keys(tmp_path / "keys")
    (keys.path / "anna.pub").write_bytes(anna.pem)
    keyring = keys.path / "keyring.toml"
    entry = '[[key]]\nname = "anna"\nroles = ["rebuilders"]\npublic = "anna.pub"\n\n[threshold]'
    keyring.write_text(keyring.read_text().replace("[threshold]", entry))
    keys = KeyDirectory(keys.path, fail_on_prompt)
    keys.draft(NOW)
    keys.sign(keys.ceremony_keys())
    made = Repository(tmp_path / "repository", keys)
    release = make_release(tmp_path, ONE, keys)
    assert release.statements
    bundle = anna.signer.sign_digest(load_manifest(release.directory).by_kind("uki").sha256)
    (release.statements / "strake.efi.sigstore.json").write_bytes(bundle)
    add(made, release, "alpha", Policy(), NOW)
    assert any("does not name" in each.message for each in check(made).problems)


def test_an_untrusted_statement_inside_the_release(tmp_path: Path, anna: Rebuilder) -> None:
    """Being listed in the TUF metadata is not enough. The signing key must be trusted."""
    made = make_repository(tmp_path)
    release = make_release(tmp_path, ONE, made.keys)
    assert release.statements
    bundle = anna.sign_report(load_manifest(release.directory))
    (release.statements / "anna.sigstore.json").write_bytes(bundle)
    add(made, release, "alpha", Policy(), NOW)
    promote(made, ONE, "alpha", "beta", NOW)
    found = check(made)
    assert found.good, list(found.problems)
    assert [each.rebuilds.untrusted for each in found.releases] == [1, 1]
    assert check(made, (anna.pem,), threshold=1).good


def test_provenance_from_an_untrusted_key_is_an_error(tmp_path: Path, anna: Rebuilder) -> None:
    """Anyone may sign a rebuild report, but only the artifact keys may sign provenance."""
    made = make_repository(tmp_path)
    release = make_release(tmp_path, ONE, made.keys)
    assert release.statements
    path = release.statements / "provenance.sigstore.json"
    payload = json.dumps(
        {
            "_type": "https://in-toto.io/Statement/v1",
            "subject": [{"name": "strake.efi", "digest": {"sha256": "00" * 32}}],
            "predicateType": "https://slsa.dev/provenance/v1",
        }
    )
    path.write_bytes(anna.signer.sign_statement(payload.encode()))
    add(made, release, "alpha", Policy(), NOW)
    (problem,) = check(made).problems
    assert "does not name" in problem.message


def test_an_oversized_statement_index_is_rejected(repository: Repository, anna: Rebuilder) -> None:
    Store(repository.store.directory).add(ONE, anna.sign_report(manifest_of(repository)))
    index = repository.store.directory / f"reproductions/{ONE}/index.json"
    with index.open("r+b") as file:
        os.truncate(file.fileno(), 64 << 20)
    found = check(repository, (anna.pem,))
    assert found.good
    (text,) = only(found).rebuilds.rejected
    assert "exceeds its maximum length" in text


def test_statements_are_read_over_the_web(
    repository: Repository, anna: Rebuilder, tmp_path: Path
) -> None:
    Store(repository.store.directory).add(ONE, anna.sign_report(manifest_of(repository)))
    root = pinned_root(repository.keys)
    with serving(repository) as server:
        source = trust.Source.at(server.url)
        with trust.session(tmp_path / "cache", root, source, NOW) as session:
            known = Rebuilders((anna.pem,), 1)
            found = verify(session, server.url, Selection(), tmp_path, rebuilders=known)
    assert found.good, list(found.problems)
    assert only(found).rebuilds.min_count(manifest_of(repository)) == 1
