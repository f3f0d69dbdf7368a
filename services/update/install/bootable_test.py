"""A machine stays on its flavor, and is refused a release that it could not boot."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from release.manifest import Manifest, Policy, Release, describe_file
from release.repository import add, promote
from release.repository.deltas import DeltaGenerator, Payload
from release.rules.checks import Waiver
from release.rules.requests import variant_loss
from release.testkit import NOW, make_repository, pinned_root
from services.lib import trust
from services.lib.release import flavors
from services.lib.release.version import parse_version as v
from services.update.delta.hashtree import VerityParams
from services.update.errors import UnsupportedError
from services.update.install import attempt
from services.update.install.request import UpdateRequest
from services.update.machine.status import State
from services.update.settings import Settings
from services.update.testkit import SmallMachine, SmallRelease, small_release

ARGUMENTS = {"default": "", "metal": " strake.flavor=metal"}


def fake_delta(old: Payload, new: Payload, path: Path) -> str:
    path.write_text(new.slot.name)
    line = old.uki.read_bytes().decode("latin-1")
    return VerityParams.from_command_line(line).root_hash


class World:
    def __init__(self, directory: Path, **options: bool) -> None:
        self.directory, self.repository = directory, make_repository(directory, **options)
        self.root = directory / "root.json"
        self.root.write_bytes(pinned_root(self.repository.keys))
        self.source = trust.Source.at(str(self.repository.store.directory))

    def publish(self, version: str, *names: str) -> dict[str, SmallRelease]:
        folder, artifacts = self.directory / version, []
        folder.mkdir()
        built = {n: small_release(self.directory, version, arguments=ARGUMENTS[n]) for n in names}
        for flavor, release in built.items():
            for kind, suffix, data in (
                ("slot", "root", release.slot),
                ("uki", "efi", release.kernel),
            ):
                path = folder / f"strake_{flavors.suffixed(version, flavor)}.{suffix}"
                path.write_bytes(data)
                artifacts.append(describe_file(path, flavors.qualified(kind, flavor)))
        (folder / "manifest.json").write_bytes(Manifest(v(version), tuple(artifacts)).encode())
        release, deltas = Release(v(version), folder), DeltaGenerator(fake_delta)
        waiver = Waiver(tuple(map(variant_loss, ARGUMENTS.keys() - names)), "Not built")
        add(
            self.repository,
            release,
            "alpha",
            Policy(),
            NOW,
            delta_generator=deltas,
            waiver=waiver,
        )
        return built

    def update(self, host: SmallMachine, flavor: str = "") -> attempt.Outcome:
        request = UpdateRequest(Settings(flavor=flavor), State(), lambda *_: None, "alpha")
        repository = attempt.Repository(self.source, self.root, self.directory / "work", NOW)
        return attempt.attempt(host.machine, request, repository)


def test_a_machine_of_a_metal_only_brand_stays_on_its_flavor(tmp_path):
    world = World(tmp_path)
    host = SmallMachine(tmp_path, world.publish("324.0.0", "metal")["metal"])
    for version, names in (("325.0.0", ["metal"]), ("326.0.0", ARGUMENTS)):
        world.publish(version, *names)
        assert world.update(host).staged == v(version)
        assert (host.esp / f"EFI/Linux/strake_{version}+3.efi").exists()
        assert host.reboot().flavor == "metal"
        host.mark_good()


def test_a_machine_of_the_default_flavor_does_not_take_the_repeated_metal_files(tmp_path):
    world = World(tmp_path)
    host = SmallMachine(tmp_path, world.publish("324.0.0", "default")["default"])
    world.publish("325.0.0", "metal")
    with pytest.raises(UnsupportedError, match="needs the flavor lean, .* only: metal"):
        world.update(host)
    assert world.update(host, "metal").staged == v("325.0.0")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("running", "setting", "expected"),
    [
        ("default", "", "default"),
        ("metal", "", "metal"),
        ("default", "metal", "metal"),
        ("metal", "default", "default"),
    ],
)
def test_the_flavor_changes_only_on_request(tmp_path: Path, running, setting, expected) -> None:
    world = World(tmp_path)
    host = SmallMachine(tmp_path, world.publish("324.0.0", *ARGUMENTS)[running])
    world.publish("325.0.0", *ARGUMENTS)
    assert world.update(host, setting).staged == v("325.0.0")
    assert (host.esp / "EFI/Linux/strake_325.0.0+3.efi").exists()
    assert host.reboot().flavor == expected


def test_a_release_without_the_flavor_is_refused(tmp_path: Path) -> None:
    world = World(tmp_path)
    host = SmallMachine(tmp_path, world.publish("324.0.0", *ARGUMENTS)["metal"])
    world.publish("325.0.0", "default")
    with pytest.raises(UnsupportedError, match="needs the flavor metal, .* has only: lean"):
        world.update(host)
    assert host.machine.next_boot_version is None


def test_a_release_for_uefi_alone_is_refused_on_a_bios(tmp_path: Path) -> None:
    world = World(tmp_path)
    first = world.publish("324.0.0", "default")["default"]
    line = f"{first.command_line} strake.entry=strake_324.0.0.efi"
    host = SmallMachine(tmp_path, replace(first, command_line=line))
    world.publish("325.0.0", "default")
    with pytest.raises(UnsupportedError, match="its firmware is a BIOS"):
        world.update(host)
    assert host.machine.previous is None


def test_every_channel_has_the_deltas_of_each_flavor(tmp_path: Path) -> None:
    world = World(tmp_path)
    old = world.publish("324.0.0", *ARGUMENTS)
    world.publish("325.0.0", *ARGUMENTS)
    for version in ("324.0.0", "325.0.0"):
        promote(world.repository, v(version), "alpha", "beta", NOW)
    with trust.session(tmp_path / "cache", world.root.read_bytes(), world.source, NOW) as session:
        for channel in ("alpha", "beta"):
            deltas = {each.flavor: each for each in session.differences(channel, "325.0.0")}
            assert deltas.keys() == old.keys()
            assert all(each.root_hash in old[name].command_line for name, each in deltas.items())
            # Released agents read these two fields, and reject any other name with this suffix.
            offer = session.channel(channel).current
            assert "metal" not in json.dumps([offer.slot.name, offer.uki.name])
            assert not deltas["metal"].target.path.endswith(".difference")
            assert offer.of_flavor("metal").slot.name == "strake_325.0.0-metal.root"
