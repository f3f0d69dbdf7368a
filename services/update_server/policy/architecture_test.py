import pytest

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
    assert world.check("pc", board="x86_64-metal") == NEW
    assert world.last.package == world.state.catalog.packages[NEW]
    assert world.check("other", architecture="riscv64") == "architecture"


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
    world.state.served = {("alpha", NEW, "x86-64")}
    assert (world.check("pc"), world.check("graviton", **ARM)) == (NEW, "repository")
