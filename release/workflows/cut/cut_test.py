"""Cuts of a fake source tree: the published result, and failures that must publish nothing."""

import datetime
import hashlib
import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from release.assurance.verify import Selection, verify
from release.branding.brand.secureboot import generate_key_pair
from release.errors import ManifestError, ReleaseError
from release.manifest import Policy
from release.repository import Payload, load_state, promote, refresh
from release.signing.keys import KeyDirectory, ThresholdError
from release.signing.keys.source import generate
from release.signing.sigstore import parse_bundle
from release.signing.sigstore.bundle import Envelope
from release.source_tree.git import GitError, WorkTree
from release.source_tree.versions import VersionTakenError
from release.testkit import HOUR, make_keys, make_test_keys
from release.workflows.cut import CutError, cut, published_versions
from release.workflows.cut.secureboot import WrongCertificateError, load_certificate
from release.workflows.cut.testkit import DEB, FIRST, NOW, FakeTree, assert_nothing_published
from services.lib import trust
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST
from tools.image.boot import signatures


def test_a_release_is_published(tree: FakeTree) -> None:
    request = tree.request()
    result = cut(request, tree.effects())
    assert result.version == FIRST
    assert published_versions(request.repository) == {FIRST}
    names = {each.name for each in result.manifest.artifacts}
    assert {"strake_324.0.0.root", "strake_324.0.0.qcow2", "strake_324.0.0.md"} <= names
    assert dict(result.manifest.fields) == {
        "chooses_channel": True,
        "architecture": "x86-64",
        "brand": "strake",
        "name": "Strake",
        "tree": WorkTree(tree.root).tree_id(),
    }
    nothing_left = [p.name for p in tree.root.parent.iterdir() if p.name.startswith(".repo")]
    assert nothing_left == []


def test_a_delta_from_the_previous_release_is_published(tree: FakeTree) -> None:
    def make(old: Payload, new: Payload, path: Path) -> str:
        assert old.slot.read_bytes()[:12] == b"root of 324."
        assert new.slot.read_bytes() != old.slot.read_bytes()
        path.write_bytes(b"difference")
        return "cd" * 32

    for _ in range(2):
        result = cut(tree.request(), replace(tree.effects(), generate_delta=make))
    published = list((tree.request().repository.store.targets / "alpha").rglob("*.difference"))
    assert [path.parent.name for path in published] == ["324.0.1"]
    assert not any(each.name.endswith(".difference") for each in result.manifest.artifacts)
    assert "generate delta from 324.0.0 to 324.0.1, 1/1" in tree.messages


def test_cutting_the_current_version_does_not_change_the_tree(tree: FakeTree) -> None:
    before = tree.git("rev-parse", "HEAD^{tree}")
    assert cut(tree.request(), tree.effects()).version == FIRST
    assert tree.git("rev-parse", "HEAD^{tree}") == before
    assert tree.git("log", "--format=%s") == "Cut the first release of strake\nBegin"


@pytest.mark.costly
def test_the_next_version_is_recorded_and_committed(tree: FakeTree) -> None:
    cut(tree.request(), tree.effects())
    second = cut(tree.request(), tree.effects())
    assert second.version == Version(324, 0, 1)
    assert tree.git("log", "-1", "--format=%s") == "Cut 324.0.1"
    assert tree.git("status", "--porcelain") == ""
    assert second.commit == tree.git("rev-parse", "HEAD")
    later = tree.request(now=NOW + datetime.timedelta(days=3))
    assert cut(later, tree.effects()).version == Version(327, 0, 0)
    assert published_versions(later.repository) == {FIRST, Version(324, 0, 1), Version(327, 0, 0)}


def test_two_clones_produce_identical_manifests(tree: FakeTree, tmp_path: Path) -> None:
    (tmp_path / "elsewhere/far").mkdir(parents=True)
    tree.git("clone", "-q", str(tree.root), str(tmp_path / "elsewhere/far/tree"))
    other = FakeTree(tmp_path / "elsewhere/far/tree")
    for each in (tree, other):
        each.git("config", "user.name", each.root.parent.name)
        each.git("config", "user.email", "x@example.org")
    when = NOW + datetime.timedelta(days=1)
    one, two = (
        cut(each.request(now=when, keys=tree.keys()), each.effects()) for each in (tree, other)
    )
    assert one.version == two.version == Version(325, 0, 0)
    assert one.manifest.encode() == two.manifest.encode()


def test_the_published_release_verifies(tree: FakeTree, tmp_path: Path) -> None:
    request = tree.request()
    result = cut(request, tree.effects())
    place = str(request.repository.store.directory)
    root = request.repository.keys.complete_roots()[-1].to_bytes()
    with trust.session(tmp_path / "cache", root, trust.Source.at(place), NOW) as session:
        report = verify(session, place, Selection(), tmp_path)
    assert report.good
    (release,) = report.releases
    assert len(release.files) >= len(result.manifest.artifacts)


def test_provenance_describes_the_build(tree: FakeTree) -> None:
    request = tree.request()
    result = cut(request, tree.effects())
    (path,) = (request.repository.store.directory / "targets").rglob("*.provenance.sigstore.json")
    content = parse_bundle(path.read_bytes(), "provenance").content
    assert isinstance(content, Envelope)
    statement = json.loads(content.payload)
    assert statement["predicateType"] == "https://slsa.dev/provenance/v1"
    assert {each["name"] for each in statement["subject"]} == {
        each.name for each in result.manifest.artifacts
    }
    build = statement["predicate"]["buildDefinition"]
    assert build["externalParameters"] == {"brand": "strake", "version": "324.0.0"}
    dependencies = {each.get("name", each["uri"]): each for each in build["resolvedDependencies"]}
    assert dependencies["source"]["digest"] == {"gitCommit": result.commit}
    assert "3rdparty/python/default.lock" in dependencies
    assert dependencies["pkg:deb/debian/bash@5.2?arch=amd64"]["digest"] == {
        "sha256": hashlib.sha256(DEB).hexdigest()
    }
    run = statement["predicate"]["runDetails"]
    assert run["metadata"]["startedOn"] == "2026-11-21T12:00:00Z"
    assert run["builder"]["version"]["pants"] == "2.17.1"


@pytest.mark.parametrize("path", ["release/version.toml", "new-file"], ids=["changed", "new"])
def test_a_dirty_work_tree_is_refused(tree: FakeTree, path: str) -> None:
    with (tree.root / path).open("a") as file:
        file.write("\n")
    with pytest.raises(CutError, match=f"uncommitted changes: {path}"):
        cut(tree.request(), tree.effects())
    assert tree.built == []
    assert_nothing_published(tree)


def test_a_file_hidden_by_the_global_gitignore_is_reported(
    tree: FakeTree, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "ignore").write_text("*.key\n")
    (tmp_path / "gitconfig").write_text(f"[core]\nexcludesFile = {tmp_path}/ignore\n")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "gitconfig"))
    tree.write("os/brands/strake/own.key", "x")
    with pytest.raises(CutError, match=r"uncommitted changes: os/brands/strake/own\.key") as raised:
        cut(tree.request(), tree.effects())
    assert f"is ignored by line 1 of {tmp_path}/ignore" in raised.value.hint


def test_a_shallow_clone_is_refused_before_building(tree: FakeTree, tmp_path: Path) -> None:
    tree.git("commit", "-q", "--allow-empty", "-m", "Later")
    tree.git("clone", "-q", "--depth=1", f"file://{tree.root}", str(tmp_path / "a/tree"))
    with pytest.raises(GitError, match="is a shallow clone"):
        cut(replace(tree.request(), root=tmp_path / "a/tree"), tree.effects())
    assert tree.built == []


def test_a_min_version_above_the_release_is_refused_before_building(tree: FakeTree) -> None:
    when = NOW + datetime.timedelta(days=1)
    with pytest.raises(
        ManifestError, match=r"barrier 999\.0\.0 is newer than the release 325\.0\.0"
    ):
        cut(tree.request(now=when, policy=Policy(Version(999, 0, 0))), tree.effects())
    assert tree.built == []
    assert tree.git("log", "--format=%s") == "Begin"


def test_a_published_version_cannot_be_cut_again(tree: FakeTree) -> None:
    cut(tree.request(), tree.effects())
    with pytest.raises(VersionTakenError, match="324.0.0 is already cut"):
        cut(tree.request(version=FIRST), tree.effects())


def test_a_failed_build_publishes_nothing_and_can_be_retried(tree: FakeTree) -> None:
    def build(targets: Any) -> None:
        raise ReleaseError("the compiler crashed")

    when = NOW + datetime.timedelta(days=1)
    with pytest.raises(ReleaseError, match="crashed"):
        cut(tree.request(now=when), replace(tree.effects(), build=build))
    assert_nothing_published(tree)
    assert cut(tree.request(now=when), tree.effects()).version == Version(325, 0, 0)
    assert tree.git("log", "--format=%s").splitlines() == ["Cut 325.0.0", "Begin"]


def test_a_long_cut_is_dated_when_it_ends(tree: FakeTree) -> None:
    """The start time would not work, because the repository may be re-signed during the cut."""
    request = tree.request()
    refresh(request.repository, NOW + HOUR)
    late = NOW + 2 * HOUR
    result = cut(request, replace(tree.effects(), clock=lambda: late))
    state = load_state(
        request.repository.store, [r.signed for r in request.repository.keys.complete_roots()]
    )
    assert state is not None
    alpha = state.channel("alpha")
    assert alpha is not None
    assert alpha.current is not None
    assert (alpha.current.version, alpha.current.since) == (result.version, late)


def test_staged_files_are_published_by_hard_link(tree: FakeTree) -> None:
    staged: dict[str, int] = {}

    def inspect(directory: Path) -> tuple[str, ...]:
        files = directory.parent / "files"
        staged.update({path.name: path.stat().st_ino for path in files.iterdir()})
        return ()

    tree.take_own_key()
    request = tree.request("beta")
    cut(request, replace(tree.effects(), boot_test=inspect))
    published_files = request.repository.store.targets.glob("beta/*/*")
    inodes = {path.name.partition(".")[2]: path.stat().st_ino for path in published_files}
    assert staged.keys() <= inodes.keys()
    for name in staged.keys() - {MANIFEST}:
        assert inodes[name] == staged[name], name


def test_a_missing_build_output_publishes_nothing(tree: FakeTree) -> None:
    def build(targets: Any) -> None:
        tree.build(targets)
        (tree.root / "dist/os.image/strake/root.slot").unlink()

    with pytest.raises((ReleaseError, FileNotFoundError)):
        cut(tree.request(), replace(tree.effects(), build=build))
    assert_nothing_published(tree)


FAULTS = [
    ("uki-facts", {"release": "1.0.0"}, "identity: the UKI's version"),
    ("image-facts", {"cmdline": "quiet"}, "verity: the signed kernel command line"),
    ("disk", b"another", "digests: the disk"),
    ("elf", {"violations": ["/usr/bin/x: no library"]}, "elf: /usr/bin/x"),
    ("sbom-cyclonedx", {"components": []}, "bills: bash 5.2"),
    ("sbom-spdx", {"files": []}, "files: 2 files"),
]


@pytest.mark.costly
@pytest.mark.parametrize(("kind", "change", "message"), FAULTS, ids=[f[2] for f in FAULTS])
def test_a_failed_check_publishes_nothing(
    tree: FakeTree, kind: str, change: Any, message: str
) -> None:
    tree.overrides[kind] = change
    with pytest.raises(CutError, match="nothing was published") as raised:
        cut(tree.request(), tree.effects())
    assert message in raised.value.message
    assert_nothing_published(tree)


def test_an_image_that_trusts_other_keys_is_not_published(tree: FakeTree, tmp_path: Path) -> None:
    others = make_keys(tmp_path / "others", NOW)
    with pytest.raises(CutError, match="is not one of the roots of the signing keys"):
        cut(tree.request(keys=others), tree.effects())
    tree.overrides["files"] = []
    with pytest.raises(CutError, match="/usr/lib/strake/trust/root.json in the image differs"):
        cut(tree.request(), tree.effects())
    assert_nothing_published(tree)


def test_test_keys_sign_only_alpha(tree: FakeTree, tmp_path: Path) -> None:
    keys = make_test_keys(tmp_path / "trial", NOW)
    with pytest.raises(CutError, match="must not sign beta"):
        cut(tree.request("beta", keys=keys), tree.effects())
    assert tree.built == []
    brand = tree.brand
    own = replace(brand, keys=replace(brand.keys, test=False))
    with pytest.raises(CutError, match="must not sign beta"):
        cut(tree.request("beta", keys=keys, brand=own), tree.effects())
    assert tree.built == []


@pytest.mark.costly
def test_beta_must_pass_the_boot_and_key_checks(tree: FakeTree) -> None:
    tree.take_own_key()
    tree.boot_problems = ("a unit failed",)
    tree.overrides["uki-facts"] = {"test_key": True}
    with pytest.raises(CutError) as raised:
        cut(tree.request("beta"), tree.effects())
    assert "boot: a unit failed" in raised.value.message
    assert "keys: the UKI is signed" in raised.value.message
    tree.boot_problems = ()
    tree.overrides.clear()
    result = cut(tree.request("beta"), tree.effects())
    assert result.version == Version(324, 1, 0)


@pytest.mark.costly
def test_an_uncommitted_secure_boot_key_is_needed_once_per_version(
    tree: FakeTree, tmp_path: Path
) -> None:
    private = tree.take_own_key()
    assert "private" not in tree.git("ls-files")
    first = cut(tree.request("beta"), tree.effects())
    changed = tree.git("show", "--name-only", "--format=%s").splitlines()
    signed = "os/brands/strake/keys/secure-boot.json"
    assert changed == ["Sign the UKI of 324.1.0", "", signed]
    assert tree.git("log", "-2", "--format=%s").splitlines()[1] == "Cut 324.1.0"
    assert len(signatures.load(tree.brand.directory)) == 2  # the TPM policy, and then the UKI
    # Anyone with the commit builds identical files, without the key.
    private.unlink()
    again = cut(tree.request("beta", repository=tmp_path / "other"), tree.effects())
    assert again.manifest.digest == first.manifest.digest
    assert tree.git("status", "--porcelain") == ""
    with pytest.raises(ReleaseError, match="no key in"):
        cut(tree.request("beta"), tree.effects())
    assert tree.git("status", "--porcelain") == ""


def test_a_committed_key_signs_only_alpha(tree: FakeTree) -> None:
    own = replace(tree.brand, keys=replace(tree.brand.keys, test=False))
    with pytest.raises(CutError, match=r"test-secure-boot\.key is committed"):
        cut(tree.request("beta", brand=own), tree.effects())
    private = tree.take_own_key()
    tree.git("add", "--force", str(private))
    tree.git("commit", "-q", "-m", "Oh no")
    with pytest.raises(CutError, match=r"secure-boot\.pem is committed"):
        cut(tree.request("beta"), tree.effects())
    assert tree.built == []


def test_a_missing_key_is_detected_before_building(tree: FakeTree) -> None:
    tree.take_own_key().unlink()
    with pytest.raises(ReleaseError, match="no key in"):
        cut(tree.request(now=NOW + datetime.timedelta(days=1)), tree.effects())
    assert tree.built == []


@pytest.mark.parametrize("which", [0, 1], ids=["UKI", "everything"])
def test_sources_that_change_during_a_build_are_not_published(tree: FakeTree, which: int) -> None:
    tree.take_own_key()

    def build(targets: Any) -> None:
        if len(tree.built) == which:
            tree.write("pants.toml", "changed")
        tree.build(targets)

    with pytest.raises(CutError, match=r"uncommitted changes: pants\.toml"):
        cut(tree.request(), replace(tree.effects(), build=build))
    assert_nothing_published(tree)


@pytest.mark.costly
@pytest.mark.parametrize("when", ["build", "boots"])
def test_a_commit_during_a_cut_aborts_the_cut(tree: FakeTree, when: str) -> None:
    tree.take_own_key()
    effects = tree.effects()
    done: Any = effects.build if when == "build" else effects.boot_test

    def commit_too(argument: Any) -> Any:
        tree.write("new-source", "x")
        tree.git("add", "-A")
        tree.git("commit", "-q", "--allow-empty", "-m", "Meanwhile")
        return done(argument)

    tree.git("commit", "-q", "--allow-empty", "-m", "Begin")
    if when == "build":
        effects = replace(effects, build=commit_too)
    else:
        effects = replace(effects, boot_test=commit_too)
    with pytest.raises(CutError, match="another commit was checked out"):
        cut(tree.request("beta"), effects)
    assert_nothing_published(tree)


def test_a_key_may_be_stored_outside_the_tree(tree: FakeTree) -> None:
    tree.take_own_key().rename(tree.root.parent / "safe.pem")
    settings = tree.brand.directory / "brand.toml"
    text = settings.read_text().replace("trust/private/secure-boot.pem", "../../../../safe.pem")
    settings.write_text(text)
    tree.git("commit", "-qam", "Keep the key elsewhere")
    assert cut(tree.request("beta"), tree.effects()).version == Version(324, 1, 0)


@pytest.mark.costly
def test_a_new_secure_boot_key_signs_everything_again(tree: FakeTree) -> None:
    private = tree.take_own_key()
    first = cut(tree.request(), tree.effects())
    pair = generate_key_pair("other", NOW)
    private.write_bytes(pair[0])
    tree.brand.keys.secure_boot_certificate.write_bytes(pair[1])
    tree.git("commit", "-qam", "Another key")
    cut(tree.request(version=first.version, repository=tree.root.parent / "other"), tree.effects())
    assert tree.git("log", "-1", "--format=%s") == "Sign the UKI of 324.0.0"


def test_a_key_that_does_not_match_the_certificate_is_refused(tree: FakeTree) -> None:
    private = tree.take_own_key()
    private.write_bytes(generate_key_pair("other", NOW)[0])
    with pytest.raises(WrongCertificateError, match="does not match the certificate"):
        cut(tree.request(), tree.effects())
    assert tree.git("status", "--porcelain") == ""
    assert_nothing_published(tree)


def test_a_der_certificate_is_accepted(tree: FakeTree) -> None:
    tree.take_own_key()
    path = tree.brand.keys.secure_boot_certificate
    path.write_bytes(load_certificate(path).public_bytes(Encoding.DER))
    tree.git("commit", "-qam", "Export the certificate as DER")
    assert cut(tree.request("beta"), tree.effects()).version == Version(324, 1, 0)
    path.write_text("-----BEGIN CERTIFICATE-----")
    with pytest.raises(WrongCertificateError, match="does not contain a certificate"):
        load_certificate(path)


def test_promotion_does_not_change_the_manifest(tree: FakeTree) -> None:
    request = tree.request()
    result = cut(request, tree.effects())
    change = promote(request.repository, FIRST, "alpha", "beta", NOW)
    offer = change.state.channel("beta").require(FIRST)
    assert offer.manifest.sha256 == result.manifest.digest


def test_git_failures_raise_git_error(tree: FakeTree, tmp_path: Path) -> None:
    with pytest.raises(GitError, match="git: "):
        WorkTree(tmp_path).head()


def test_missing_signing_keys_are_detected_before_publishing(tree: FakeTree) -> None:
    request = tree.request()
    keys = request.repository.keys.path
    for name in ("artifacts-1", "alpha-1"):
        (keys / f"private/{name}.pem").unlink()
        with pytest.raises(ReleaseError):
            cut(tree.request(keys=KeyDirectory(keys, lambda what: what)), tree.effects())
        assert_nothing_published(tree)


@pytest.mark.parametrize("name", ["alpha-1", "online-1"])
def test_replaced_keys_are_detected_before_building(tree: FakeTree, name: str) -> None:
    path = tree.request().repository.keys.path
    (path / f"private/{name}.pem").unlink()
    generate(path / f"private/{name}.pem")
    effects = replace(tree.effects(), build=lambda _: pytest.fail("it was built"))
    with pytest.raises(ThresholdError, match="do not meet the threshold of"):
        cut(tree.request(keys=KeyDirectory(path, lambda what: what)), effects)
    assert_nothing_published(tree)
