"""Tests of a channel that a brand adds to an existing repository and keyring."""

import datetime
import re
import shutil
from dataclasses import replace

import pytest

from cli.options.release_options import now
from cli.testkit import call
from release.manifest import Policy
from release.repository import Repository, add
from release.rules.policy import QualificationPolicy
from release.rules.result import Outcome
from release.signing.keys import KeysError, generate_keyring
from release.signing.keys.keyring import parse_keyring
from release.signing.keys.setup import make_test_keyring
from release.source_tree.versions import FILE
from release.testkit import channel_of, make_keys, make_release
from release.workflows.hotfix.carry import with_lines
from release.workflows.hotfix.errors import HotfixError
from release.workflows.hotfix.testkit import LINE
from release.workflows.qualify.verdict import Verdict
from services.lib.release.version import Version
from services.update_server.repository import reader
from services.update_server.repository.location import Location
from tools.brand import BrandError, Line, load_for_image
from tools.brand.image_files import render_files

BRAND = "os/brands/strake/brand.toml"


@pytest.mark.costly
def test_a_long_term_line_beside_stable(vendor, tmp_path, monkeypatch):
    tree, git = vendor.tree, vendor.tree.git
    monkeypatch.setattr(
        "release.workflows.qualify.runner.execute", lambda *_: Verdict(Outcome.PASSED)
    )
    # The keys move into git, where they change after the release.
    trust = tree.brand.directory / "trust"
    (trust / "private/secure-boot.pem").rename(tmp_path / "keys/private/secure-boot.pem")
    shutil.rmtree(trust)
    (tmp_path / "keys").rename(trust)
    (tmp_path / "keys").symlink_to(trust)
    assert "there is no channel lts2027" in vendor.refused("cut lts2027")
    assert "add a table [channels.lts2027]" in vendor.refused("keys add-channel lts2027")
    assert "such as lts2027" in vendor.refused("keys add-channel lts-2027")
    vendor.commit("Define a line", BRAND, (tree.root / BRAND).read_text() + LINE)
    assert "keys add-channel lts2027" in vendor.refused("cut lts2027")
    assert "keys sign --key targets-1" in vendor.run("keys add-channel lts2027")
    vendor.run("keys gate --checks short")
    vendor.run("keys sign --key targets-1")
    own = 'name = "till"\ncommand = ["true"]\nchannel = "lts2027"\n'
    keyring = f"{(trust / 'keyring.toml').read_text()}\n[[qualification.check]]\n{own}"
    vendor.commit("Give it a key", "os/brands/strake/trust/keyring.toml", keyring)
    vendor.run("refresh")
    assert "hotfix stable --channel lts2027" in vendor.refused("hotfix lts2027")

    def cut(channel):
        done = vendor.json(f"cut {channel}")
        files = render_files(*load_for_image(tree.brand.directory, tree.root / FILE))
        assert f"GROUP={channel}\n".encode() in files["usr/share/coreos/update.conf"]
        is_line = channel == "lts2027"
        assert (b'SUPPORT_END="2030-07-01"' in files["usr/lib/os-release"]) == is_line
        assert ("till" in [each["name"] for each in done["qualification"]["checks"]]) == is_line
        return done["version"]

    vendor.run("hotfix stable --channel lts2027")
    assert cut("lts2027") == "324.2.0"
    assert "cannot go back to stable" in vendor.refused("cut stable")
    assert "would follow lts2027" in vendor.refused("promote 324.2.0 lts2027 stable")
    git("switch", "-q", "main")
    vendor.run("hotfix stable")
    assert cut("stable") == "324.2.1"
    vendor.run("hotfix lts2027")
    vendor.commit("Fix the line", "fix")
    assert cut("lts2027") == "324.2.2"
    git("switch", "-q", "main")
    assert "stable 324.2.1 lacks what lts2027 has in 324.2.2" in vendor.run("channels")
    vendor.next_day()
    vendor.run("cut alpha")
    assert "325.2.0 is another line" in vendor.refused("cut lts2027")

    vendor.now += datetime.timedelta(days=80)
    assert "lts2027" in vendor.run("refresh --keep-days 2")
    vendor.now += datetime.timedelta(days=3)
    assert "removed" in vendor.run("refresh --keep-days 2")
    assert list(tmp_path.glob("repository/targets/lts2027/324.2.0/*.root"))
    seen = channel_of(tree.request().repository, "lts2027", vendor.now)
    assert [str(each.version) for each in seen.offers] == ["324.2.2", "324.2.0"]
    page = (tmp_path / "repository/index.html").read_text()
    assert "Get Strake 324.2.1" in page
    assert "for lts2027</dt><dd>Up to and including 30 June 2030" in page
    vendor.now = vendor.now.replace(year=2031)
    assert "lts2027 has had no support since 2030-07-01" in vendor.run("channels")
    ring = tree.keys().keyring
    keys = tuple(key for key in ring.keys if "lts2027" not in key.roles)
    (trust / "keyring.toml").write_text(
        replace(ring, keys=keys, lines=(), days={}, thresholds={}, qualification=None).render()
    )
    assert "cannot be removed" in vendor.refused("keys rotate")


def test_every_reader_knows_the_channel(tmp_path, monkeypatch):
    keys = tmp_path / "keys"
    ring = generate_keyring(keys, 1, 1, "", lines=["longterm2027"])
    repository = Repository(tmp_path / "repository", make_keys(keys, now(), ring))
    release = make_release(tmp_path, Version(324, 2, 0), repository.keys)
    add(repository, release, "longterm2027", Policy(), now())
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    monkeypatch.setenv("STRAKE_KEYS", "keys")
    monkeypatch.setenv("STRAKE_REPOSITORY", "repository")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    for words in (
        "log --oneline",
        "channels",
        "export oci stick --channel longterm2027",
        "verify stick",
    ):
        done = call(*words.split())
        assert re.search(r"longterm2027 +324\.2\.0", done.output), (done.output, done.exception)
    served = reader.read(Location(str(tmp_path / "repository")), None, tmp_path, now().timestamp())
    assert "longterm2027" in served.channels
    assert "longterm2027" in call("withdraw", "324.2.0", "--why", "broken").output


@pytest.mark.parametrize("name", ["lts-2027", "LTS", "2027", "lts_27", "targets", "keys", "x" * 25])
def test_names_that_machines_cannot_read(name):
    keyring = replace(make_test_keyring(QualificationPolicy()), lines=(name,))
    with pytest.raises(KeysError, match="cannot follow|reserved"):
        parse_keyring(keyring.render(), "keyring.toml")
    with pytest.raises((BrandError, HotfixError), match="cannot follow|reserved"):
        with_lines(f'[channels.{name}]\nurl = "https://a.example"\n', {})


def test_a_changed_definition_replaces_the_old_one():
    before = '[channels]\nalpha = "a"\n[channels.lts]\nurl = "https://old"\n\n[text]\nmotd = ""\n'
    lines = {"lts": Line("https://new", datetime.date(2031, 1, 1))}
    after = with_lines(before, lines)
    assert after.endswith(
        'motd = ""\n\n[channels.lts]\nurl = "https://new"\nsupport_end = 2031-01-01\n'
    )
    assert with_lines(after, lines) == after
    with pytest.raises(HotfixError, match="cannot be replaced"):
        with_lines('[channels]\nlts = {url = "https://old"}\n', lines)
