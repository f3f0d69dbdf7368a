"""The services that use the network are confined, and still do the rarer parts of their jobs."""

import pytest

from tests.harness.scenario.shell import PODMAN_SETUP, output, retry, succeed
from tests.plugins.machines import TINY_IMAGE_TAR
from tools.lab import Lab

CONFINED = (
    *("docker-socket", "etcd", "flannel-restore", "flanneld", "fleet-join", "fleet-setup"),
    *("locksmith-release", "strake-extensions", "strake-gce-watch", "strake-journal-upload"),
    *("strake-metrics@0", "update-engine"),
)


@pytest.fixture(scope="module")
def system(privileged_way):
    with Lab(privileged_way) as lab:
        system = lab.start("one")
        succeed(system, f"{PODMAN_SETUP}\n{TINY_IMAGE_TAR} | podman import - localhost/tiny")
        run = "podman run --detach --privileged --name app localhost/tiny sleep 900"
        succeed(system, f"systemctl start etcd; systemd-run --scope {run}")
        yield system


@pytest.mark.parametrize("name", CONFINED)
def test_the_exposure_is_below_five(system, name):
    assert "exposure" in output(system, f"systemd-analyze security --threshold=49 {name}.service")


def test_flanneld_moves_a_running_container_and_runs_the_commands_of_drop_ins(system):
    drop_in = (
        f"[Service]\nExecStartPre=unshare -m true\nEnvironment=FLANNELD_IFACE={system.address}"
    )
    succeed(system, "systemctl edit --stdin flanneld", drop_in)
    network = '{"Network": "10.1.0.0/16", "Backend": {"Type": "host-gw"}}'
    succeed(system, f"etcdctl put /coreos.com/network/config '{network}'; systemctl start flanneld")
    retry(system, "journalctl -u flanneld | grep 'app has moved'", 60)
    assert " 10.1." in output(system, "podman exec app cat /proc/net/fib_trie")


def test_a_health_check_of_fleet_can_enter_a_privileged_container(system):
    unit = "[Service]\nExecStart=sleep 900\n[X-Fleet]\nHealthCheck=podman exec app sh -c :\n"
    drop_in = f"[Service]\nEnvironment=FLEET_PUBLIC_IP={system.address}"
    succeed(system, "systemctl edit --stdin fleet; systemctl start fleet", drop_in)
    succeed(system, "cd /run; cat >web.service; fleetctl start web.service", unit)
    assert "web" in retry(system, "journalctl -u fleet | grep 'is healthy'", 60)


def test_gear_runs_a_container_over_tls(system):
    script = f"""export HOME=/root; gear tls enable --san {system.address}
    gear install localhost/tiny https://{system.address}/idle --start -- sleep 900"""
    succeed(system, script)
    assert "ctr-idle" in retry(system, "podman ps | grep idle", 60)


def test_gear_builds_an_image_over_tls(system):
    script = f"""export HOME=/root; git init -q /root/source; cd /root/source; cat >Containerfile
    git add .; git -c user.name=test -c user.email=test@example.org commit -qm Add
    gear build --host https://{system.address} file:///root/source built:1 --test 'cat /made'"""
    succeed(system, script, "FROM localhost/tiny\nRUN echo in a step >/made\n")
    assert output(system, "podman run --rm localhost/built:1 cat /made") == "in a step"


def test_the_docker_socket_reaches_podman(system):
    ping = "curl -fsS --unix-socket /run/podman/docker.sock http://docker/_ping"
    assert output(system, f"systemctl start docker.socket; {ping}") == "OK"


def test_the_network_is_restored_at_boot(system):
    system.reboot()
    assert "restored the subnet" in output(system, "journalctl -b -u flannel-restore")
