import datetime
import errno
import json
import re
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.app import strake
from cli.options.release_options import now
from cli.progress.byte_bar import DelayedProgressBar
from release.assurance.rebuilds import Store, report, statement
from release.manifest import Policy, load_manifest
from release.repository import Repository, add, refresh
from release.signing.keys.source import generate
from release.signing.sigstore import KeySigner
from release.testkit import ONE, TWO, bootable_files, make_keys, make_release
from services.lib.errors import StrakeError
from services.lib.trust import TrustError
from tools.brand import load_brand


@pytest.fixture
def published(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Repository:
    """Create a freshly signed repository with its own keys and two alpha releases."""
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    monkeypatch.setenv("STRAKE_REPOSITORY", "repository")
    monkeypatch.setenv("STRAKE_KEYS", "keys")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr("cli.commands.releases.promote.boot_problems", lambda _: ())
    repository = Repository(tmp_path / "repository", make_keys(tmp_path / "keys", now()))
    refresh(repository, now())
    for version in (ONE, TWO):
        add(
            repository,
            make_release(tmp_path, version, repository.keys, bootable_files(version)),
            "alpha",
            Policy(),
            now(),
        )
    return repository


def _run(*words: str, fails: type[BaseException] | None = None) -> str:
    result = CliRunner().invoke(strake, words)
    if fails is not None:
        assert isinstance(result.exception, fails), (result.output, result.exception)
        return str(result.exception)
    assert result.exit_code == 0, (result.output, result.exception)
    return result.output


def test_promote_roll_out_and_withdraw(published: Repository) -> None:
    assert "alpha     325.0.0" in _run("channels")
    assert "beta      nothing" in _run("channels")
    assert "published 324.0.0 in beta" in _run(
        "promote", "324.0.0", "alpha", "beta", "--rollout", "5"
    )
    table = json.loads(_run("channels", "--json"))
    (offer,) = table["channels"]["beta"]["releases"]
    assert (offer["version"], offer["rollout"]) == ("324.0.0", 5)
    assert "beta offers 324.0.0 to 50 %" in _run("rollout", "324.0.0", "beta", "50")
    (offer,) = json.loads(_run("channels", "--json"))["channels"]["beta"]["releases"]
    assert offer["rollout"] == 50
    assert table["channels"]["stable"]["releases"] == []
    output = _run("withdraw", "324.0.0", "--why", "does not boot")
    assert "withdrawn from alpha, beta" in output
    assert "324.0.0 was withdrawn from beta on" in _run("channels")
    assert "signed timestamp" in _run("refresh")


def test_verify(published: Repository) -> None:
    output = _run("verify", "repository")
    assert output.count("verified") == 2
    document = json.loads(_run("verify", "repository", "--newest", "--json"))
    assert document["good"]
    assert [each["version"] for each in document["releases"]] == ["325.0.0"]
    root = str(published.store.metadata / "1.root.json")
    output = _run("verify", "repository", "--version", "324.0.0", "--root", root)
    files = [line for line in output.splitlines() if line.startswith("  ")]
    assert len(files) > 2
    assert len({line.index(" MB  ") for line in files}) == 1


def test_verify_reports_a_corrupt_file(published: Repository) -> None:
    path = next(published.store.targets.glob("alpha/324.0.0/*.strake.efi"))
    path.write_bytes(b"x")
    result = CliRunner().invoke(strake, ["verify", "repository"])
    assert result.exit_code == 1
    assert "error: alpha/324.0.0/strake.efi has 1 bytes instead of" in result.output
    assert "325.0.0" in result.output


def test_verify_with_a_full_cache_disk(
    published: Repository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error names the cache, because python-tuf does not name the file that failed."""

    def full(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("services.lib.trust.session", full)
    output = _run("verify", "repository", fails=TrustError)
    assert f"the disk of {tmp_path / 'cache'}" in output


def test_verify_detects_a_rollback(published: Repository, tmp_path: Path) -> None:
    """Replayed older metadata is rejected once newer metadata has been seen."""
    timestamp = published.store.metadata / "timestamp.json"
    old = timestamp.read_bytes()
    refresh(published, now())
    _run("verify", "repository")
    timestamp.write_bytes(old)
    assert "older metadata" in _run("verify", "repository", fails=StrakeError)
    assert "verified" in _run("verify", "repository", "--fresh")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("words", "message"),
    [
        pytest.param(("verify", "nowhere"), "no repository in", id="verify nothing"),
        pytest.param(("verify", "http://127.0.0.1:1"), "download failed", id="verify no server"),
        pytest.param(
            ("verify", "repository", "--version", "1.0.0"), "1.0.0 is not in", id="absent"
        ),
        pytest.param(
            ("serve", "repository", "--host", "256.1.1.1"), "cannot listen on", id="serve where"
        ),
        pytest.param(("serve", "nowhere"), "no repository in", id="serve nothing"),
        pytest.param(("channels", "--repository", "nowhere"), "no repository in", id="channels"),
        pytest.param(("promote", "9.0.0", "alpha", "beta"), "alpha does not contain", id="promote"),
        pytest.param(("rollout", "9.0.0", "beta", "5"), "beta does not contain", id="rollout"),
        pytest.param(("promote", "9.0", "alpha", "beta"), "is not a version", id="version"),
        pytest.param(("withdraw", "9.0.0", "--why", "x"), "no channel contains", id="withdraw"),
        pytest.param(("refresh", "--keys", "nowhere"), "no keyring in", id="no keys"),
    ],
)
def test_bad_input_is_one_line(published: Repository, words: tuple[str, ...], message: str) -> None:
    output = _run(*words, fails=StrakeError)
    assert message in output
    assert "\n" not in output


_AT_A_REPOSITORY = {
    "channels": ("channels", "--repository"),
    "promote": ("promote", "324.0.0", "alpha", "beta", "--repository"),
    "rollout": ("rollout", "324.0.0", "alpha", "5", "--repository"),
    "withdraw": ("withdraw", "324.0.0", "--why", "x", "--repository"),
    "refresh": ("refresh", "--repository"),
    "diff": ("diff", "9.0.0", "9.0.1", "--repository"),
    "reproduce": ("reproduce", "324.0.0", "--status", "--repository"),
    "verify": ("verify",),
    "serve": ("serve",),
}
_AT_KEYS = {
    "show": ("keys", "show"),
    "sign": ("keys", "sign", "--all"),
    "rotate": ("keys", "rotate"),
    "init": ("keys", "init"),
    "refresh --keys": ("refresh", "--keys"),
    "channels --keys": ("channels", "--keys"),
    "promote --keys": ("promote", "324.0.0", "alpha", "beta", "--keys"),
}
_BEGIN = {
    "cut": ("cut", "alpha", "--repository"),
    "init --generate": ("keys", "init", "--generate"),
    "init --test": ("keys", "init", "--test"),
}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("words", "place"),
    [
        pytest.param(words, place, id=f"{name}, {place}")
        for commands, places in (
            (_AT_A_REPOSITORY | _AT_KEYS, ("nowhere", "empty", "file", "other")),
            (_BEGIN, ("file", "other")),
        )
        for name, words in commands.items()
        for place in places
    ],
)
def test_a_wrong_directory_is_reported_and_not_modified(
    published: Repository, tmp_path: Path, words: tuple[str, ...], place: str
) -> None:
    (tmp_path / "empty").mkdir()
    (tmp_path / "other/photos").mkdir(parents=True)
    (tmp_path / "file").write_text("text")
    before = sorted(tmp_path.rglob("*"))
    result = CliRunner().invoke(strake, [*words, place])
    if isinstance(result.exception, StrakeError):
        output = result.exception.message
    else:
        assert result.exit_code == 2, (result.output, result.exception)
        output = result.output.splitlines()[-1]
    assert str(tmp_path / place) in output
    assert sorted(tmp_path.rglob("*")) == before


@pytest.mark.parametrize("words", [("cut", "alpha"), ("refresh",)], ids=["cut", "refresh"])
def test_a_missing_timestamp_does_not_start_a_new_repository(
    published: Repository, words: tuple[str, ...]
) -> None:
    _run("rollout", "324.0.0", "alpha", "5", "--repository", str(published.store.directory))
    (published.store.metadata / "timestamp.json").unlink()
    before = sorted(published.store.directory.rglob("*"))
    result = CliRunner().invoke(strake, [*words, "--repository", str(published.store.directory)])
    assert isinstance(result.exception, StrakeError)
    assert "timestamp.json is missing" in result.exception.message
    assert sorted(published.store.directory.rglob("*")) == before


def test_key_ceremony(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    output = _run("keys", "init", "acme", "--generate")
    assert "root 1: INCOMPLETE" in output
    assert "private keys are in" in output
    assert "root 1: INCOMPLETE" in _run("keys", "sign", "acme", "--key", "root-2")
    assert "root 1: complete" in _run("keys", "sign", "acme", "--key", "root-3")
    assert "targets 1: complete" in _run("keys", "sign", "acme", "--all")
    document = json.loads(_run("keys", "show", "acme", "--json"))
    assert [each["complete"] for each in document["documents"]] == [True, True]
    assert not any(key["test"] for key in document["keys"])
    assert "nothing to do" in _run("keys", "rotate", "acme")
    assert "root 2: INCOMPLETE" in _run("keys", "rotate", "acme", "--renew")
    assert "already has root metadata" in _run("keys", "init", "acme", fails=StrakeError)
    assert "already has a keyring" in _run("keys", "init", "acme", "--test", fails=StrakeError)
    assert "no key x" in _run("keys", "sign", "acme", "--key", "x", fails=StrakeError)
    assert CliRunner().invoke(strake, ["keys", "sign", "acme"]).exit_code == 2


def test_test_keys_are_shown_as_such(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    assert "root 1: complete" in _run("keys", "init", "test-keys", "--test")
    assert _run("keys", "show", "test-keys").count("TEST KEY") == 10
    keyring = tmp_path / "test-keys/keyring.toml"
    keyring.write_text(keyring.read_text().replace('"test:alpha-1"', '"file:alpha-1.pem"'))
    assert re.search(r"file:alpha-1.pem +TEST KEY", _run("keys", "show", "test-keys"))


def test_generated_keys_replace_only_test_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    _run("keys", "init", "acme", "--test")
    assert "the test keys were removed" in _run("keys", "init", "acme", "--generate")
    assert "root 1: complete" in _run("keys", "sign", "acme", "--all")
    assert "TEST KEY" not in _run("keys", "show", "acme")
    left = {path.name for path in (tmp_path / "acme/keys").iterdir()}
    assert len(left) == 2  # the keys of artifacts and of test results
    assert "already" in _run("keys", "init", "acme", "--generate", fails=StrakeError)


def test_a_signed_root_is_kept_without_its_keyring(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    _run("keys", "init", "acme", "--generate")
    (tmp_path / "acme/keyring.toml").unlink()
    for words in (["init", "acme", "--generate"], ["init", "acme", "--test"], ["show", "acme"]):
        assert "although it has root metadata" in _run("keys", *words, fails=StrakeError)
    assert not (tmp_path / "acme/keyring.toml").exists()
    assert (tmp_path / "acme/1.root.json").exists()


def test_encrypted_keys_prompt_for_a_passphrase(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    result = CliRunner().invoke(
        strake, ["keys", "init", "acme", "--generate", "--passphrase"], input="sesame\n" * 20
    )
    assert result.exit_code == 0, result.output
    assert b"ENCRYPTED" in (tmp_path / "acme/private/root-1.pem").read_bytes()
    wrong = CliRunner().invoke(strake, ["keys", "sign", "acme", "--key", "root-1"], input="x\n")
    assert isinstance(wrong.exception, StrakeError)
    assert wrong.exception.hint == "is the passphrase right?"


def test_the_default_brand_accepts_generated_keys(tmp_path: Path) -> None:
    brand = shutil.copytree("os/brands/strake", tmp_path / "strake")
    _run("keys", "init", str(brand / "trust"), "--generate")
    assert load_brand(brand).root.is_file()


def test_the_default_brands_metadata_is_fully_signed() -> None:
    """A fresh clone signs alpha releases with these keys."""
    output = _run("keys", "show", "os/brands/strake/trust")
    assert "root 2: complete" in output
    assert "targets 3: complete" in output


def test_short_work_shows_no_progress(capsys: pytest.CaptureFixture[str]) -> None:
    times = iter([0.0, 1.0, 1.9])
    with DelayedProgressBar("reading", clock=lambda: next(times)) as bar:
        bar.set_total(10)
        bar.advance(5)
        bar.advance(5)
    assert capsys.readouterr().err == ""


def test_long_work_shows_progress(capsys: pytest.CaptureFixture[str]) -> None:
    times = iter([0.0, 3.0, 12.0])
    with DelayedProgressBar("reading", clock=lambda: next(times)) as bar:
        bar.set_total(10_000_000)
        bar.advance(1_000_000)
        bar.advance(4_000_000)
    assert capsys.readouterr().err == "reading: 5 MB, 50 %\n"


def test_verify_counts_rebuilders(published: Repository, tmp_path: Path) -> None:
    manifest = load_manifest(tmp_path / "324.0.0")
    digests = {each.name: each.sha256 for each in manifest.artifacts}
    anna, bert = (generate(tmp_path / f"{name}.pem") for name in ("anna", "bert"))
    for signer in (anna, bert):
        output = report(manifest, "c" * 40, "https://example.org", digests, now())
        bundle = KeySigner(signer).sign_statement(statement(output))
        Store(published.store.directory).add(ONE, bundle)
    words = ("verify", "repository", "--version", "324.0.0")
    assert "verified; 2 statements by an unknown key" in _run(*words)
    (tmp_path / "known").mkdir()
    (tmp_path / "known/anna.pem").write_text(str(anna.public_key.keyval["public"]))
    known = (*words, "--rebuilders", "known")
    one = _run(*known, "--reproduced-by", "1")
    assert "verified, reproduced by 1 rebuilder; 1 statement by an unknown key" in one
    two = CliRunner().invoke(strake, (*known, "--reproduced-by", "2"))
    assert two.exit_code == 1
    assert "fewer than 2 trusted rebuilders" in two.output


def test_refresh_collects_unreferenced_files(published: Repository) -> None:
    _run("withdraw", "324.0.0", "alpha", "--why", "does not boot")
    assert "unreferenced files will be removed after 14 days" in _run("refresh")
    assert "kept for 2 days" in _run("refresh", "--keep-days", "1", fails=StrakeError)


def test_jobs_with_one_key_each_recover_expired_channels(published, tmp_path, monkeypatch):
    later = now() + datetime.timedelta(days=100)
    private, away = published.keys.path / "private", tmp_path / "away"
    away.mkdir()

    def job(own, *words, **more):
        others = [f"{name}-1.pem" for name in ("alpha", "beta", "stable") if name != own]
        for name in others:
            (private / name).rename(away / name)
        said = _run("refresh", *words, **more)
        for name in others:
            (away / name).rename(private / name)
        return said

    assert "stable cannot be renewed" in job("alpha", "--channel", "stable", fails=StrakeError)
    monkeypatch.setattr("cli.commands.releases.refresh.now", lambda: later)
    assert "alpha cannot be renewed" in job("", fails=StrakeError)
    assert published.state().timestamp.signed.expires > later
    for name in ("stable", "beta", "alpha"):
        assert f"signed {name}" in job(name, "--channel", name)
    assert "warning" not in job("")
    assert "--channel beta" in _run("refresh", "--channel", "beta", "--daily", "cron")


def test_pages_are_updated_and_their_failure_is_only_a_warning(published: Repository) -> None:
    page = published.store.directory / "index.html"
    assert "not up to date" not in _run("refresh")
    assert "Get Strake 325.0.0" in page.read_text("utf-8")
    _run("withdraw", "325.0.0", "--why", "x")
    assert "Get Strake 324.0.0" in page.read_text("utf-8")
    page.unlink()
    page.mkdir()
    assert "warning: the pages in" in _run("refresh")
