from collections import Counter

import pytest

from services.containers.api.errors import Conflict
from services.containers.host import network
from services.containers.lifecycle import addressing, store
from services.containers.lifecycle.testkit_histories import HostHistory
from services.containers.model.settings import Subnet


def test_every_usable_address_is_given_out_once_and_the_upper_half_first():
    subnet = Subnet("10.0.0.0/29", "10.0.0.1")
    taken = []
    for name in "abcde":
        taken.append(addressing.choose(name, subnet, ["192.0.2.7"], taken))
    assert sorted(taken[:3]) + taken[3:] == [f"10.0.0.{last}" for last in (4, 5, 6, 3, 2)]
    with pytest.raises(Conflict, match="no free address"):
        addressing.choose("f", subnet, [], taken)


def test_a_container_keeps_its_address_and_host_name(host, monkeypatch):
    edge = network.PodmanNetwork("podman1", (Subnet("10.89.0.0/24", "10.89.0.1"),))
    monkeypatch.setattr(network, "podman_networks", lambda: {"edge": edge})
    host.gear("install web:1 my_web --network edge --start")
    (address,) = store.get("my_web").container.attachments[0].addresses
    for line in ("install web:2 my_web --network edge", "rollback my_web", "restart my_web"):
        host.gear(line)
        unit = host.definition("my_web")
        assert f"ip={address}," in unit and "--hostname=ctr-my-web " in unit
        assert "oifname podman1 drop" in unit


def test_a_deployment_hands_a_fixed_address_over_and_counts_the_others(host, tmp_path):
    def deploy(service, *flags, status=0):
        file = tmp_path / "compose.yaml"
        file.write_text(f"networks: {{default: {{name: edge}}}}\nservices:\n  {service}")
        return host.gear(f"deploy --name shop {file}", *flags, status=status)

    with HostHistory(host, 0, Counter()).simulated():
        for name in "ab":
            deploy(name + ": {image: web:1, networks: {default: {ipv4_address: 10.9.0.2}}}")
        assert list(host.running) == ["shop-b-1"]
        deploy("b: {image: web:1, scale: 13}", "--dry-run")
        assert "no free address" in deploy("b: {image: web:1, scale: 14}", "--dry-run", status=1)
