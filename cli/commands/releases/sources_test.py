"""`bump`, `cut`, `reproduce` and `sources` together, against local Debian archives."""

import datetime
import hashlib
import json
import re
import shutil
import sys
import tarfile

import pytest

from cli.testkit import call, ok, small_tree, stub_slow_operations
from release.assurance.audit.testkit import with_wheel
from release.branding.brand.hold_check import HoldCheck
from release.branding.brand.holds import HoldError
from release.repository import collect_garbage, withdraw
from release.repository.bucket.testkit_memory import public_url
from release.source_tree.git import WorkTree
from release.workflows.bump.testkit import copy_world, make_world
from release.workflows.cut.testkit import FIRST, NOW
from tests.harness.programs import programs
from tools.debian import commands, fetch, lock, testkit

VERSION = "324.0.0"


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", f"{programs('resolve')}:/usr/bin:/bin")
        with testkit.signing_key(tmp_path_factory.mktemp("key")) as key:
            world = make_world(tmp_path_factory.mktemp("world"), key)
            for archive in (world.old, world.new):
                archive.valid_for = None
                archive.publish(key)
            yield world


@pytest.fixture
def world(template, tmp_path, monkeypatch):
    made = copy_world(template, tmp_path)
    monkeypatch.setattr("cli.testkit.make_tree", lambda _: made.tree)
    small_tree(tmp_path, monkeypatch)
    # The fake build's SBOM lists other packages than this lock.
    monkeypatch.setattr(sys.modules["release.workflows.cut.cut"], "_check", lambda *_: ())
    for module in ("system.bump", "system.packages", "releases.hotfix", "releases.sources"):
        monkeypatch.setattr(f"cli.commands.{module}.repo_root", lambda: made.tree.root)
    for module in ("cut", "sources", "reproduce_release"):
        monkeypatch.setattr(f"cli.commands.releases.{module}.now", lambda: NOW)
    monkeypatch.setenv("STRAKE_KEYS", str(tmp_path / "keys"))
    monkeypatch.setenv("STRAKE_REPOSITORY", str(tmp_path / "repository"))
    monkeypatch.setenv("STRAKE_DEBIAN_MIRROR", str(made.old.root))
    monkeypatch.delenv("STRAKE_MIRROR", raising=False)
    return made


@pytest.mark.costly
def test_a_release_can_be_rebuilt_after_debian_deleted_its_packages(world, tmp_path, monkeypatch):
    locked = lock.load(commands.lock_path(world.tree.root)).packages
    packages = [each for each in locked if each.sets != ("vm",)]
    shutil.rmtree(world.tree.store)  # as after a build on another host
    assert "warning" not in ok("cut", "alpha").stderr
    for gone in (world.old.root, world.tree.store):
        shutil.rmtree(gone)
    env = {"STRAKE_MIRROR": str(tmp_path / "repository/.packages"), "HOME": "/nonexistent"}
    assert len(fetch.ensure(packages, tmp_path / "other-store", env=env)) == len(packages)
    stub_slow_operations(monkeypatch)
    assert f"took {len(packages)} packages from" in ok("reproduce", VERSION).stderr
    assert len(fetch.ensure(packages, world.tree.store)) == len(packages)
    shutil.rmtree(world.tree.store)
    shutil.rmtree(tmp_path / "repository/.packages")
    assert "cannot be rebuilt from the archive" in ok("cut", "alpha").stderr


@pytest.mark.costly
def test_the_sources_are_complete_stored_once_and_published(world, tmp_path):
    world.tree.write("os/brands/other/plans.txt", "secret")
    world.tree.write("os/brands/strake/keys/own.pem", "-----BEGIN EC PRIVATE KEY-----")
    world.tree.write("os/brands/strake/audit.toml", '[feeds]\ndebian = "https://a:b@example.org"')
    world.tree.git("add", "-A")
    world.tree.git("commit", "-qm", "Add another brand")
    ok("cut", "alpha")
    ok("cut", "alpha")
    assert ok("sources", VERSION, "--publish").stderr.endswith(": complete\n")
    shutil.rmtree(world.old.root)
    ok("sources", "324.0.1", "--publish")
    first, second = (tmp_path / "repository/sources" / each for each in (VERSION, "324.0.1"))
    assert {path.name for path in (first / "debian").iterdir()} == {
        f"{name}_1"
        for name in "bash curl glibc golang libold linux linux-signed-amd64 openssl podman".split()
    }
    for line in (first / "SHA256SUMS").read_text().splitlines():
        digest, name = line.split()
        assert hashlib.sha256((first / name).read_bytes()).hexdigest() == digest
        assert not name.startswith("debian/") or (first / name).samefile(second / name)
    assert (first / "kernel/config").read_text().endswith("\nCONFIG_NFS_FS=m\n")
    with tarfile.open(first / f"strake_{VERSION}.tar.gz") as tar:
        names = [name.partition("/")[2] for name in tar.getnames()]
    assert {"os/brands/strake/brand.toml", "os/brands/strake/keys/test-secure-boot.key"} <= {*names}
    assert not [name for name in names if "/other/" in name or name.endswith("own.pem")]
    assert "os/brands/strake/audit.toml" not in names
    (signed,) = (tmp_path / "repository/targets").rglob(f"*strake_{VERSION}-sources.json")
    assert signed.read_bytes() == (first / "sources.json").read_bytes()


@pytest.mark.costly
def test_gaps_are_listed_and_fail_the_command_until_accepted_or_filled(world, tmp_path):
    ok("cut", "alpha")
    pool, out = world.old.root / "debian/pool/main", tmp_path / "out"
    (pool / "bash_1.dsc").rename(tmp_path / "bash_1.dsc")
    done = call("sources", VERSION, str(out))
    assert done.stdout == "missing: bash 1: bash_1.dsc: the mirror does not have it\n"
    assert "1 component" in done.exception.message
    assert not (out / VERSION).exists()
    index = json.loads(ok("sources", VERSION, out, "--accept-gaps", "--json").stdout)
    assert (index["complete"], index["gaps"][0]["file"]) == (False, "bash_1.dsc")
    assert "<h2>Missing</h2>" in (out / VERSION / "index.html").read_text()
    # The package moves, as it does from the security archive at a point release.
    shutil.copytree(pool, pool.with_name("moved"))
    (tmp_path / "bash_1.dsc").rename(pool.with_name("moved") / "bash_1.dsc")
    world.old.sources = [{**each, "Directory": "pool/moved"} for each in world.old.sources]
    world.old.publish(world.key)
    assert json.loads(ok("sources", VERSION, out, "--json").stdout)["complete"]
    (out / VERSION / "sources.json").unlink()
    assert "does not hold the sources" in call("sources", VERSION, str(out)).exception.message


@pytest.mark.costly
def test_a_release_without_a_source_lock_is_resolved_late(world, tmp_path):
    world.tree.git("rm", "-q", "os/packages/sources.lock")
    world.tree.git("commit", "-qm", "Be an older release")
    ok("cut", "alpha")
    world.old.sources = [each for each in world.old.sources if each["Package"] != "golang"]
    world.old.valid_for = datetime.timedelta(seconds=1)  # A snapshot's indices have expired.
    world.old.publish(world.key)
    done = ok("sources", VERSION, tmp_path / "out", "--accept-gaps")
    assert done.stdout == "missing: golang 1: the mirror does not list this version\n"


@pytest.mark.costly
def test_bump_builds_boots_and_reports(world, monkeypatch):
    built, problems = [], ["sshd failed"]
    monkeypatch.setenv("STRAKE_DEBIAN_MIRROR", str(world.new.root))
    monkeypatch.setattr("cli.commands.system.bump._build", lambda _, targets: built.extend(targets))
    monkeypatch.setattr("cli.commands.system.bump.boot_problems", lambda _: problems)
    monkeypatch.setattr("cli.commands.system.bump.run", lambda *_, **__: None)
    before = world.snapshot()
    assert "sshd failed" in call("bump").exception.message
    assert world.snapshot() == before
    assert {"os/image:strake", "os/image:metal", "os/image:docker-sysext"} <= set(built)
    assert "os/image/formats:qcow2" not in built
    problems.clear()
    bumped = ok("bump", "--only", "bash", "openssl", "--json")
    assert "committed: Update " in bumped.stderr
    found = json.loads(bumped.stdout)
    assert [each["name"] for each in found["changes"]] == ["bash", "libssl3", "openssl"]
    assert found["commit"] == world.tree.git("rev-parse", "HEAD")
    assert "no update for bash" in ok("bump", "--only", "bash").stderr
    assert "write --only bash" in call("bump", "bash").output
    line = ok("bump", "--only", "kernel", "--daily", "cron").stdout
    assert line.startswith(f"17 5 * * * {world.tree.root}/strake bump --brand strake")
    assert line.endswith(" --only kernel\n")


@pytest.mark.costly
def test_a_downgrade_is_refused_before_the_build(world):
    update = world.bump("openssl").commit
    ok("cut", "alpha")
    world.tree.git("revert", "--no-edit", update)
    world.tree.built.clear()
    before = world.snapshot()
    assert "openssl would go back from 2 to 1" in call("cut", "alpha").exception.message
    assert (world.tree.built, world.snapshot()) == ([], before)
    ok("cut", "alpha", "--waive", "package:*", "--why", "It is slow", "--dry-run")


@pytest.mark.costly
def test_the_sources_of_wheels_are_verified_and_outlive_the_index(world, tmp_path, monkeypatch):
    world.tree.overrides["sbom-cyclonedx"] = with_wheel(b'{"components": []}', "tuf", "6.0")
    ok("cut", "alpha")
    link = f"../../tuf-6.0.tar.gz#sha256={hashlib.sha256(b'source').hexdigest()}"
    served = {"simple/tuf/": f'<a href="{link}">tuf</a>'.encode(), "tuf-6.0.tar.gz": b"other"}
    out = tmp_path / "out"
    with public_url(served.get) as url:
        monkeypatch.setenv("PIP_INDEX_URL", f"{url}/simple")
        assert "missing: Python package tuf 6.0" in call("sources", VERSION, str(out)).stdout
        served["tuf-6.0.tar.gz"] = b"source"
        ok("sources", VERSION, out)
        served.clear()
        ok("sources", VERSION, out)
    assert (out / VERSION / "python/tuf_6.0/tuf-6.0.tar.gz").read_bytes() == b"source"


@pytest.mark.costly
def test_a_withdrawn_release_still_has_its_sources(world, tmp_path):
    ok("cut", "alpha")
    repository = world.tree.request().repository
    withdraw(repository, FIRST, "It is bad.", NOW)
    for days in (0, 15):
        collect_garbage(repository, NOW + datetime.timedelta(days=days))
    assert ok("sources", VERSION, tmp_path / "out").stderr.endswith(": complete\n")


def hold_text(package):
    return f'[[hold]]\npackage = "{package}"\nversion = "1"\nreason = "x"\nexpires = 2999-01-01\n'


def commit_holds(world, text, brand="strake"):
    world.tree.write(f"os/brands/{brand}/holds.toml", text)
    world.tree.git("add", "-A")
    world.tree.git("commit", "-qm", "Change the holds")


def test_lock_changes_nothing_with_a_misnamed_hold(world, monkeypatch):
    commit_holds(world, hold_text("opensl"))
    monkeypatch.setenv("STRAKE_DEBIAN_MIRROR", str(world.new.root))
    before = world.snapshot()
    assert "did you mean openssl" in call("lock").exception.hint
    assert world.snapshot() == before


def test_an_update_does_not_get_past_a_hold(world, tmp_path):
    world.bump()
    check, bases = HoldCheck(tmp_path, print, tmp_path), WorkTree(world.tree.root)
    for name in ("opensl", "golang", "libold", "kernel"):
        (tmp_path / "holds.toml").write_text(hold_text(name))
        with pytest.raises(HoldError, match=name):
            check.require_base(bases, "HEAD^", "HEAD")
    check.require_base(bases, "HEAD", "HEAD^")
    commit_holds(world, hold_text("openssl"))
    for command in (["bump"], ["cut", "alpha", "--dry-run"], ["lock", "--keep-versions"]):
        assert "has openssl 2, but openssl is held at 1" in str(call(*command).exception)


@pytest.mark.costly
def test_a_hotfix_needs_the_newer_holds_of_every_brand(world):
    shutil.copytree(world.tree.brand.directory, world.tree.brand.directory.with_name("other"))
    commit_holds(world, hold_text("openssl"), "other")
    ok("cut", "alpha")
    ok("hotfix", "alpha")
    world.tree.git("switch", "main")
    commit_holds(world, hold_text("glibc"), "other")
    world.tree.git("switch", "-")
    for command in (["bump"], ["cut", "alpha"], ["lock"]):
        assert "lacks a hold of the main branch: glibc" in str(call(*command).exception)
    world.tree.git("switch", "main")
    ok("hotfix", "alpha")
    assert world.bump("openssl").commit
    commit_holds(world, "", "other")
    assert world.bump("glibc").commit


def test_commands_say_that_a_release_was_withdrawn(world):
    ok("cut", "alpha")
    ok("withdraw", VERSION, "--why", "It is bad.")
    assert "was withdrawn" in ok("sources", VERSION, "--publish").stderr
    assert "was withdrawn" in str(call("reproduce", VERSION, "--status").exception)


@pytest.mark.costly
def test_a_hotfix_keeps_its_own_holds_and_decisions(world):
    ok("cut", "alpha")
    ok("hotfix", "alpha")
    commit_holds(world, hold_text("glibcc"))
    assert "is named 'glibcc'" in str(call("bump", "--only", "curl").exception)
    decision = '[[decision]]\nid = "CVE-2026-1000"\npackage = "bash"\n'
    decision += 'status = "affected"\nreason = "x"\n'
    world.tree.write("os/brands/strake/audit.toml", decision)
    commit_holds(world, hold_text("glibc"))
    directory = world.tree.brand.directory
    for current in (hold_text("bash"), ""):
        world.tree.git("switch", "main")
        commit_holds(world, current)
        ok("hotfix", "alpha")
        assert (directory / "holds.toml").read_text() == f"{current}\n{hold_text('glibc')}"
        assert (directory / "audit.toml").read_text() == decision


@pytest.mark.costly
def test_a_hold_that_arrives_during_a_cut_stops_it(world, tmp_path, monkeypatch):
    git, origin = world.tree.git, str(tmp_path / "origin.git")
    world.bump()
    git("clone", "-q", "--bare", ".", origin)
    git("remote", "add", "origin", origin)
    git("switch", "-c", "hold")
    commit_holds(world, hold_text("openssl"))
    git("switch", "main")
    monkeypatch.setattr(
        "cli.commands.releases.cut._archive", lambda *_: git("push", "origin", "hold:main")
    )
    assert "this release has openssl 2" in str(call("cut", "alpha", "--push").exception)
    assert world.tree.request().repository.state() is None


def test_brand_lock_keeps_what_another_brand_holds(world, monkeypatch):
    ok("brand", "new", "acme")
    path = world.tree.root / "os/brands/acme/brand.toml"
    text = re.sub(r"(?m)^packages = .*\n", "", path.read_text())
    path.write_text(text.replace("[add]\n", '[add]\npackages = ["htop"]\n'))
    ok("brand", "lock", "acme")
    commit_holds(world, hold_text("htop"))
    monkeypatch.setenv("STRAKE_DEBIAN_MIRROR", str(world.new.root))
    ok("brand", "lock", "acme")
    assert lock.load(path.with_name("packages.lock")).packages[0].version == "1"
