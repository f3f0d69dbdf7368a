"""Updates, downgrades and rollbacks of a machine that has extensions."""

import os
import shutil
from contextlib import suppress
from types import SimpleNamespace

import pytest

from services.lib import trust
from services.update.errors import NoSpaceError
from services.update.extensions import lists, manage
from services.update.extensions.follow import UpdateHeldBackError
from services.update.extensions.testkit import ONE, THREE, TWO, build
from services.update.machine import space


def test_the_extension_is_staged_with_the_slot_and_kept_for_a_rollback(world):
    world.enable("docker")
    world.update(TWO)
    assert world.build_of("docker") == ONE
    assert (world.reboot(), world.build_of("docker")) == (TWO, TWO)
    world.roll_back()
    assert (world.reboot(), world.build_of("docker")) == (ONE, ONE)


def test_an_automatic_fallback_selects_the_old_build(world):
    world.enable("docker")
    world.update(TWO)
    seen = [(world.reboot(healthy=False), world.build_of("docker")) for _ in range(4)]
    assert seen == [(TWO, TWO)] * 3 + [(ONE, ONE)]


def test_only_the_builds_of_the_two_slots_are_kept(world):
    world.enable("docker")
    for version in (TWO, THREE):
        world.update(version)
        world.reboot()
    assert world.store.versions() == [TWO, THREE]
    assert not list(world.host.path("/var/lib/extensions").glob("*"))


def test_a_downgrade_to_a_release_that_does_not_select_extensions(world):
    world.make_unaware()
    for version in (TWO, THREE):
        world.update(version)
        world.reboot()
    world.enable("docker")
    world.update(ONE)
    assert (world.reboot(), world.build_of("docker")) == (ONE, ONE)


def test_a_rollback_without_the_build_is_refused(world):
    world.update(TWO)
    world.reboot()
    world.write(lists.OWN, "docker")
    manage.sync(world.host, world.connect)
    with pytest.raises(UpdateHeldBackError, match=r"324\.0\.0 would lack the extension docker"):
        world.roll_back()
    assert world.disk.machine.next_boot_version is None
    world.update(TWO)  # Any check downloads it.
    world.roll_back()
    assert (world.reboot(), world.build_of("docker")) == (ONE, ONE)


def test_a_release_that_drops_an_extension_is_held_back(world):
    world.enable("gpu-tools")
    with pytest.raises(
        UpdateHeldBackError, match="does not publish the extension gpu-tools"
    ) as held:
        world.update()
    assert "strakectl extension disable gpu-tools" in held.value.hint
    manage.disable(world.host, "gpu-tools")
    assert world.update().staged == THREE


def test_a_name_that_was_never_published_holds_nothing_back(world):
    world.write("/etc/flatcar/enabled-sysext.conf", "zfs\n")
    assert world.update().staged == THREE
    assert world.store.has(THREE, "zfs", "absent")


@pytest.mark.costly
@pytest.mark.parametrize("directory", ["/etc/extensions", "/run/extensions", "/var/lib/extensions"])
@pytest.mark.parametrize("tie", ["SYSEXT_LEVEL=324", "VERSION_ID=324.0.0"])
def test_an_own_extension_holds_the_update_back(world, directory, tie):
    path = world.own(f"{directory}/tools", f"ID=acme\n{tie}\n")
    before = world.disk.partition(3).read_bytes()
    with pytest.raises(
        UpdateHeldBackError, match=f"{path}. would stop loading: it has {tie}"
    ) as held:
        world.update()
    assert tie.replace("324", "326") in held.value.hint
    assert world.disk.partition(3).read_bytes() == before
    preview = world.preview()
    assert (preview.version, preview.why, preview.held) == (
        None,
        held.value.message,
        held.value.hint,
    )


def test_an_own_disk_image_named_docker_is_not_replaced(world):
    image = build(world.directory, "docker", ONE, any_name=False)
    path = world.write("/var/lib/extensions/docker.raw", image)
    with pytest.raises(UpdateHeldBackError, match="would stop loading"):
        world.update()
    assert path.read_bytes() == image


def test_a_build_for_the_new_release_ends_the_hold(world):
    world.own("/var/lib/extensions/tools", "ID=acme\nSYSEXT_LEVEL=324\n")
    world.own("/var/lib/extensions/other_326", "ID=acme\nSYSEXT_LEVEL=326\n")
    with pytest.raises(UpdateHeldBackError):
        world.update()
    world.own("/var/lib/extensions/tools_326", "ID=acme\nSYSEXT_LEVEL=326\n")
    assert world.update().staged == THREE
    world.reboot()
    assert set(world.loaded) == {"tools_326", "other_326"}
    assert world.host.text("/run/strake/extensions/lost") == ""


def test_extensions_that_lose_nothing_hold_nothing_back(world):
    world.own("/var/lib/extensions/static", "ID=_any\n")
    world.own("/var/lib/extensions/stale", "ID=acme\nSYSEXT_LEVEL=300\n")
    world.own("/var/lib/extensions/masked", "ID=acme\nSYSEXT_LEVEL=324\n")
    world.own("/var/lib/confexts/unused", "ID=acme\nVERSION_ID=324.0.0\n")
    world.host.path("/etc/extensions/masked").mkdir(parents=True)
    world.host.path("/etc/extensions/docker-flatcar.raw").symlink_to("/dev/null")
    world.host.path("/etc/extensions/gone.raw").symlink_to("/nowhere")
    world.write("/var/lib/extensions/junk.raw", "not a file system")
    assert world.update().staged == THREE


def test_a_merged_configuration_extension_holds_the_update_back(world):
    world.own("/var/lib/confexts/site", "ID=acme\nCONFEXT_LEVEL=1\nVERSION_ID=324.0.0\n")
    world.write("/etc/.systemd-confext/confexts", "site\n")
    with pytest.raises(UpdateHeldBackError, match="site.*VERSION_ID=324"):
        world.update()


def test_an_extension_added_later_cancels_the_staged_update(world):
    world.update()
    world.own("/var/lib/extensions/tools", "ID=acme\nSYSEXT_LEVEL=324\n")
    with pytest.raises(UpdateHeldBackError):
        world.update()
    assert world.reboot() == ONE


def test_an_own_extension_does_not_prevent_a_rollback(world):
    world.update()
    world.reboot()
    world.own("/var/lib/extensions/tools", "ID=acme\nSYSEXT_LEVEL=326\n")
    assert "tools" in world.roll_back().why
    assert world.reboot() == ONE
    assert world.host.text("/run/strake/extensions/lost") == ""


def test_an_own_extension_that_an_older_agent_overlooked_fails_the_trial(world):
    world.make_unaware()
    path = world.own("/var/lib/extensions/tools", "ID=acme\nSYSEXT_LEVEL=324\n")
    world.update()
    world.reboot(healthy=False)
    assert f"{path} does not load" in world.host.text("/run/strake/extensions/lost")
    shutil.rmtree(path)
    world.reboot()
    assert world.host.text("/run/strake/extensions/lost") == ""


def test_a_full_disk_is_noticed_before_the_other_slot_is_touched(world, monkeypatch):
    world.enable("docker")
    world.update(TWO)
    world.reboot()
    free = SimpleNamespace(f_bavail=space.RESERVED_BYTES + 300_000, f_frsize=1)
    monkeypatch.setattr(os, "statvfs", lambda _: free)
    with pytest.raises(NoSpaceError, match=r"the extension docker of 326\.0\.0 needs"):
        world.update()
    assert world.disk.machine.previous == ONE
    assert world.store.versions("docker") == [ONE, TWO]


def test_the_dry_run_counts_the_blocks_that_would_be_downloaded(world):
    without = world.preview().size
    world.enable("docker")
    extra = world.preview().size - without
    assert 0 < extra < world.store.file(ONE, "docker").stat().st_size / 10
    assert world.store.versions() == [ONE]


@pytest.mark.costly
@pytest.mark.parametrize("syncs", [0, 1, 2, 3, 5, 9, 14])
def test_after_a_power_cut_either_release_has_its_build(world, monkeypatch, syncs):
    world.enable("docker")
    left = iter(range(syncs))
    real = os.fsync

    def fsync(descriptor):
        if "trust" not in os.readlink(f"/proc/self/fd/{descriptor}") and next(left, None) is None:
            raise KeyboardInterrupt
        real(descriptor)

    with monkeypatch.context() as patch, suppress(KeyboardInterrupt):
        patch.setattr(os, "fsync", fsync)
        world.update()
    assert world.reboot() == world.build_of("docker")
    world.update()
    assert world.reboot() == world.build_of("docker") == THREE


def test_a_tampered_extension_stops_the_update(world):
    world.enable("docker")
    (published,) = world.repository.store.targets.rglob("*326.0.0-docker.raw")
    published.chmod(0o644)
    published.write_bytes(build(world.directory, "malware", THREE))
    with pytest.raises(trust.MismatchError):
        world.update()
    assert (world.disk.machine.previous, world.store.versions("docker")) == (None, [ONE])


def test_a_merged_extension_that_the_agent_cannot_see_holds_the_update_back(world):
    world.write("/usr/.systemd-sysext/extensions", "tools\n")
    world.write("/usr/lib/extension-release.d/extension-release.tools", "ID=acme\nSYSEXT_LEVEL=324")
    link = world.host.path("/etc/extensions/tools.raw")
    link.parent.mkdir()
    link.symlink_to(world.host.path("/home/core/tools.raw"))
    with pytest.raises(UpdateHeldBackError, match="tools"):
        world.update()
    link.unlink()
    assert world.update().staged == THREE
