"""Updates from one local archive to another, which has none of the old versions."""

import json
import shutil
import tomllib
from dataclasses import replace
from functools import partial

import pytest

from release.branding.brand import create, holds, lock_packages
from release.branding.brand import packages as brand_packages
from release.repository import Store
from release.repository.bucket.testkit_memory import Connection
from release.source_tree.git import GitError, WorkTree
from release.workflows.bump import reviews
from release.workflows.bump.errors import BumpError
from release.workflows.bump.run import Request, SideEffects, bump
from release.workflows.bump.testkit import copy_world, make_world
from release.workflows.hotfix import commits
from release.workflows.sources import archive
from tests.harness.programs import programs
from tools.buildsystem.pants import BuildError
from tools.debian import commands, lock, sources, testkit
from tools.debian.errors import PackageError
from tools.debian.store import blob_path


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", f"{programs('resolve')}:/usr/bin:/bin")
        with testkit.signing_key(tmp_path_factory.mktemp("key")) as key:
            yield make_world(tmp_path_factory.mktemp("world"), key)


@pytest.fixture
def world(template, tmp_path):
    return copy_world(template, tmp_path)


def moved(result):
    return {each.name for each in result.report.changes}


def test_everything_is_updated_checked_and_committed_with_a_report(world):
    result = world.bump(check=lambda root: (root / "inventory.json").write_text("{}"))
    tree = world.tree
    assert world.checked == [world.versions()]
    assert world.versions()["bash"] == "2"
    assert (tree.git("status", "--porcelain"), tree.git("rev-parse", "HEAD")) == ("", result.commit)
    assert tree.git("ls-files", "inventory.json")
    message = tree.git("log", "-1", "--format=%B")
    for line in (
        "bash 1 -> 2",
        "Updated build and test tools:\n  gcc 1 -> 2",
        "libnew 2 in image, for curl",
        "Removed:\n  libold 1",
        "openssl: CVE-2026-0002",
        "for a brand's packages:\n  curl: postinst",
    ):
        assert line in message
    assert "-echo 1\n+echo 2" in result.report.text(diffs=True)
    assert result.report.compiles_kernel
    plain = tomllib.loads((tree.root / reviews.FILE).read_text())["no_script"]
    assert ("libnew" in plain, "libold" in plain) == (True, False)
    locked = sources.load(tree.root / "os/packages/sources.lock")
    assert {"golang 2", "openssl 2"} <= {str(each.source) for each in locked.sources if each.files}
    notices = json.loads((tree.root / "os/packages/notices.json").read_text())
    assert notices["texts"] == {"golang 2": "Copyright golang 2", "linux 2": "Copyright linux 2"}
    known = result.report.with_fixes(
        lambda *change: ["CVE-1"] if change == ("golang", "1", "2") else []
    )
    assert "podman: CVE-1" in known.text()
    before = world.snapshot()
    assert world.bump().commit == ""
    assert (world.snapshot(), len(world.checked)) == (before, 1)


KERNEL = {"linux-source-6", "linux-image-amd64", "linux-image-6.1", "linux-image-6.2"}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (["libssl3"], {"openssl", "libssl3"}),
        (["glibc", "golang"], {"libc6", "podman"}),
        (["kernel"], KERNEL),
        (["curl"], {"curl", "libc6", "libnew", "libold"}),
    ],
)
def test_only_the_named_packages_and_what_they_need_move(world, names, expected):
    path = world.tree.root / "os/packages/packages.lock"
    before = lock.load(path)
    result = world.bump(*names)
    after = lock.load(path)
    assert moved(result) == expected
    assert {each.name for each in set(before.packages) ^ set(after.packages)} == expected
    assert after.dates["kbuild"] == before.dates["kbuild"]
    assert result.report.compiles_kernel == (expected == KERNEL)
    assert ("libc6 1 -> 2 (curl 2 needs libc6 (>= 2))" in result.report.text()) == ("curl" in names)


def test_deleted_packages_come_from_the_archive_of_a_cut(world):
    tree, repository = world.tree, Store(world.tree.root.parent / "repository")
    (qemu,) = lock.load(tree.root / "os/packages/packages.lock").subset("vm")
    blob_path(tree.store, qemu.sha256).unlink()
    assert archive.save(tree.root, tree.brand, repository, tree.store, env=world.env) == ()
    shutil.rmtree(tree.store)
    repository.directory.rename(hidden := repository.directory.with_name("hidden"))
    with pytest.raises(PackageError, match="neither the mirror nor the cache has bash 1"):
        world.bump("openssl")
    hidden.rename(repository.directory)
    report = world.bump("openssl").report
    assert report.subject() == "Update openssl, qemu"
    assert "qemu 1 -> 2 (the locked version is gone)" in report.text()


def refuse_commits(world):
    hook = world.tree.root / ".git/hooks/pre-commit"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text("#!/bin/sh\nexit 1\n")
    hook.chmod(0o755)


@pytest.mark.costly
@pytest.mark.parametrize("error", [BuildError("no"), KeyboardInterrupt(), GitError("hook")])
def test_a_failure_leaves_the_tree_unchanged(world, error):
    def check(root):
        assert world.snapshot() == before, "even SIGKILL leaves nothing behind"
        (root / "inventory.json").write_text("{}")
        if not isinstance(error, GitError):
            raise error

    refuse_commits(world)
    world.tree.write(str(reviews.FILE), "# Mine.\n" + (world.tree.root / reviews.FILE).read_text())
    before = world.snapshot()
    with pytest.raises(type(error)):
        world.bump(check=check)
    assert world.snapshot() == before


def test_a_commit_during_the_build_is_not_built_upon(world):
    with pytest.raises(BumpError, match="changed during the update"):
        world.bump(check=lambda _: world.tree.git("commit", "--allow-empty", "-m", "Other"))
    assert world.versions()["bash"] == "1"


def test_a_new_script_must_be_reviewed(world):
    world.new.add("bash", version="3", scripts={"preinst": "adduser x\n"})
    world.new.publish(world.key)
    with pytest.raises(BumpError, match=r"maintainer scripts of bash$"):
        world.bump("bash")
    text = (world.tree.root / reviews.FILE).read_text()
    world.tree.write(str(reviews.FILE), f'{text}bash = "sysusers.d has x"\n')
    result = world.bump("bash")
    assert "does not list 1 source package: bash 3" in result.report.text()
    assert world.tree.git("status", "--porcelain") == ""
    assert "bash" not in tomllib.loads((world.tree.root / reviews.FILE).read_text())["no_script"]


@pytest.mark.costly
def test_refusals_and_a_dry_run_change_nothing(world):
    world.bump("bash")
    before = world.snapshot()
    with pytest.raises(BumpError, match="opensl") as raised:
        world.bump("opensl")
    assert "did you mean openssl" in raised.value.render()
    assert "gcc" in moved(world.bump(dry_run=True))
    world.mirror = world.old
    with pytest.raises(BumpError, match="older versions than the lock: bash 2 -> 1"):
        world.bump()
    assert (world.snapshot(), len(world.checked)) == (before, 1)
    world.tree.write("notes.txt", "")
    with pytest.raises(BumpError, match=r"uncommitted changes: notes\.txt"):
        world.bump()


@pytest.mark.costly
def test_a_product_updates_only_its_own_packages(world):
    tree = world.tree
    settings = tree.brand.directory / "brand.toml"
    settings.write_text(settings.read_text().replace("[add]\n", '[add]\npackages = ["htop"]\n'))
    tree.git("commit", "-qam", "Add htop")
    world.mirror = world.old
    assert moved(world.bump()) == {"htop"}
    world.mirror, before = world.new, world.versions()
    with pytest.raises(BumpError, match="a product cannot update libssl3, openssl"):
        world.bump("openssl", frozen_base=True)
    assert moved(world.bump("bash")) == {"bash"}
    assert moved(world.bump(frozen_base=True)) == {"htop"}
    assert world.versions() == {**before, "bash": "2"}
    assert not brand_packages.lock_is_stale(tree.root, tree.brand)
    (own,) = sources.load(tree.brand.directory / sources.FILE).sources
    assert str(own.source) == "htop 2"


@pytest.mark.costly
@pytest.mark.parametrize("in_bucket", [False, True])
def test_a_hotfix_needs_only_what_its_brand_has_archived(world, in_bucket):
    tree, place = world.tree, world.tree.root.parent
    repository = Store(Connection().path() if in_bucket else place / "repository")
    other = shutil.copytree(tree.brand.directory, tree.brand.directory.with_name("other"))
    text = (other / "brand.toml").read_text()
    (other / "brand.toml").write_text(text.replace("[add]\n", '[add]\npackages = ["htop"]\n'))
    (tree.brand.directory / "brand.toml").write_text(text.replace('"metal", ', ""))
    tree.git("add", "-A")
    tree.git("commit", "-q", "-m", "Have two brands")
    world.mirror = world.old
    world.bump()
    shutil.rmtree(tree.store)
    env = world.env | {"XDG_CACHE_HOME": str(place / "cache")}
    assert archive.save(tree.root, tree.brand, repository, tree.store, env=env) == ()
    shutil.rmtree(tree.store, ignore_errors=True)
    world.mirror = world.new
    tree.git("switch", "-q", "-c", "hotfix/stable-324.0.0")
    request = Request(
        tree.root, tree.name, repository.directory, tree.store, place / "scratch", ["openssl"]
    )
    result = bump(request, SideEffects(world.catalogue, lambda *_: None, lambda _: None))
    assert result.commit == tree.git("rev-parse", "hotfix/stable-324.0.0")
    assert {"openssl", "linux-image-amd64", "htop"} <= moved(result)
    assert moved(result).isdisjoint({"bash", "libc6", "linux-source-6"})
    assert commits.missing(WorkTree(tree.root), result.commit, "main", tree.name) == []


def hold(world, package, expires="2999-01-01"):
    text = f'[[hold]]\npackage = "{package}"\nversion = "1"\nreason = "It crashes."\n'
    text += f"expires = {expires}\n"
    world.tree.write("os/brands/strake/holds.toml", text)
    world.tree.git("add", "-A")
    world.tree.git("commit", "-qm", "Hold")


@pytest.mark.costly
def test_a_hold_keeps_a_package_and_what_needs_its_update_until_it_expires(world):
    hold(world, "glibcc")
    with pytest.raises(holds.HoldError, match=r"holds\.toml: no locked package"):
        world.bump("curl")
    hold(world, "glibc")
    for name in ("libc6", "curl"):
        with pytest.raises(BumpError, match="glibc is held at 1 until 2999-01-01"):
            world.bump(name)
    text = world.bump().report.text()
    assert [world.versions()[name] for name in ("libc6", "curl", "bash")] == ["1", "1", "2"]
    assert "It crashes." in text
    assert "curl 1, not 2, for the hold on glibc" in text
    tree = world.tree
    packages = lock.load(commands.lock_path(tree.root)).packages
    held = partial(holds.kept, holds.load([tree.brand.directory]), packages)
    assert not commands.lock(
        tree.root, tree.store, env=world.env, now=testkit.NOW, held=held
    ).changes
    hold(world, "glibc", "2001-01-01")
    assert "expired on 2001-01-01" in world.bump().report.text()
    assert world.versions()["libc6"] == "2"
    hold(world, "libc6")
    newer = lock.load(commands.lock_path(tree.root)).packages
    with pytest.raises(holds.HoldError, match="libc6 is held"):
        holds.refuse_moved(holds.load([tree.brand.directory]), packages, newer)


def test_a_brand_adds_a_package_and_keeps_its_other_versions(world, monkeypatch):
    root, store = world.tree.root, world.tree.store
    brand = create(root, "acme")
    for mirror, names in ((world.old, ("htop",)), (world.new, ("htop", "qemu"))):
        world.mirror = mirror
        catalogue = world.catalogue(root)
        with monkeypatch.context() as patch:
            patch.setenv("STRAKE_DEBIAN_MIRROR", str(mirror.root))
            patch.setattr(commands, "open_catalogue", lambda *_, found=catalogue, **__: found)
            locked = lock_packages(
                root, store, replace(brand, packages=names), print, keep_versions=True
            )
    assert {package.name: package.version for package in locked.packages} == {
        "htop": "1",
        "qemu": "2",
    }


def test_a_held_library_is_not_replaced(world, monkeypatch):
    hold(world, "libold")
    assert not moved(world.bump(dry_run=True)) & {"libold", "curl"}
    monkeypatch.setattr("tools.debian.hold.kept_back", lambda *_: {"libold": "libold"})
    with pytest.raises(BumpError, match="would remove libold"):
        world.bump()


def test_the_error_for_a_lost_package_names_its_hold(world):
    hold(world, "bash")
    shutil.rmtree(world.tree.store)
    with pytest.raises(BumpError, match="cache has bash 1, but bash is held"):
        world.bump()
