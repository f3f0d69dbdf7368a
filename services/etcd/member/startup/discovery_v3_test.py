"""v3 discovery, with upstream etcd and the discovery service as the service."""

import asyncio
import subprocess

import pytest

from services.etcd.client.errors import OptionError
from services.etcd.client.options.sources import parse
from services.etcd.client.testkit import upstream_programs
from services.etcd.daemon.config import configure
from services.etcd.daemon.errors import BootstrapError
from services.etcd.discovery.testkit import Processes, exit_status
from services.etcd.member.ids import member_id
from services.etcd.member.startup.discovery_protocol import discover
from services.etcd.member.startup.discovery_v3 import client_config
from services.etcd.v2.testkit import send
from services.lib.transport.testkit_certs import write_pem

PEER = "http://127.0.0.1:1"
V3 = ["--discovery-token=t", "--discovery-endpoints=127.0.0.1:1"]


@pytest.mark.costly
def test_bootstrap_through_the_discovery_service(tmp_path):
    with Processes(tmp_path) as run:
        service = run.service("service", f"--data-dir={tmp_path / 'service'}")
        service.wait_ready()
        token = send(service.endpoint, "GET", "/new?size=2").body.decode()[-32:]
        flags = (f"--discovery-token={token}", f"--discovery-endpoints={service.client_url}")
        for member in [run.etcd(name, *flags) for name in "ab"]:
            member.wait_ready()
        late, worker = run.etcd("c", *flags), run.etcd("d", *flags, "--discovery-fallback=proxy")
        assert exit_status(late) == 1 and "cluster is full" in late.log.read_text()
        worker.wait_ready()
        assert len(send(worker.endpoint, "GET", "/v2/members").json()["members"]) == 2


def test_upstream_as_the_service_with_tls_and_a_password(tmp_path):
    pem = write_pem(tmp_path)
    tls = (f"--cert-file={pem['certificate']}", f"--key-file={pem['key']}")
    with Processes(tmp_path) as run:
        service = run.etcd("service", *tls, "--bcrypt-cost=4", upstream=True, scheme="https")
        service.wait_ready()

        def etcdctl(*words):
            argv = [upstream_programs() / "etcdctl", f"--endpoints={service.client_url}"]
            return subprocess.check_output([*argv, f"--cacert={pem['ca']}", *words], text=True)

        def join(*more):
            flags = [
                "--name=me",
                f"--initial-advertise-peer-urls={PEER}",
                "--discovery-token=t",
                f"--discovery-endpoints={service.client_url.removeprefix('https://')}",
                f"--discovery-cacert={pem['ca']}",
            ]
            return asyncio.run(discover(configure(parse([*flags, *more], {}))))

        etcdctl("put", "/_etcd/registry/t/_config/size", "2")
        etcdctl("put", "/_etcd/registry/t/members/0", "not an entry")
        etcdctl("put", "/_etcd/registry/t/members/1", f"other={PEER}0\n")
        etcdctl("user", "add", "root:secret")
        etcdctl("auth", "enable")
        for flags, message in (
            ([], "user name is empty"),
            (["--discovery-user=root:wrong"], "authentication failed"),
            (["--discovery-user=root:secret", "--discovery-token=u"], "size key not found"),
        ):
            with pytest.raises(BootstrapError, match=message):
                join(*flags)
        found = join("--discovery-user=root", "--discovery-password=secret")
        assert found.initial_cluster == {"me": (PEER,), "other": (f"{PEER}0",)}
        key = f"/_etcd/registry/t/members/{member_id([PEER], 't'):x}"
        assert etcdctl("--user=root:secret", "get", key).split() == [key, f"me={PEER}"]


def test_the_config_file_has_upstreams_nested_section(tmp_path):
    path = tmp_path / "etcd.yml"
    path.write_text(
        "discovery-config:\n  token: t\n  client:\n    endpoints: [a:1, b:2]\n"
        "    dial-timeout: 3000000000\n    secure: {insecure-transport: false}\n"
        "    auth: {username: u, password: p}\n"
    )
    parsed = parse([f"--config-file={path}"], {})
    client = client_config(configure(parsed).extra)
    assert (client.endpoints, client.dial_timeout) == (("a:1", "b:2"), 3)
    assert client.tls is not None and client.credentials.password == "p"
    assert not parsed.unknown


@pytest.mark.parametrize(
    ("argv", "message"),
    [
        (V3[:1], "both --discovery-token and --discovery-endpoints must be set"),
        (V3[1:], "both --discovery-token and --discovery-endpoints must be set"),
        ([*V3, f"--initial-cluster=me={PEER}"], "mutually exclusive"),
        ([*V3, f"--discovery={PEER}/t"], "mutually exclusive"),
        ([*V3, f"--discovery-proxy={PEER}"], "both v2 discovery settings"),
    ],
)
def test_invalid_flags(argv, message):
    with pytest.raises(OptionError, match=message):
        configure(parse(argv, {}))
