"""The lock of a brand's DKMS packages, against a local archive."""

import pytest

from release.contents.drivers import lock as module_lock
from release.repository import Store
from release.workflows.bump.errors import BumpError
from release.workflows.bump.testkit import copy_world, make_world
from release.workflows.sources import archive
from tests.harness.programs import programs
from tools.debian import commands, lock, sources, testkit
from tools.modules.testkit import brand_with

TABLE = '[[kernel_module]]\nname = "fan"\npackage = "fan-dkms"\nbuild_packages = ["gcc"]\n'


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    """A tree whose brand has fan-dkms locked against the older archive."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", f"{programs('resolve')}:/usr/bin:/bin")
        with testkit.signing_key(tmp_path_factory.mktemp("key")) as key:
            world = make_world(tmp_path_factory.mktemp("world"), key)
            for version, each in (("1", world.old), ("2", world.new)):
                each.add("fan-dkms", version=version, depends="gcc, libfan")
                each.add("libfan", version=version, depends=f"libc6 (= {version})")
                each.add_source("fan-dkms", version)
                each.publish(key)
            with commands.package_list_path(world.tree.root).open("a") as file:
                file.write('[sets.dkms.packages]\ngcc = ""\nlibc6 = ""\n')
            brand_with(world.tree.brand.directory, TABLE)
            world.tree.git("commit", "-qam", "Add a module")
            world.mirror = world.old
            world.bump()
            world.mirror = world.new
            yield world


@pytest.fixture
def world(template, tmp_path):
    return copy_world(template, tmp_path)


def locked(world):
    return {each.name: each.version for each in module_lock.load(world.tree.brand).packages}


def test_all_packages_are_archived_but_only_the_shipped_one_has_its_source_locked(world):
    tree, repository = world.tree, Store(world.tree.root.parent / "repository")
    assert locked(world) == {"fan-dkms": "1", "gcc": "1", "libfan": "1"}
    path = tree.brand.directory / module_lock.FILE
    (source,) = sources.load(path.with_name(sources.FILE)).sources
    assert (str(source.source), len(source.files)) == ("fan-dkms 1", 3)
    assert archive.save(tree.root, tree.brand, repository, tree.store, env=world.env) == ()
    assert archive.restore(lock.load(path).packages, repository.directory, tree.root / "new") == 3


def test_an_update_of_one_package_keeps_the_others(world):
    assert world.bump("fan-dkms").report.subject() == "Update fan-dkms"
    assert locked(world) == {"fan-dkms": "2", "gcc": "1", "libfan": "1"}
    assert not module_lock.is_stale(world.tree.brand)


@pytest.mark.costly
@pytest.mark.parametrize("name", ["curl", "libfan"])
def test_packages_move_with_those_of_the_base_that_they_are_tied_to(world, name):
    world.bump(name)
    assert (locked(world)["libfan"], world.versions()["libc6"]) == ("2", "2")


@pytest.mark.parametrize("name", ["gcc", "libfan"])
def test_a_product_cannot_update_the_tools_of_its_base(world, name):
    with pytest.raises(BumpError, match="a product cannot update"):
        world.bump(name, frozen_base=True)


def test_a_product_updates_its_dkms_package(world):
    world.bump("fan-dkms", frozen_base=True)
    assert locked(world) == {"fan-dkms": "2", "gcc": "1", "libfan": "1"}


def test_an_unknown_package_makes_the_lock_stale_and_is_named(world):
    tree = world.tree
    brand = brand_with(tree.brand.directory, '[[kernel_module]]\nname = "x"\npackage = "x-dkms"\n')
    assert module_lock.is_stale(brand)
    base = lock.load(commands.lock_path(tree.root))
    with pytest.raises(module_lock.ModulePackagesError, match="there is no package x-dkms"):
        module_lock.resolve(tree.root, brand, base, world.catalogue(tree.root))
