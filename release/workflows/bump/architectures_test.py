"""Updates of a tree whose package list has sets for arm64."""

import pytest

from release.branding.brand import holds
from release.branding.brand import packages as brand_packages
from release.repository import Store
from release.workflows.bump.testkit import copy_world, make_world
from release.workflows.sources import archive
from tests.harness.programs import programs
from tools.debian import commands, lock, sources, testkit
from tools.debian.store import blob_path


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", f"{programs('resolve')}:/usr/bin:/bin")
        with testkit.signing_key(tmp_path_factory.mktemp("key")) as key:
            yield make_world(tmp_path_factory.mktemp("world"), key, arm64=True)


@pytest.fixture
def world(template, tmp_path):
    return copy_world(template, tmp_path)


def locked(world):
    return lock.load(commands.lock_path(world.tree.root, "arm64")).packages


@pytest.mark.costly
def test_unused_packages_are_locked_but_not_downloaded_or_in_the_way(world):
    report = world.bump("openssl").report
    assert report.subject() == "Update openssl"
    assert world.versions()["bash"] == "1"
    # The old versions are gone, and nobody has kept them.
    assert world.versions(architecture="arm64")["bash"] == "2"
    # Only arm64 has the new dependency, so its maintainer scripts had to be looked at.
    stored = [e.name for e in locked(world) if blob_path(world.tree.store, e.sha256).exists()]
    assert stored == ["libnew"]


@pytest.mark.costly
def test_a_brand_with_arm64_archives_its_packages_and_updates_both_kernels(world):
    tree, repository = world.tree, Store(world.tree.root.parent / "repository")
    settings = tree.brand.directory / "brand.toml"
    settings.write_text(settings.read_text().replace("[add]\n", '[add]\npackages = ["htop"]\n'))
    tree.set_architectures("arm64")
    world.mirror = world.old
    assert brand_packages.lock_is_stale(tree.root, tree.brand)
    world.bump()
    assert not brand_packages.lock_is_stale(tree.root, tree.brand)
    (own,) = brand_packages.load_brand_lock(tree.brand, "arm64").packages
    assert (own.name, own.arch) == ("htop", "arm64")
    assert archive.save(tree.root, tree.brand, repository, tree.store, env=world.env) == ()

    world.mirror, before = world.new, world.versions(architecture="arm64")
    report = world.bump("linux-image-amd64").report
    assert world.versions(architecture="arm64") == {**before, "linux-image-arm64": "2"}
    assert "linux-image-arm64:arm64 1 -> 2" in report.text()
    listed = sources.load(commands.lock_path(tree.root, "arm64").with_name(sources.FILE))
    assert listed.packages == sources.fingerprint(locked(world))
    assert "linux-signed-arm64 2" in {str(each.source) for each in listed.sources if each.files}


def test_a_hold_covers_every_architecture_that_still_has_the_package(world):
    tree = world.tree
    text = '[[hold]]\npackage = "linux-image-amd64"\nversion = "1"\nreason = "x"\n'
    tree.write("os/brands/strake/holds.toml", f"{text}expires = 2999-01-01\n")
    tree.git("add", "-A")
    tree.git("commit", "-qm", "Hold")
    native = lock.load(commands.lock_path(tree.root)).packages
    catalogue = world.catalogue(tree.root).for_architecture("arm64")
    arguments = holds.load([tree.brand.directory]), locked(world), catalogue
    assert [kept.name for kept in holds.kept(*arguments, native=native)] == ["linux-image-arm64"]
    assert not holds.kept(*arguments, native=native, is_used=False)
    world.mirror = world.old
    world.catalogue(tree.root).for_architecture("arm64").fetch_available(locked(world))
    world.mirror = world.new
    world.bump()
    assert world.versions(architecture="arm64")["linux-image-arm64"] == "1"
