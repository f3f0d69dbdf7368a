import json
import shutil
from dataclasses import replace
from ipaddress import IPv4Interface, IPv4Network

import pytest

from services.cluster.flannel import engines
from services.cluster.flannel.engines import EngineError, Engines
from services.cluster.flannel.options import Options
from services.cluster.flannel.state import Paths, State
from services.cluster.flannel.testkit import HOST, config
from services.cluster.flannel.uplink import Interface
from services.lib.proc import Completed

SUBNET = IPv4Network("10.1.5.0/24")


class FakeMachine:
    """A directory tree, and the programs that the engines run."""

    def __init__(self, root):
        self.root, self.said, self.commands = root, [], []
        self.engines = Engines(Paths(root), self.said.append)
        self.link = root / "etc/containers/networks/podman.json"
        self.bridge = root / "sys/class/net/podman0"
        (root / "run/lock").mkdir(parents=True)

    def create(self, path):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text("")

    @property
    def subnet(self):
        return json.loads(self.link.read_text())["subnets"][0] if self.link.exists() else None

    def run(self, argv, **_):
        self.commands.append((" ".join(argv), self.subnet and self.subnet["subnet"]))
        if "disconnect" in argv:
            shutil.rmtree(self.bridge)
        return Completed(argv, 0, b"web\n" if "ps" in argv else b"", b"", 0.0)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    fake = FakeMachine(tmp_path)
    monkeypatch.setattr(engines.proc, "run", fake.run)
    return fake


def with_docker0(address, *ports):
    bridge = Interface("docker0", (IPv4Interface(address),))
    return replace(HOST, interfaces=(bridge, *(Interface(p, master="docker0") for p in ports)))


def test_files_have_flannels_format():
    state = State(Options(ip_masq=True), config(), SUBNET)
    assert engines.subnet_env(state, 1450) == (
        "FLANNEL_NETWORK=10.1.0.0/16\nFLANNEL_SUBNET=10.1.5.1/24\n"
        "FLANNEL_MTU=1450\nFLANNEL_IPMASQ=true\n"
    )
    assert engines.docker_opts_env(state, 1450).splitlines() == [
        'DOCKER_OPT_BIP="--bip=10.1.5.1/24"',
        'DOCKER_OPT_IPMASQ="--ip-masq=false"',
        'DOCKER_OPT_MTU="--mtu=1450"',
    ]


def test_podman_shares_the_subnet_with_docker_engine(machine):
    assert not machine.engines.configure_podman(SUBNET, 1450, HOST)
    assert machine.subnet == {"subnet": "10.1.5.0/24", "gateway": "10.1.5.1"}
    machine.create("usr/sbin/dockerd")
    machine.engines.configure_podman(SUBNET, 1450, HOST)
    assert machine.subnet == {"subnet": "10.1.5.128/25", "gateway": "10.1.5.129"}
    assert machine.commands == []


def test_running_containers_leave_the_old_definition_and_join_the_new(machine):
    machine.create("sys/class/net/podman0/brif/veth0")
    assert machine.engines.configure_podman(SUBNET, 1450, HOST)
    assert machine.commands[1:] == [
        ("podman network disconnect podman web", None),
        ("podman network connect podman web", "10.1.5.0/24"),
    ]
    assert "web has moved" in machine.said[0]
    machine.create("sys/class/net/podman0/brif/veth0")
    assert not machine.engines.configure_podman(SUBNET, 1400, HOST)
    assert json.loads(machine.link.read_text())["options"] == {"mtu": "1400"}


def test_a_move_is_finished_after_a_crash(machine):
    machine.engines.configure_podman(SUBNET, 1450, HOST)
    (machine.root / "var/lib/flannel/moving.json").write_text('["web"]')
    assert machine.engines.configure_podman(SUBNET, 1450, HOST)
    assert machine.commands == [("podman network connect podman web", "10.1.5.0/24")]


def test_the_owners_definition_stays(machine):
    machine.create("etc/containers/networks/podman.json")
    with pytest.raises(EngineError, match="your own file"):
        machine.engines.configure_podman(SUBNET, 1450, HOST)
    assert machine.link.read_text() == ""


def test_docker_engine_is_restarted_only_if_it_has_no_containers(machine):
    machine.create("usr/sbin/dockerd")
    with pytest.raises(EngineError, match="172.17.0.0/16"):
        machine.engines.configure_docker(SUBNET, 1450, with_docker0("172.17.0.1/16", "veth0"))
    assert machine.commands == []
    machine.engines.configure_docker(SUBNET, 1400, with_docker0("172.17.0.1/16"))
    assert machine.commands == [("systemctl --no-block try-restart docker", None)]
