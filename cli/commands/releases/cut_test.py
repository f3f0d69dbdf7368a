"""Tests of `cut`, `reproduce`, `diff` and `brand` against a small source tree."""

import io
import json
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from cli.options.rebuilders import rebuilders
from cli.testkit import call, small_tree
from release.assurance.audit.testkit import cyclonedx, with_driver
from release.assurance.rebuilds import Store, report, statement
from release.assurance.rebuilds.published import find
from release.publishing.serve.testkit import serving
from release.signing.keys.source import generate, open_signer
from release.signing.sigstore import KeySigner
from release.signing.sigstore.trusted import release_signers
from release.source_tree.versions import load
from release.workflows.cut.testkit import NOW, FakeTree
from services.lib.errors import StrakeError
from tools.modules.testkit import brand_with


@pytest.fixture
def tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeTree:
    made = small_tree(tmp_path, monkeypatch)
    for module in ("cut", "reproduce_release"):
        monkeypatch.setattr(f"cli.commands.releases.{module}.now", lambda: NOW)
    monkeypatch.setenv("STRAKE_KEYS", str(tmp_path / "keys"))
    monkeypatch.setenv("STRAKE_REPOSITORY", str(tmp_path / "repository"))
    return made


def test_a_verbose_cut_prints_a_table(tree: FakeTree) -> None:
    done = call("cut", "alpha", "--verbose")
    assert done.exception is None, done.output
    lines = done.stdout.splitlines()
    assert lines[0].split() == ["artifact", "bytes"]
    assert max(map(len, lines)) <= 80
    assert "not reproduced yet: ./strake reproduce 324.0.0 --repository " in done.stderr
    (slot,) = (line.split() for line in lines if line.startswith("strake_324.0.0.root "))
    assert len(slot) == 2
    assert "checks passed: identity, digests, verity" in done.stdout
    assert "skipped for this channel: keys, boot" in done.stdout
    assert "324.0.0 is in alpha" in done.stderr


def test_a_rebuild_shows_in_the_status(tree: FakeTree, tmp_path: Path) -> None:
    cut = json.loads(call("cut", "alpha", "--json").stdout)
    assert {each["reproduced"] for each in cut["artifacts"]} == {0}
    short = call("reproduce", "324.0.0", "--status")
    assert short.exit_code == 1
    assert "fewer than 1 rebuilders" in short.stderr
    request = tree.request()
    digests = {each["name"]: each["sha256"] for each in cut["artifacts"]}
    signer = KeySigner(request.repository.keys.signers("artifacts")[0])
    keys = request.repository.keys
    found = find(request.repository, load(tree.root).version, rebuilders(None, keys))
    rebuild_report = report(found.manifest, found.commit, "https://me", digests, NOW)
    Store(request.repository.store.directory).add(
        found.manifest.version, signer.sign_statement(statement(rebuild_report))
    )
    own = call("reproduce", "324.0.0", "--status")
    assert own.exit_code == 1 and "an artifacts key has signed is not counted" in own.stderr
    assert call("verify", "--reproduced-by", "1").exit_code == 1

    (tmp_path / "trusted").mkdir()
    generate(tmp_path / "other.pem")
    other = open_signer("file:other.pem", tmp_path, str)
    (tmp_path / "trusted/other.pem").write_text(other.public_key.keyval["public"])
    Store(request.repository.store.directory).add(
        found.manifest.version, KeySigner(other).sign_statement(statement(rebuild_report))
    )
    status = ("reproduce", "324.0.0", "--status", "--rebuilders", str(tmp_path / "trusted"))
    done = call(*status)
    assert done.exit_code == 0, done.output
    assert "1 of 1 required" in done.stdout
    assert call(*status, "--threshold", "2").exit_code == 1


def test_diff_shows_an_unreleased_driver(tree: FakeTree) -> None:
    assert call("cut", "alpha").exception is None
    brand_with(tree.brand.directory, '[[kernel_module]]\nname = "fan"\n')
    tree.overrides["sbom-cyclonedx"] = with_driver(cyclonedx([]), "fan", "fan-dkms", "2.1")
    done = call("diff")
    assert "Kernel modules (1)\n  + fan: 2.1, " in done.stdout, done.exception


@pytest.mark.costly
def test_diff_of_two_cuts(tree: FakeTree, tmp_path: Path) -> None:
    for _ in range(2):
        assert call("cut", "alpha").exception is None
    done = call("diff", "324.0.0", "324.0.1")
    assert done.exception is None, done.output
    assert done.stdout.startswith("Strake 324.0.0 -> Strake 324.0.1\n")
    assert "~ bash: 324.0.0 -> 324.0.1" in done.stdout
    assert "update download: 10 bytes (published delta)" in done.stdout
    back = json.loads(call("diff", "324.0.1", "324.0.0", "--json").stdout)["update"]
    assert back["bytes"] > 4096
    assert not back["published"]
    page = tmp_path / "page.html"
    call("diff", "324.0.0", "324.0.1", "--html", str(page))
    assert "<h2>Strake 324.0.0 → 324.0.1</h2>" in page.read_text()
    assert json.loads(call("diff", "324.0.0", "324.0.0", "--json").stdout)["packages"] == []
    for words in (["diff", "324.0.0", "999.0.0"], ["reproduce", "999.0.0"]):
        refused = call(*words).exception
        assert isinstance(refused, StrakeError)
        assert "no channel contains 999.0.0" in refused.message


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["cut", "alpha", "--version", "1.2"], "'1.2' is not a version"),
        (["diff", "324.0.0", "999.0.0"], "no repository in"),
        (["reproduce", "999.0.0"], "no repository in"),
        (["brand", "new", "strake"], "cannot be the name of a brand"),
        (["cut", "alpha", "--brand", "nobody"], "there is no brand nobody"),
    ],
)
def test_errors_are_one_line(tree: FakeTree, words: list[str], message: str) -> None:
    done = call(*words)
    assert isinstance(done.exception, StrakeError)
    assert message in done.exception.message
    assert "\n" not in done.exception.message


def test_a_new_brand_can_be_cut(tree: FakeTree, monkeypatch: pytest.MonkeyPatch) -> None:
    made = call("brand", "new", "acme")
    assert made.exception is None, made.output
    folder = tree.root / "os/brands/acme"
    assert (folder / "trust/1.root.json").is_file()
    assert tree.git("status", "--porcelain") == "?? os/brands/acme/"
    dirty = call("cut", "alpha", "--brand", "acme")
    assert isinstance(dirty.exception, StrakeError)
    assert "uncommitted changes: os/brands/acme/" in dirty.exception.message


def acme_builds(tree: FakeTree, issue: str) -> Callable[..., None]:
    """Return a fake build that writes Acme's image with `issue` in /etc/issue."""

    def build(*targets: str) -> None:
        assert targets == ("os/brands/acme:tree", "os/brands/acme:image")
        for target, file in (("tree", "root.tar"), ("image", "strake.efi"), ("image", "root.slot")):
            path = tree.root / "dist/os.brands.acme" / target / file
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(b"strake" if file == "root.slot" else b"Acme")
        with tarfile.open(tree.root / "dist/os.brands.acme/tree/root.tar", "w") as archive:
            member = tarfile.TarInfo("etc/issue")
            member.size = len(issue)
            archive.addfile(member, io.BytesIO(issue.encode()))

    return build


def test_a_brand_is_checked(tree: FakeTree, monkeypatch: pytest.MonkeyPatch) -> None:
    call("brand", "new", "acme")
    monkeypatch.setattr("cli.commands.system.brand.run_build", acme_builds(tree, "Acme"))
    clean = call("brand", "check", "acme")
    assert clean.exit_code == 0, clean.output
    assert clean.stdout == "Acme has no trace of strake\n"
    monkeypatch.setattr("cli.commands.system.brand.run_build", acme_builds(tree, "Strake inside"))
    left = call("brand", "check", "acme")
    assert left.exit_code == 1
    assert left.stdout == "/etc/issue: …Strake inside…\n"
    assert left.stderr.startswith("building the images of Acme")
    assert left.stderr.endswith("\nerror: 1 problem in Acme\n")


def _more_packages(folder: Path) -> None:
    path = folder / "brand.toml"
    path.write_text(path.read_text().replace("packages = []", 'packages = ["vim-tiny"]'))


def _mask_a_unit(folder: Path) -> None:
    (folder / "overlay/usr/lib/systemd/x.timer").symlink_to("/dev/null")


def _fragment(folder: Path, name: str, named: bool = True) -> None:
    """Add a kernel config fragment, and list it in brand.toml if it is `named`."""
    (folder / name).parent.mkdir(exist_ok=True)
    (folder / name).write_text("CONFIG_CUSE=y  # devices made by programs\n")
    path, line = folder / "brand.toml", "kernel_fragments = []"
    text = path.read_text().replace('flavors = ["metal"]', 'flavors = ["lean"]')
    path.write_text(text.replace(line, f'kernel_fragments = ["{name}"]') if named else text)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("change", "fault"),
    [
        (_more_packages, "packages.lock does not match brand.toml: ./strake brand lock"),
        (
            lambda folder: _fragment(folder, "kernel.d/1.config", named=False),
            "kernel.d/1.config exists, but is not listed in kernel_fragments",
        ),
        (
            lambda folder: _fragment(folder, "more.config"),
            "more.config is listed, but only kernel.d/*.config files are built",
        ),
        (_mask_a_unit, "overlay/usr/lib/systemd/x.timer is a symlink"),
    ],
)
def test_an_inconsistent_brand_is_rejected(
    tree: FakeTree,
    monkeypatch: pytest.MonkeyPatch,
    change: Callable[[Path], None],
    fault: str,
) -> None:
    call("brand", "new", "acme")
    change(tree.root / "os/brands/acme")
    monkeypatch.setattr("cli.commands.system.brand.run_build", lambda *_: pytest.fail("it builds"))
    done = call("brand", "check", "acme")
    assert done.exit_code == 1
    assert fault in done.stdout
    tree.git("add", "-A")
    tree.git("commit", "-q", "-m", "Add Acme")
    refused = call("cut", "alpha", "--brand", "acme")
    assert isinstance(refused.exception, StrakeError)
    assert refused.exception.message.startswith(
        "the build of Acme would omit part of the brand:\n  "
    )
    assert fault in refused.exception.message
    assert tree.git("log", "-1", "--format=%s").strip() == "Add Acme"


def test_a_differing_rebuild_is_reported_and_kept(
    tree: FakeTree, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    call("cut", "alpha")
    found = find(tree.request().repository, load(tree.root).version, release_signers(tree.keys()))
    digests = {each.name: each.sha256 for each in found.manifest.artifacts}
    worse = digests | {"strake_324.0.0.root": "00" * 32}
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr("cli.commands.releases.reproduce_release.rebuild", lambda *_: worse)
    done = call("reproduce", "324.0.0")
    work = tmp_path / "cache/strake/reproduce/324.0.0"
    assert done.exit_code == 1
    assert done.stderr.splitlines()[-2:] == [
        f"error: 1 of {len(digests)} artifacts were not reproduced: strake_324.0.0.root",
        f"hint: the rebuild is kept in {work}",
    ]
    assert work.is_dir()
    monkeypatch.setattr("cli.commands.releases.reproduce_release.rebuild", lambda *_: digests)
    done = call("reproduce", "324.0.0")
    assert done.exit_code == 0
    assert done.stderr.splitlines()[-1] == f"all {len(digests)} artifacts were reproduced"
    assert not work.exists()


def test_an_outsider_rebuilds_from_a_url(tree, tmp_path, monkeypatch):
    call("cut", "alpha")
    repository = tree.request().repository
    found = find(repository, load(tree.root).version, release_signers(tree.keys()))
    digests, built = {each.name: each.sha256 for each in found.manifest.artifacts}, []
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    monkeypatch.setattr("cli.options.repository_reader.now", lambda: NOW)
    monkeypatch.setattr(
        "cli.commands.releases.reproduce_release.rebuild",
        lambda _, commit, *__: built.append(commit) or digests,
    )
    generate(tmp_path / "me.pem")
    with serving(repository) as server:
        url = ("--repository", f"http://127.0.0.1:{server.server_port}")
        for wrong in ((), ("--status",), ("--key", "file:absent.pem")):
            assert call("reproduce", "324.0.0", *url, *wrong).exit_code
        assert call("reproduce", "325.0.0", *url, "--key", "file:me.pem").exit_code
        assert call("reproduce", "324.0.0", "--key", "file:absent.pem").exit_code
        assert built == []
        done = call("reproduce", "324.0.0", *url, "--key", "file:me.pem", "--json")
    assert done.exit_code == 0, (done.output, done.exception)
    assert built == [found.commit]
    assert {each["same"] for each in json.loads(done.stdout)["artifacts"]} == {True}
    added = call("reproduce", "324.0.0", "--add", "strake_324.0.0-rebuild.sigstore.json")
    assert "1 more statements by unknown keys" in added.stderr


def test_statements_of_other_rebuilders_can_be_added(tree: FakeTree, tmp_path: Path) -> None:
    call("cut", "alpha")
    request = tree.request()
    found = find(request.repository, load(tree.root).version, release_signers(tree.keys()))
    anna = generate(tmp_path / "anna.pem")
    digests = {each.name: each.sha256 for each in found.manifest.artifacts}
    rebuild_report = report(found.manifest, found.commit, "https://anna.example.org", digests, NOW)
    path = tmp_path / "anna.sigstore.json"
    path.write_bytes(KeySigner(anna).sign_statement(statement(rebuild_report)))
    stranger = call("reproduce", "324.0.0", "--add", str(path), "--status")
    assert stranger.exit_code == 1
    assert "1 more statements by unknown keys" in stranger.stderr
    keys = tmp_path / "rebuilders"
    keys.mkdir()
    (keys / "anna.pem").write_text(str(anna.public_key.keyval["public"]))
    known = call("reproduce", "324.0.0", "--status", "--rebuilders", str(keys))
    assert known.exit_code == 0, known.output
    assert "1 of 1 required" in known.stdout
    assert "warning" not in stranger.stderr
    failed = report(found.manifest, found.commit, "https://anna.example.org", {}, NOW)
    path.write_bytes(KeySigner(anna).sign_statement(statement(failed)))
    assert "did not reproduce" in call("reproduce", "324.0.0", "--add", str(path)).stderr


@pytest.mark.costly
@pytest.mark.parametrize(
    ("change", "message"),
    [
        (None, "no statement in"),
        (b"{}", "not a sigstore bundle"),
        (b"x", "not JSON"),
    ],
)
def test_an_invalid_statement_is_rejected(
    tree: FakeTree, tmp_path: Path, change: bytes | None, message: str
) -> None:
    call("cut", "alpha")
    path = tmp_path / "statement"
    if change is not None:
        path.write_bytes(change)
    done = call("reproduce", "324.0.0", "--add", str(path))
    assert isinstance(done.exception, StrakeError)
    assert message in done.exception.message
    assert not (tmp_path / "repository/reproductions").exists()


def test_an_empty_rebuilders_directory_is_an_error(tree: FakeTree, tmp_path: Path) -> None:
    call("cut", "alpha")
    done = call("reproduce", "324.0.0", "--status", "--rebuilders", str(tmp_path / "none"))
    assert isinstance(done.exception, StrakeError)
    assert "no rebuilder keys" in done.exception.message
