"""The release commands on a repository in a bucket, with fake builds."""

import datetime
import json
import shutil

import pytest

from cli.options.rebuilders import load_rebuilder_keys
from cli.testkit import call, ok, small_tree, stub_slow_operations
from release.publishing.serve.testkit import serving
from release.repository import DamagedError, RefusedError, Repository
from release.repository.bucket import path_at
from release.repository.bucket.testkit_memory import Connection, public_url
from release.repository.public import NotPublicError
from release.signing.keys import KeyDirectory
from release.testkit import rotate_online_key
from release.workflows.cut.testkit import NOW
from services.lib.errors import StrakeError
from services.lib.http.client import Client
from services.lib.trust.errors import ClockError

ONE, TWO = "324.0.0", "324.0.1"


@pytest.fixture
def tree(tmp_path, monkeypatch):
    made = small_tree(tmp_path, monkeypatch)
    modules = (
        "cut",
        "channels",
        "promote",
        "refresh",
        "repository",
        "reproduce_release",
        "verify",
        "export_oci",
    )
    for module in (*(f"commands.releases.{name}" for name in modules), "options.repository_reader"):
        monkeypatch.setattr(f"cli.{module}.now", lambda: NOW)
    monkeypatch.setenv("STRAKE_KEYS", str(tmp_path / "keys"))
    monkeypatch.setenv("STRAKE_REPOSITORY", str(tmp_path / "repository"))
    return made


@pytest.fixture
def bucket(monkeypatch):
    """The URL of an empty repository, and its public URL."""
    connection = Connection()
    monkeypatch.setattr("release.repository.bucket.providers.connect", lambda *_: connection)
    with public_url(connection.path().bucket.read) as url:
        yield "s3://test/os", f"{url}/os"


@pytest.mark.costly
def test_a_repository_moves_and_every_command_follows(tree, bucket, tmp_path, monkeypatch):
    url, public = bucket
    tree.take_own_key()
    ok("cut", "alpha")
    assert "serves all" in ok("repository", "move", url, "--public-url", public).stdout
    shutil.rmtree(tmp_path / "repository")
    monkeypatch.setenv("STRAKE_REPOSITORY", url)
    top, checked = path_at(url), f"files through {public}"

    for words in (("cut", "alpha"), ("promote", TWO, "alpha", "beta")):
        stderr = ok(*words).stderr
        assert checked in stderr
        assert "warning: the pages" not in stderr
    assert TWO in (top / "index.html").read_text()
    assert (top / "changes/alpha").is_dir()
    assert json.loads(ok("channels", "--json").stdout)["channels"]["beta"]["releases"]
    assert ONE in ok("log").stdout
    assert TWO in ok("diff", ONE, TWO).stdout
    assert ok("verify", public).stdout.count("verified") == 3

    shutil.rmtree(tree.store)  # as in a new CI job
    stub_slow_operations(monkeypatch)
    assert "took 1 package" in ok("reproduce", ONE).stderr
    assert json.loads((top / f"reproductions/{ONE}/index.json").read_text())

    ok("export", "oci", tmp_path / "stick", "--updates-only", "--since", TWO)
    text = ok("verify", tmp_path / "stick").stdout
    assert "the export has left out" in text
    assert f"{ONE}     left out of the export" in text

    assert f"{ONE} in alpha will lose" in ok("repository", "configure", "--keep-releases", 1).stdout
    assert f"retention: {ONE} in alpha" in ok("refresh").stderr
    assert "retention has removed" in ok("verify", "--version", ONE).stdout
    assert "were removed" in (top / f"releases/alpha/{ONE}.html").read_text()
    assert "damaged" not in (top / "index.html").read_text()
    assert "honours conditional writes" in ok("repository", "probe").stdout
    assert json.loads(ok("repository", "probe", "--json").stdout)["files"] > 0
    assert "timestamp" in json.loads(ok("refresh", "--json").stdout)["signed"]

    with serving(Repository(top, tree.request().repository.keys)) as server:
        assert server.watch.wait().report.good
        assert TWO.encode() in Client(proxies={}).read(server.url, 1 << 20)
        assert b"timestamp" in Client(proxies={}).read(f"{server.url}metadata/timestamp.json", 9999)

    ok("repository", "configure", "--public-url", f"{public}/wrong")
    failed = call("withdraw", TWO, "--why", "It is broken").exception
    assert isinstance(failed, NotPublicError)
    assert failed.message.startswith("the change is published, but machines cannot update")


def test_only_the_new_place_takes_changes_after_a_move(tree, bucket, tmp_path):
    url, old = bucket[0], tmp_path / "repository"
    ok("cut", "alpha")
    ok("repository", "move", url)
    for words in (f"withdraw {ONE} --why bad", "refresh", "repository configure --keep-releases 3"):
        error = call(*words.split()).exception
        assert isinstance(error, RefusedError)
        assert f"has moved to {url}" in error.message
    assert f"has moved to {url}" in ok("channels").stderr
    ok("repository", "move", old, "--repository", url)
    ok("refresh")
    assert isinstance(call("refresh", "--repository", url).exception, RefusedError)


def test_a_move_that_has_only_begun_is_not_an_empty_place(tree, bucket):
    top = path_at(bucket[0])
    top.bucket.put((top / ".moved").key, b"0")
    error = call("channels", "--repository", bucket[0]).exception
    assert isinstance(error, DamagedError)
    assert "finish the move" in error.hint


@pytest.mark.costly
def test_a_check_finds_lost_files_and_ignored_ranges(tree, bucket, tmp_path, monkeypatch):
    (url, public), old = bucket, tmp_path / "repository"
    ok("cut", "alpha")
    ok("repository", "move", url, "--public-url", public)
    monkeypatch.setenv("STRAKE_REPOSITORY", url)
    top = path_at(url)
    with public_url(top.bucket.read, ranges=False) as other:
        error = call("repository", "probe", "--public-url", f"{other}/os").exception
    assert "ignores range requests" in error.message
    with public_url(top.bucket.read, open_ranges=False) as other:
        error = call("repository", "probe", "--public-url", f"{other}/os").exception
    assert "DefaultServiceVersion" in error.hint

    lost = next(top.glob("targets/alpha/*/*.efi"))
    lost.unlink()
    assert f"itself has lost {lost}" in call("repository", "probe").exception.message
    copy = old / lost.relative_to(top)
    data = copy.read_bytes()
    copy.write_bytes(b"x" * len(data))
    assert "damaged" in call("repository", "probe", "--restore-from", str(old)).exception.message
    copy.write_bytes(data)
    assert "restored 1 file" in ok("repository", "probe", "--restore-from", old).stdout
    assert lost.read_bytes() == data


@pytest.mark.costly
def test_a_channel_that_is_left_without_images_says_so(tree):
    tree.take_own_key()
    ok("cut", "alpha")
    ok("cut", "alpha")
    assert "no images" in ok("repository", "configure", "--keep-releases", 1).stderr
    ok("refresh")
    assert "removed the images" not in ok("channels").stderr
    assert "removed the images" in ok("withdraw", TWO, "--why", "It is broken").stderr
    assert "removed the images" in ok("channels").stderr


@pytest.mark.costly
def test_a_signature_from_the_future_can_be_replaced(tree, monkeypatch):
    ok("cut", "alpha")
    before = json.loads(ok("channels", "--json").stdout)["expires"]
    with monkeypatch.context() as patch:
        patch.setattr(
            "cli.commands.releases.refresh.now", lambda: NOW + datetime.timedelta(days=80)
        )
        ok("refresh")
    error = call("refresh").exception
    assert isinstance(error, ClockError)
    assert "--trust-clock" in error.command
    ok("refresh", "--trust-clock")
    assert json.loads(ok("channels", "--json").stdout)["expires"] == before
    ok("refresh")
    ok("verify")


def test_a_checkout_from_before_a_rotation_is_told_to_pull(tree, tmp_path):
    ok("cut", "alpha")
    shutil.copytree(tmp_path / "keys", tmp_path / "old")
    rotate_online_key(KeyDirectory(tmp_path / "keys", str), NOW)
    ok("refresh")
    error = call("refresh", "--keys", str(tmp_path / "old")).exception
    assert "were rotated" in error.message
    assert "git pull" in error.hint


def test_a_rebuilders_key_may_end_in_pub(tree, tmp_path):
    pem = tree.request().repository.keys.public_keys("artifacts")[0]
    (folder := tmp_path / "rebuilders").mkdir()
    (folder / "me.pub").write_bytes(pem)
    assert load_rebuilder_keys(folder) == (pem,)
    (folder / "me.pem").write_text("private")
    with pytest.raises(StrakeError, match=r"me\.pem: not a public key"):
        load_rebuilder_keys(folder)


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("cut alpha --repository gcs://acme/os", "cannot use gcs://"),
        ("cut alpha --repository s3://Acme", "not the name of a bucket"),
        ("repository move ftp://acme/os", "cannot use ftp://"),
        ("repository configure --keep-releases 0", "neither a number"),
        ("repository configure --public-url example.org", "must be an HTTP or HTTPS URL"),
        ("channels --repository s3://test/empty", "no repository in s3://test/empty"),
    ],
)
def test_bad_input(bucket, tmp_path, monkeypatch, words, cause):
    monkeypatch.setenv("STRAKE_REPOSITORY", str(tmp_path / "repository"))
    monkeypatch.setattr("cli.options.release_options.repo_root", lambda: tmp_path)
    done = call(*words.split())
    assert done.exit_code != 0
    assert cause in f"{done.output}{done.exception}"
    assert list(tmp_path.iterdir()) == []
