"""The release commands on a repository in a bucket, with fake builds."""

import json
import shutil

import pytest

from cli.testkit import call, small_tree, stub_slow_operations
from release.bucket import path_at
from release.bucket.testkit_memory import Connection, public_url
from release.cut.testkit import NOW
from release.repository import Repository
from release.repository.public import NotPublicError
from release.serve.testkit import serving
from services.lib.http.client import Client

ONE, TWO = "324.0.0", "324.0.1"


@pytest.fixture
def tree(tmp_path, monkeypatch):
    made = small_tree(tmp_path, monkeypatch)
    modules = ("cut", "channels", "repository", "reproduce_release", "verify", "export_oci")
    for module in (*(f"commands.{each}" for each in modules), "repository_reader"):
        monkeypatch.setattr(f"cli.{module}.now", lambda: NOW)
    monkeypatch.setenv("STRAKE_KEYS", str(tmp_path / "keys"))
    monkeypatch.setenv("STRAKE_REPOSITORY", str(tmp_path / "repository"))
    return made


@pytest.fixture
def bucket(monkeypatch):
    """The URL of an empty repository, and its public URL."""
    connection = Connection()
    monkeypatch.setattr("release.bucket.providers.connect", lambda *_: connection)
    with public_url(connection.path().bucket.read) as url:
        yield "s3://test/os", f"{url}/os"


def ok(*words):
    done = call(*map(str, words))
    if done.exception:
        raise AssertionError(done.output) from done.exception
    return done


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
    assert "retention has removed" in ok("verify").stdout
    assert "were removed" in (top / f"releases/alpha/{ONE}.html").read_text()
    assert "damaged" not in (top / "index.html").read_text()
    assert "honours conditional writes" in ok("repository", "check").stdout

    with serving(Repository(top, tree.request().repository.keys)) as server:
        assert server.watch.wait().report.good
        assert TWO.encode() in Client(proxies={}).read(server.url, 1 << 20)
        assert b"timestamp" in Client(proxies={}).read(f"{server.url}metadata/timestamp.json", 9999)

    ok("repository", "configure", "--public-url", f"{public}/wrong")
    failed = call("withdraw", TWO, "--why", "It is broken").exception
    assert isinstance(failed, NotPublicError)
    assert failed.message.startswith("the change is published, but machines cannot update")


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
    monkeypatch.setattr("cli.release_options.repo_root", lambda: tmp_path)
    done = call(*words.split())
    assert done.exit_code != 0
    assert cause in f"{done.output}{done.exception}"
    assert list(tmp_path.iterdir()) == []
