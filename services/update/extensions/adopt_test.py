"""The adoption of published builds that were copied to a machine by hand."""

import errno

import pytest

from services.lib import files, trust
from services.lib.release.version import Version
from services.update.extensions import lists, manage
from services.update.extensions.testkit import ONE, THREE, TWO, World, build

PLACES = [
    "/var/lib/extensions/docker.raw",
    "/var/lib/extensions/acme_324.0.0-docker.raw",
    "/var/lib/extensions/my docker (1).raw",
    "/etc/extensions/docker.raw",
    "/etc/extensions/engine.raw",
]


def copy(world, path=PLACES[1], version=ONE):
    return world.write(path, build(world.directory, "docker", version))


@pytest.mark.costly
@pytest.mark.parametrize("path", PLACES)
def test_the_first_update_from_a_release_that_ignores_extensions(world, path):
    world.make_unaware()
    copy(world, path)
    world.update(TWO)
    assert (world.reboot(), world.build_of("docker")) == (TWO, None)
    assert world.host.path("/run/strake/extensions/enabled/docker").exists()
    manage.sync(world.host, world.connect)
    assert world.build_of("docker") == TWO
    world.roll_back()
    assert (world.reboot(), world.build_of("docker")) == (ONE, ONE)
    world.update(THREE)
    world.reboot()
    manage.sync(world.host, world.connect)
    assert world.build_of("docker") == THREE


def test_the_old_release_still_loads_it_if_the_new_build_cannot_be_downloaded(world):
    world.make_unaware()
    copy(world)
    world.update(TWO)
    (world.repository.store.metadata / "timestamp.json").unlink()
    for _ in range(3):
        assert world.reboot(healthy=False) == TWO
        with pytest.raises(trust.TrustError):
            manage.sync(world.host, world.connect)
    assert (world.reboot(), world.build_of("docker")) == (ONE, ONE)


def test_a_patch_release_starts_with_the_copy_and_then_gets_its_own_build(tmp_path):
    patch = Version(324, 0, 1)
    world = World(tmp_path, {ONE: ("docker",), patch: ("docker",)})
    world.make_unaware()
    copy(world)
    world.update()
    assert (world.reboot(), world.build_of("docker")) == (patch, ONE)
    manage.sync(world.host, world.connect)
    assert world.build_of("docker") == patch
    world.roll_back()
    assert (world.reboot(), world.build_of("docker")) == (ONE, ONE)


def test_copies_for_both_releases_need_no_network(world):
    world.make_unaware()
    copy(world)
    copy(world, "/var/lib/extensions/docker.raw", TWO)
    world.update(TWO)
    assert (world.reboot(), world.build_of("docker")) == (TWO, TWO)
    world.roll_back()
    assert (world.reboot(), world.build_of("docker")) == (ONE, ONE)


def test_the_target_of_the_owners_link_is_left_alone(world):
    target = copy(world, "/var/opt/docker.raw")
    link = world.host.path("/etc/extensions/docker.raw")
    link.parent.mkdir()
    link.symlink_to(target)
    world.reboot()
    manage.disable(world.host, "docker")
    assert (target.exists(), link.is_symlink(), world.loaded) == (True, False, {})


def test_the_agent_adopts_a_copy_but_a_dry_run_does_not(world):
    path = copy(world)
    assert world.preview().version == THREE
    assert path.exists()
    world.update()
    assert not path.exists()
    assert (world.reboot(), world.build_of("docker")) == (THREE, THREE)


def test_a_config_that_rewrites_the_list_does_not_undo_the_adoption(world):
    copy(world)
    world.reboot()
    world.write(lists.OWN, "# nothing\n")
    world.reboot()
    assert world.build_of("docker") == ONE


def test_a_copy_of_a_disabled_extension_stays_the_owners(world):
    world.write(lists.OWN, "-docker\n")
    path = copy(world)
    world.reboot()
    assert world.loaded == {"docker": path}


def test_a_full_disk_loses_nothing(world, monkeypatch):
    world.make_unaware()
    path = copy(world)
    world.update(TWO)

    def full(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(files, "write", full)
    world.reboot(healthy=False)
    assert world.host.path("/run/strake/extensions/enabled/docker").exists()
    assert path.read_bytes() == build(world.directory, "docker", ONE)


def test_a_private_copy_becomes_readable_for_the_agent(world):
    copy(world).chmod(0o600)
    world.reboot()
    assert world.store.file(ONE, "docker").stat().st_mode & 0o777 == 0o644


def test_a_copy_that_cannot_be_read_fails_the_trial(world):
    world.make_unaware()
    path = world.write(PLACES[1], "not a file system")
    world.update(TWO)
    world.reboot(healthy=False)
    assert f"{path} cannot be read" in world.host.text("/run/strake/extensions/lost")
