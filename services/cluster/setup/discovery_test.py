import subprocess

import pytest

from services.cluster.setup import discovery, env_file
from services.etcd.client.discovery import Discovery, has_token
from services.etcd.client.errors import DiscoveryError
from services.etcd.discovery.testkit import Processes

HOSTS = ("192.0.2.2", "2001:db8::1", "one.example")


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with Processes(tmp_path_factory.mktemp("discovery")) as processes:
        node = processes.service("service", f"--data-dir={processes.directory / 'tokens'}")
        node.wait_ready()
        yield node.client_url


def test_members_are_listed_in_the_order_of_registration(service):
    url = Discovery(f"{service}/new?size=5").new_token(0)
    assert has_token(url) and not has_token(service)
    assert (Discovery(url).size(), discovery.members(url)) == (5, ())
    for host in (*HOSTS, HOSTS[0]):
        discovery.register(url, host)
    assert discovery.members(url) == HOSTS


def test_unknown_token_is_not_quoted(service):
    with pytest.raises(DiscoveryError, match="does not know") as raised:
        discovery.members(f"{service}/{'f' * 32}")
    assert "ffff" not in raised.value.render()


def test_env_file_remembers_the_members(service, tmp_path):
    def endpoints(url):
        (tmp_path / "env").write_text(env_file.render("prod", tmp_path, "c" * 64, (), url))
        argv = ["sh", "-ec", f". {tmp_path}/env; echo $ETCDCTL_ENDPOINTS"]
        found = subprocess.check_output(argv, env={"PATH": "/usr/bin:/bin"}, text=True)
        return set(found.strip().split(","))

    url = Discovery(service).new_token(2)
    for host in HOSTS[:2]:
        discovery.register(url, host)
    expected = {"https://192.0.2.2:2379", "https://[2001:db8::1]:2379"}
    assert endpoints(url) == endpoints(f"{service}/expired") == expected
    (tmp_path / "members").write_text("192.0.2.7\n")
    assert endpoints(url) == {"https://192.0.2.7:2379"}
