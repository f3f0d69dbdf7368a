import datetime
import json

import pytest
from click.testing import CliRunner

from cli.app import strake
from cli.commands.releases import export_oci
from cli.options.release_options import now
from release.manifest import Policy
from release.repository import add
from release.testkit import ONE, make_release, make_repository
from services.lib.errors import StrakeError


@pytest.fixture(autouse=True)
def _published(tmp_path, monkeypatch):
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    monkeypatch.setenv("STRAKE_REPOSITORY", "repository")
    monkeypatch.setenv("STRAKE_KEYS", "keys")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    repository = make_repository(tmp_path, now())
    add(repository, make_release(tmp_path, ONE, repository.keys), "alpha", Policy(), now())


def run(line):
    return CliRunner().invoke(strake, line.split(), catch_exceptions=False).output


def test_export_verify_and_pass_on_an_old_stick(tmp_path, monkeypatch):
    assert "alpha   324.0.0" in run("export oci stick --channel alpha")
    assert "verified" in run("verify stick")
    assert json.loads(run("export oci stick --channel alpha --json"))["copied_bytes"] == 0
    monkeypatch.setattr(export_oci, "now", lambda: now() + datetime.timedelta(days=60))
    with pytest.raises(StrakeError, match="expired"):
        run("export oci site --repository stick")
    assert not (tmp_path / "site").exists()
    assert "expired on" in run("export oci site --repository stick --accept-expired --updates-only")
    assert "raw.zst 324" not in "".join(p.read_text() for p in tmp_path.glob("site/blobs/*/*"))


def test_a_copy_of_a_stick_keeps_its_filters_and_says_so():
    run("export oci stick --channel alpha --updates-only")
    assert "324.0.0 (--updates-only)" in run("export oci site --repository stick --accept-expired")


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("docker://host/os", "neither"),
        ("oci://host", "not a valid URL"),
        ("stick --since 999.0.0", "no release to export"),
        ("keys/1.root.json", "Not a directory"),
    ],
)
def test_bad_input(words, cause):
    with pytest.raises(StrakeError, match=cause):
        run(f"export oci {words}")
