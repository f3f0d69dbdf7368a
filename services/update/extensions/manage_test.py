"""Enabling, disabling and listing extensions, and the download at boot."""

import pytest

from release.repository import withdraw
from release.testkit import NOW
from services.lib import trust
from services.update.errors import NotOfferedError
from services.update.extensions import lists, manage, report
from services.update.extensions.__main__ import sync_with_retries
from services.update.extensions.host import ExtensionError
from services.update.extensions.testkit import ONE, THREE, TWO, build


def entry(world, name):
    return next(each for each in report.read(world.host).entries if each.name == name)


def test_enable_and_disable(world):
    assert entry(world, "docker").state == "disabled"
    assert world.enable("docker-flatcar").changed
    assert (entry(world, "docker").state, entry(world, "docker").versions) == (
        "loaded",
        (str(ONE),),
    )
    again = world.enable("docker")
    assert (again.changed, again.fetched) == (False, 0)
    assert manage.disable(world.host, "docker").changed
    assert (world.loaded, world.store.versions("docker")) == ({}, [])
    assert not manage.disable(world.host, "docker").changed
    world.reboot()
    assert world.loaded == {}


def test_an_unknown_name_changes_nothing(world):
    with pytest.raises(NotOfferedError, match="does not publish an extension dokcer") as error:
        world.enable("dokcer")
    assert error.value.hint == "it publishes: docker, gpu-tools"
    with pytest.raises(ExtensionError, match="there is no extension dokcer"):
        manage.disable(world.host, "dokcer")
    assert not world.host.path(lists.OWN).exists()


def test_an_own_extension_is_neither_replaced_nor_deleted(world):
    path = world.own("/var/lib/extensions/docker", "ID=_any\n")
    for command in (world.enable, lambda name: manage.disable(world.host, name)):
        with pytest.raises(ExtensionError, match="is not a published extension"):
            command("docker")
    world.write(lists.OWN, "docker\n")
    world.reboot()
    assert world.loaded == {"docker": path}
    assert "takes the place of" in report.read(world.host).notes[0]


def test_enable_while_an_update_is_staged(world):
    world.update()
    with pytest.raises(NotOfferedError, match=r"326\.0\.0 boots next"):
        world.enable("gpu-tools")
    world.enable("docker")
    assert (world.reboot(), world.build_of("docker"), len(world.loaded)) == (THREE, THREE, 1)


def test_enable_and_then_roll_back_to_a_release_that_ignores_extensions(world):
    world.make_unaware()
    world.update(TWO)
    world.reboot()
    world.enable("docker")
    world.roll_back()
    assert (world.reboot(), world.build_of("docker")) == (ONE, ONE)


def test_disable_also_holds_for_a_release_that_ignores_extensions(world):
    world.make_unaware()
    world.write("/var/lib/extensions/a.raw", build(world.directory, "docker", ONE))
    world.update(TWO)
    world.reboot()
    manage.disable(world.host, "docker")
    world.roll_back()
    assert (world.reboot(), world.loaded) == (ONE, {})


def test_a_withdrawn_release_in_the_other_slot_is_only_a_warning(world):
    world.update(TWO)
    world.reboot()
    withdraw(world.repository, ONE, "broken", NOW)
    assert "a rollback to 324.0.0 would lack docker" in world.enable("docker").notes[0]


def test_enable_repairs_a_damaged_build(world):
    world.enable("docker")
    image = world.store.file(ONE, "docker")
    good = image.read_bytes()
    image.write_bytes(good[:200_000] + b"rot" + good[200_003:])
    change = world.enable("docker")
    assert image.read_bytes() == good
    assert change.changed and change.fetched < len(good) / 10


def test_an_interrupted_download_is_resumed(world, monkeypatch):
    part, budget = world.fetcher.part, iter(range(120))

    def dropping(url, start, length):
        for at in range(start, start + length, 4096):
            if next(budget, None) is None:
                raise trust.UnreachableError("connection reset")
            yield from part(url, at, min(4096, start + length - at))

    monkeypatch.setattr(world.fetcher, "part", dropping)
    with pytest.raises(trust.UnreachableError):
        world.enable("docker")
    monkeypatch.setattr(world.fetcher, "part", part)
    assert "docker" not in lists.load(world.host).enabled
    assert world.enable("docker").fetched < world.store.file(ONE, "docker").stat().st_size / 2


@pytest.mark.parametrize("served", [0, 4])
def test_a_server_that_stops_serving_ranges(world, monkeypatch, served):
    part, budget = world.fetcher.part, iter(range(served))

    def refusing(*args):
        if next(budget, None) is None:
            raise trust.RangeNotSupportedError("200 instead of 206")
        return part(*args)

    monkeypatch.setattr(world.fetcher, "part", refusing)
    world.enable("docker")
    assert world.store.file(ONE, "docker").read_bytes() == build(world.directory, "docker", ONE)


def test_flatcars_file_at_the_first_boot(world):
    world.write("/etc/flatcar/enabled-sysext.conf", "zfs\npodman # built in\ndocker-flatcar\n")
    manage.sync(world.host, world.connect)
    assert set(world.loaded) == {"docker"}
    assert entry(world, "podman").source == "image"
    assert list(report.read(world.host).lines()) == [
        ("extensions", "docker, podman"),
        ("error", "the extension zfs is not loaded: 324.0.0 does not publish it"),
        ("hint", "remove it from /etc/flatcar/enabled-sysext.conf"),
    ]


def test_the_boot_retries_and_status_says_why(world):
    world.write(lists.OWN, "docker\n")
    timestamp = world.repository.store.metadata / "timestamp.json"
    away = timestamp.rename(world.directory / "away")
    problems = []

    def sleep(_):
        problems.append(entry(world, "docker").problem)
        if len(problems) == 3:
            away.rename(timestamp)

    sync_with_retries(world.host, lambda: manage.sync(world.host, world.connect), sleep)
    assert len(problems) == 3 and "timestamp.json" in problems[0]
    assert (world.build_of("docker"), report.last_error(world.host)) == (ONE, None)


def test_the_boot_waits_for_a_limited_time_and_only_once(world):
    def unreachable():
        raise trust.UnreachableError("no route")

    for expected in (120, 0):
        pauses = []
        with pytest.raises(trust.UnreachableError):
            sync_with_retries(world.host, unreachable, pauses.append)
        assert sum(pauses) == expected


def test_a_damaged_image_of_the_owner_is_named(world):
    junk = world.write("/var/lib/extensions/junk.raw", "")
    with pytest.raises(ExtensionError, match=f"{junk} may be damaged"):
        world.enable("docker")
    assert str(junk) in entry(world, "docker").problem


def test_an_unreadable_list_deletes_nothing(world):
    world.enable("docker")
    world.write(lists.OWN, "docker".encode("utf-16"))
    assert "UTF-16" in report.read(world.host).notes[0]
    for action in (world.update, world.reboot):
        with pytest.raises(ExtensionError, match="UTF-16"):
            action()
    assert world.store.has(ONE, "docker")


def test_status_explains_an_own_extension_that_does_not_load(world):
    for name, level in (("tools_324", 324), ("tools_325", 325), ("old", 300)):
        world.own(f"/var/lib/extensions/{name}", f"ID=acme\nSYSEXT_LEVEL={level}\n")
    world.reboot()
    why = "it has SYSEXT_LEVEL=300, and the release needs SYSEXT_LEVEL=324"
    assert list(report.read(world.host).problems()) == [
        ("error", f"the extension old is not loaded: {why}")
    ]
