import copy
import hashlib
import json
import os
from collections.abc import Callable
from pathlib import Path

import pytest
from tuf.api.metadata import Targets

from release.assurance.verify import Report, Selection, verify
from release.errors import ReleaseError
from release.manifest import Policy, Release, load_manifest
from release.repository import DeltaGenerator, Payload, RefusedError, Repository, add, promote
from release.repository.edit import Edit
from release.repository.resign import require_trusted_signature, resign
from release.signing.keys.testkeys import make_test_signer
from release.signing.sigstore import KeySigner, keyless_signer, sign_release
from release.testkit import (
    NOW,
    ONE,
    THREE,
    TWO,
    make_keys,
    make_release,
    make_repository,
    make_statement,
    pinned_root,
)
from services.lib import trust
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import target_path
from tests.harness.mocks.sigstore import FakeSigstore, serve
from tests.harness.mocks.sigstore.authority import IdentityProvider


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    return make_repository(tmp_path)


def _verify(repository: Repository, selection: Selection | None = None) -> Report:
    directory = repository.store.directory
    scratch = directory.parent / "scratch"
    scratch.mkdir(exist_ok=True)
    source = trust.Source.at(str(directory))
    root = pinned_root(repository.keys)
    with trust.session(scratch / "cache", root, source, NOW) as session:
        return verify(session, str(directory), selection or Selection(), scratch)


def _add(repository: Repository, release: Release) -> None:
    add(repository, release, "alpha", Policy(), NOW)


def test_delta_digests_are_verified(repository: Repository, tmp_path: Path) -> None:
    def make(old: Payload, new: Payload, path: Path) -> str:
        path.write_bytes(b"difference")
        return "cd" * 32

    for version in (ONE, TWO):
        release = make_release(tmp_path, version, repository.keys)
        add(repository, release, "alpha", Policy(), NOW, delta_generator=DeltaGenerator(make))
    report = _verify(repository)
    assert report.good
    assert report.releases[0].deltas == ((ONE, len(b"difference")),)
    published = next(repository.store.targets.rglob("*.difference"))
    published.write_bytes(b"d1fference")
    (problem,) = _verify(repository).problems
    assert problem.path == f"alpha/{TWO}/from-{ONE}.difference"
    assert "wrong digest" in problem.message


def test_deltas_are_applied(repository: Repository, tmp_path: Path) -> None:
    """A delta is reported if it gives the wrong result or if its source cannot apply deltas."""

    def make(old: Payload, new: Payload, path: Path) -> str:
        path.write_bytes(b"from " + old.uki.read_bytes()[:18])
        return "cd" * 32

    def apply(old: Payload, new: Payload, path: Path) -> str | None:
        assert path.read_bytes() == b"from " + old.uki.read_bytes()[:18]
        if new.version == THREE and old.version == TWO:
            raise ReleaseError("it leads to another root slot")
        return "cd" * 32 if new.version == THREE else None

    for version in (ONE, TWO, THREE):
        release = make_release(tmp_path, version, repository.keys)
        add(repository, release, "alpha", Policy(), NOW, delta_generator=DeltaGenerator(make))
    directory = repository.store.directory
    source, root = trust.Source.at(str(directory)), pinned_root(repository.keys)
    (tmp_path / "scratch").mkdir()
    with trust.session(tmp_path / "cache", root, source, NOW) as session:
        found = verify(session, str(directory), Selection(), tmp_path / "scratch", apply=apply)
    assert [(each.path.rpartition("/")[2], each.message) for each in found.problems] == [
        (f"from-{TWO}.difference", "it leads to another root slot"),
        (f"from-{ONE}.difference", f"machines that run {ONE} cannot apply deltas"),
    ]


def test_a_good_repository(repository: Repository, tmp_path: Path) -> None:
    for version in (ONE, TWO):
        _add(repository, make_release(tmp_path, version, repository.keys))
    promote(repository, ONE, "alpha", "beta", NOW)
    report = _verify(repository)
    assert report.good
    assert [(each.channel, each.version) for each in report.releases] == [
        ("alpha", TWO),
        ("alpha", ONE),
        ("beta", ONE),
    ]
    disk = report.releases[0].files[-1]
    assert disk.signed
    assert disk.predicate_types == ("https://slsa.dev/provenance/v1",)
    document = report.as_json()
    assert json.loads(json.dumps(document)) == document
    newest = _verify(repository, Selection(newest=True))
    assert [each.version for each in newest.releases] == [TWO, ONE]
    assert [each.channel for each in _verify(repository, Selection(("beta",))).releases] == ["beta"]


def test_progress_adds_up(repository: Repository, tmp_path: Path) -> None:
    _add(repository, make_release(tmp_path, ONE, repository.keys))
    promote(repository, ONE, "alpha", "beta", NOW)
    totals: list[int] = []
    done: list[int] = []
    directory = repository.store.directory
    source = trust.Source.at(str(directory))
    with trust.session(tmp_path / "c", pinned_root(repository.keys), source, NOW) as session:
        verify(session, str(directory), Selection(), tmp_path, totals.append, done.append)
    assert totals == [sum(done)]


def test_unknown_channels_and_versions(repository: Repository, tmp_path: Path) -> None:
    assert _verify(repository).releases == ()
    _add(repository, make_release(tmp_path, ONE, repository.keys))
    with pytest.raises(trust.NotFoundError, match="version 325.0.0 is not in"):
        _verify(repository, Selection(version=TWO))
    with pytest.raises(trust.NotFoundError, match="no channel gamma"):
        _verify(repository, Selection(("gamma",)))
    assert _verify(repository, Selection(("beta",))).releases == ()


def _file(repository: Repository, name: str) -> Path:
    return next(repository.store.targets.glob(f"alpha/*/*.{name}"))


def _truncate(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:-1])


def _flip(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[5] ^= 1
    path.write_bytes(data)


def _endless(path: Path) -> None:
    path.unlink()
    path.symlink_to("/dev/zero")


def _pipe(path: Path) -> None:
    path.unlink()
    os.mkfifo(path)


def _lengthen(path: Path) -> None:
    with path.open("ab") as file:
        file.write(bytes(3 << 20))


@pytest.mark.costly
@pytest.mark.parametrize(
    ("name", "damage", "message"),
    [
        pytest.param("strake.efi", _endless, "not a file", id="endless device"),
        pytest.param("strake.efi", _pipe, "not a file", id="pipe that nobody writes to"),
        pytest.param("strake.efi", _lengthen, "is larger than the expected", id="longer file"),
        pytest.param(MANIFEST, _endless, "not a file", id="manifest from a device"),
        pytest.param("strake.efi.sigstore.json", _pipe, "not a file", id="signature from a pipe"),
        pytest.param("strake.efi", _truncate, "bytes instead of", id="truncated file"),
        pytest.param("strake.efi", _flip, "wrong digest", id="flipped bit"),
        pytest.param("strake.efi", Path.unlink, "No such file", id="lost file"),
        pytest.param(MANIFEST, _flip, "wrong digest", id="manifest"),
        pytest.param("strake.efi.sigstore.json", _flip, "wrong digest", id="signature"),
        pytest.param("provenance.sigstore.json", _truncate, "truncated", id="statement"),
    ],
)
def test_damage_on_the_server(
    repository: Repository,
    tmp_path: Path,
    name: str,
    damage: Callable[[Path], None],
    message: str,
) -> None:
    _add(repository, make_release(tmp_path, ONE, repository.keys))
    damage(_file(repository, name))
    report = _verify(repository)
    assert not report.good
    problems = [f"{each.path} {each.message}" for each in report.problems]
    assert any(name in line and message in line for line in problems), problems
    assert not any("\n" in line for line in problems)
    assert not any(each.message.startswith(each.path) for each in report.problems)


@pytest.mark.costly
@pytest.mark.parametrize("damage", [_truncate, _flip, Path.unlink], ids=["cut", "flip", "lost"])
@pytest.mark.parametrize("role", ["alpha", f"alpha-{ONE}", "targets", "snapshot", "root"])
def test_damaged_metadata_is_detected_despite_a_cached_copy(
    repository: Repository, tmp_path: Path, role: str, damage: Callable[[Path], None]
) -> None:
    _add(repository, make_release(tmp_path, ONE, repository.keys))
    assert _verify(repository).good
    path = max(repository.store.metadata.glob(f"*.{role}.json"))
    damage(path)
    (problem,) = _verify(repository).metadata
    assert problem.path == f"metadata/{path.name}"


def _unsigned(release: Release) -> None:
    assert release.statements
    (release.statements / "strake.efi.sigstore.json").unlink()


def _signed_by_a_stranger(release: Release) -> None:
    assert release.statements
    signer = KeySigner(make_test_signer("artifacts-1"))
    bundle = signer.sign_digest(load_manifest(release.directory).by_kind("uki").sha256)
    (release.statements / "strake.efi.sigstore.json").write_bytes(bundle)


def _signatures_swapped(release: Release) -> None:
    assert release.statements
    one, two = (
        release.statements / f"{name}.sigstore.json" for name in ("strake.efi", "strake.raw.zst")
    )
    data = one.read_bytes()
    one.write_bytes(two.read_bytes())
    two.write_bytes(data)


def _no_bundle(release: Release) -> None:
    assert release.statements
    (release.statements / "note.txt").write_text("x")


def _malformed_bundle(release: Release) -> None:
    assert release.statements
    (release.statements / "note.sigstore.json").write_text("x")


@pytest.mark.parametrize(
    ("corrupt", "message"),
    [
        pytest.param(_unsigned, "strake.efi is not signed", id="unsigned"),
        pytest.param(_signed_by_a_stranger, "does not name", id="untrusted signer"),
        pytest.param(_signatures_swapped, "signature of another file", id="swapped signatures"),
        pytest.param(_no_bundle, "neither in the manifest nor a signature", id="extra file"),
        pytest.param(_malformed_bundle, "not JSON", id="malformed bundle"),
    ],
)
def test_releases_with_bad_signatures(
    repository: Repository, tmp_path: Path, corrupt: Callable[[Release], None], message: str
) -> None:
    """The TUF metadata is valid. The artifact signatures are a second line of defence."""
    release = make_release(tmp_path, ONE, repository.keys)
    corrupt(release)
    _add(repository, release)
    problems = [f"{each.path} {each.message}" for each in _verify(repository).problems]
    assert any(message in line for line in problems), problems


@pytest.mark.parametrize(
    ("subjects", "message"),
    [
        pytest.param(
            {"strake.efi": "00" * 32}, "has a different digest for strake.efi", id="other digest"
        ),
        pytest.param({"else": "00" * 32}, "has no subject in this release", id="other files"),
    ],
)
def test_statements_with_wrong_subjects(
    repository: Repository, tmp_path: Path, subjects: dict[str, str], message: str
) -> None:
    release = make_release(tmp_path, ONE, repository.keys)
    assert release.statements
    signer = KeySigner(repository.keys.signers("artifacts")[0])
    bundle = signer.sign_statement(make_statement(subjects))
    (release.statements / "provenance.sigstore.json").write_bytes(bundle)
    _add(repository, release)
    (problem,) = _verify(repository).problems
    assert message in problem.message


def test_a_keyless_release(tmp_path: Path) -> None:
    """The TUF metadata authorizes the identity, and verification needs no sigstore services."""
    workflow = "https://example.com/acme/os/release.yml@refs/heads/main"
    folder = tmp_path / "keys"
    with serve(FakeSigstore()) as instance:
        folder.mkdir()
        (folder / "trusted_root.json").write_text(json.dumps(instance.trusted_root()))
        keys = make_keys(folder)
        keyring = folder / "keyring.toml"
        keyring.write_text(
            f'{keyring.read_text()}\n[keyless]\nissuer = "{IdentityProvider.ISSUER}"\n'
            f'identity = "{workflow}"\ntrusted_root = "trusted_root.json"\n'
        )
        keys = type(keys)(folder, lambda _: "")
        keys.draft(NOW)
        keys.sign(keys.ceremony_keys())
        release = make_release(tmp_path, ONE, keys)
        token = instance.identities.token(workflow)
        assert release.statements
        subjects = {
            path.name: hashlib.sha256(path.read_bytes()).hexdigest()
            for path in release.directory.iterdir()
        }
        with keyless_signer(token, instance.trust_config()) as signer:
            sign_release(
                load_manifest(release.directory),
                {"provenance": make_statement(subjects)},
                signer,
                release.statements,
            )
    repository = Repository(tmp_path / "repository", keys)
    _add(repository, release)
    report = _verify(repository)
    assert report.good, list(report.problems)
    assert all(file.signed for file in report.releases[0].files)
    assert resign(repository, (), NOW) == []

    keyring.write_text(keyring.read_text().replace("acme/os", "acme/renamed"))
    keys = type(keys)(folder, lambda _: "")
    keys.draft(NOW)
    keys.sign(keys.ceremony_keys())
    repository = Repository(tmp_path / "repository", keys)
    state = repository.state()
    assert state
    with pytest.raises(RefusedError, match="keyless identity that is no longer trusted"):
        require_trusted_signature(repository, state, "alpha", ONE)
    resign(repository, (), NOW)
    assert _verify(repository).good


def _lists_less(alpha: Targets, files: Targets) -> None:
    del files.targets[target_path("alpha", ONE, "strake.raw.zst")]


def _lists_another(alpha: Targets, files: Targets) -> None:
    files.targets[target_path("alpha", ONE, "strake.raw.zst")].hashes["sha256"] = "00" * 32


def _offers_another_slot(alpha: Targets, files: Targets) -> None:
    (manifest,) = alpha.targets.values()
    manifest.unrecognized_fields["custom"]["strake"]["slot"]["sha256"] = "00" * 32


@pytest.mark.parametrize(
    ("change", "message"),
    [
        pytest.param(_lists_less, "strake.raw.zst is in the manifest but not", id="missing"),
        pytest.param(_lists_another, "strake.raw.zst has a different digest", id="another file"),
        pytest.param(_offers_another_slot, "lists a different slot", id="another slot"),
    ],
)
def test_metadata_that_contradicts_the_manifest(
    repository: Repository,
    tmp_path: Path,
    change: Callable[[Targets, Targets], None],
    message: str,
) -> None:
    """The metadata is validly signed, but disagrees with the signed manifest."""
    _add(repository, make_release(tmp_path, ONE, repository.keys))
    with repository.store.transaction() as transaction:
        edit = Edit(repository.store, repository.keys, transaction, NOW)
        names = ("alpha", f"alpha-{ONE}")
        alpha, files = (copy.deepcopy(edit.state.roles[name].signed) for name in names)
        change(alpha, files)
        for name, content in zip(names, (alpha, files), strict=True):
            edit.set(name, content)
        edit.publish()
    problems = [f"{each.path} {each.message}" for each in _verify(repository).problems]
    assert any(message in line for line in problems), problems
