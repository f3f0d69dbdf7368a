from dataclasses import replace

import pytest

from services.lib import omaha
from services.update_server.checks import messages
from services.update_server.checks.transaction import Answer
from services.update_server.model import RolloutState, SlotFile
from services.update_server.policy import architecture
from services.update_server.policy.testkit import NEW, NEWEST, World

FILES = {"arm64": SlotFile("os-arm64.root", 7, "AAAA")}
ARM = {"board": "aarch64-metal"}


@pytest.mark.parametrize(
    ("board", "reported", "expected"),
    [
        ("", "", "x86-64"),
        ("x86_64-default", "x86_64", "x86-64"),
        ("x86_64-arm64", "x86_64", "x86-64"),
        ("amd64-usr", "", "x86-64"),
        ("arm64-usr", "", "arm64"),
        ("aarch64-metal", "aarch64", "arm64"),
        ("my-board", "arm64", "arm64"),
        ("my-board", "riscv64", "riscv64"),
        ("riscv64-usr", "", "riscv64"),
        ("acme-usr", "x64", "x86-64"),
    ],
)
def test_the_architecture_of_a_request(board, reported, expected):
    assert architecture.named(board, reported) == expected


def test_each_machine_is_offered_the_file_of_its_architecture():
    world = World()
    world.sign(NEW, architectures=FILES)
    assert world.check("graviton", **ARM) == NEW
    assert (world.last.package.name, world.last.package.size) == ("os-arm64.root", 7)
    assert world.check("pc", board="x86_64-default") == NEW
    assert world.last.package == world.state.catalog.packages[NEW]
    assert world.check("other", architecture="riscv64") == "architecture"


def test_a_metal_machine_is_never_offered_the_default_flavors_file():
    world = World()
    world.sign(NEW, architectures=FILES, flavors={"metal": SlotFile("os-metal.root", 9, "BBBB")})
    for machine, board, name in (
        ("server", "x86_64-metal", "os-metal.root"),
        ("graviton", "aarch64-metal", "os-arm64.root"),
    ):
        assert world.check(machine, board=board) == NEW
        assert world.last.package.name == name


def test_a_release_without_the_flavor_is_offered_without_a_file():
    """The machine may be about to switch to the lean flavor."""
    world = World()
    packages = world.state.catalog.packages
    packages[NEW] = replace(packages[NEW], name="os.root", size=5, sha256="AAAA", sha1="AAAA")
    assert world.check("server", board="x86_64-metal") == NEW
    request = omaha.AppRequest("os", update_check=True)
    response = messages.to_response(request, Answer(world.last, 0), "http://server")
    (app,) = omaha.parse_response(omaha.render_response(omaha.Response((response,), 0))).apps
    assert (app.update_check.version, app.update_check.packages) == (NEW, ())
    assert b"AAAA" not in omaha.render_response(omaha.Response((response,), 0))


def test_a_release_with_only_the_metal_flavor_has_no_default_build():
    world, file = World(), SlotFile("os-metal.root", 9, "BBBB")
    world.sign(NEW, flavors={"metal": file})
    catalog = world.state.catalog
    catalog.packages[NEW] = replace(catalog.packages[NEW], name=file.name)
    (source,) = catalog.packages[NEW].offers
    assert architecture.builds(catalog, source, NEW) == ["metal"]
    for machine, board, name in (("a", "x86_64-metal", file.name), ("b", "x86_64-default", "")):
        assert world.check(machine, board=board) == NEW
        assert world.last.package.name == name


def test_a_rollout_without_an_architecture_finishes_without_its_machines():
    world = World()
    assert world.check("graviton", **ARM) == "architecture"
    assert world.last.wait.text == "2.0.0 has no build for arm64"
    assert world.update(["pc"]) == ["pc"]
    world.wait(600)
    assert world.rollout.state is RolloutState.FINISHED


def test_a_barrier_without_the_architecture_is_not_offered():
    world = World()
    world.sign(NEWEST, floor=NEW, architectures=FILES)
    world.start(NEWEST)
    assert world.check("graviton", **ARM) == "architecture"


def test_an_architecture_whose_files_the_server_lacks_waits():
    world = World()
    world.sign(NEW, architectures=FILES)
    world.state.files.served = {("alpha", NEW, "default")}
    assert (world.check("pc"), world.check("graviton", **ARM)) == (NEW, "repository")
