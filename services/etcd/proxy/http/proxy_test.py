"""The proxy as a process, in front of this server and of upstream etcd."""

import http.client
import json
import shutil
import signal
import subprocess
from contextlib import closing

import pytest

from services.etcd.client.testkit import upstream_programs
from services.etcd.discovery.testkit import (
    Processes,
    eventually,
    exit_status,
    peer_url,
    wait_for_log,
)
from services.etcd.v2.testkit import send
from services.lib.transport.testkit_certs import write_pem
from tests.harness.ports import reserve_one

CLIENT = "alice"
"""The common name of the test kit's client certificate."""


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """A member, a proxy and a read-only proxy."""
    with Processes(tmp_path_factory.mktemp("nodes")) as run:
        member = run.etcd("member")
        cluster = f"--initial-cluster=member={peer_url(member)}"
        found = member, *(run.etcd(m, f"--proxy={m}", cluster) for m in ("on", "readonly"))
        for node in found:
            node.wait_ready()
        yield found


@pytest.fixture
def run(tmp_path):
    with Processes(tmp_path) as processes:
        yield processes


def etcdctl_argv(node, *words):
    return [upstream_programs() / "etcdctl", f"--endpoints={node.client_url}", *words]


def etcdctl(node, *words):
    argv = etcdctl_argv(node, *words)
    return subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)


def endpoints(proxy):
    return send(proxy.endpoint, "GET", "/v2/config/local/proxy").json()["endpoints"]


def watchers(member):
    return send(member.endpoint, "GET", "/v2/stats/store").json()["watchers"]


def test_responses_are_the_members(nodes):
    member, proxy, _ = nodes
    assert send(proxy.endpoint, "PUT", "/v2/keys/a%20b", "value=" + "x" * 300_000).status == 201
    for method, target in (("GET", "/v2/keys/a%20b"), ("GET", "/v2/keys/no"), ("GET", "/version")):
        direct, forwarded = (send(node.endpoint, method, target) for node in (member, proxy))
        assert (forwarded.status, forwarded.body) == (direct.status, direct.body)
        assert forwarded.headers.keys() == direct.headers.keys()
    assert int(send(proxy.endpoint, "HEAD", "/v2/keys/a%20b").headers["content-length"]) > 300_000
    assert endpoints(proxy) == [member.client_url]
    metrics = send(proxy.endpoint, "GET", "/metrics").body
    assert b'etcd_proxy_handled_total{code="201",method="PUT"}' in metrics


def test_a_stream_is_forwarded_at_once_and_ends_with_its_client(nodes):
    member, proxy, _ = nodes
    with closing(http.client.HTTPConnection(proxy.endpoint, timeout=30)) as connection:
        connection.request("GET", "/v2/keys/s?wait=true&stream=true")
        with connection.getresponse() as response:
            for value in "12":
                send(proxy.endpoint, "PUT", "/v2/keys/s", f"value={value}")
                assert json.loads(response.readline())["node"]["value"] == value
            assert watchers(member) == 1
    eventually(lambda: watchers(member) == 0)


def test_v3_over_the_gateway_and_grpc(nodes):
    _, proxy, _ = nodes
    with closing(http.client.HTTPConnection(proxy.endpoint, timeout=30)) as connection:
        connection.request("POST", "/v3/watch", '{"create_request": {"key": "aw=="}}')
        with connection.getresponse() as response:
            assert json.loads(response.readline())["result"]["created"]
            assert etcdctl(proxy, "put", "k", "v").stdout == "OK\n"
            assert json.loads(response.readline())["result"]["events"][0]["kv"]["value"] == "dg=="
    with subprocess.Popen(
        etcdctl_argv(proxy, "watch", "--rev=1", "k"), stdout=subprocess.PIPE
    ) as p:
        event = p.stdout.readline()
        p.kill()
    assert event == b"PUT\n"
    assert "future revision" in etcdctl(proxy, "get", "--rev=99999", "k").stderr
    assert etcdctl(proxy, "lock", "l", "echo", "held").stdout == "held\n"


def test_a_read_only_proxy_changes_nothing(nodes):
    member, _, proxy = nodes
    send(member.endpoint, "PUT", "/v2/keys/r", "value=1")
    for method, target in (
        ("PUT", "/v2/keys/r?value=2"),
        ("DELETE", "/v2/keys/r"),
        ("POST", "/v3/kv/put"),
        ("POST", "/v3/kv/range/../put"),
    ):
        answer = send(proxy.endpoint, method, target, '{"key": "L3I="}')
        assert (answer.status, answer.body) == (501, b"")
    upgrade = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
    upgrade["Sec-WebSocket-Key"] = "AAAAAAAAAAAAAAAAAAAAAA=="
    assert send(proxy.endpoint, "GET", "/v3/kv/put", None, upgrade).status == 501
    for words in (("put", "/r", "2"), ("del", "/r"), ("compaction", "2"), ("lease", "grant", "9")):
        assert "read-only" in etcdctl(proxy, *words).stderr
    assert send(proxy.endpoint, "POST", "/v3/kv/range", '{"key": "L3I="}').json()["count"] == "1"
    assert etcdctl(proxy, "get", "/r").stdout == "/r\n1\n"
    assert etcdctl(proxy, "endpoint", "health").returncode == 0


def test_upstreams_proxy_finds_our_members(nodes, run):
    member = nodes[0]
    cluster = f"--initial-cluster=member={peer_url(member)}"
    proxy = run.etcd("proxy", "--proxy=on", cluster, upstream=True)
    proxy.wait_ready()
    assert endpoints(proxy) == [member.client_url]


@pytest.mark.costly
def test_membership_and_failover_with_upstream_members(run, tmp_path):
    first = run.etcd("first", "--strict-reconfig-check=false", upstream=True)
    cluster = f"--initial-cluster=first={peer_url(first)}"
    timing = ("--proxy-refresh-interval=100", "--proxy-failure-wait=600000")
    proxy = run.etcd("proxy", "--proxy=on", cluster, *timing)
    proxy.wait_ready()
    peer = f"http://127.0.0.1:{reserve_one()}"
    assert etcdctl(proxy, "member", "add", "second", f"--peer-urls={peer}").returncode == 0
    second = run.etcd(
        "second",
        f"{cluster},second={peer}",
        "--initial-cluster-state=existing",
        f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}",
        upstream=True,
    )
    eventually(lambda: len(endpoints(proxy)) == 2)
    stored = json.loads((tmp_path / "proxy/proxy/cluster").read_text())
    assert stored == {"PeerURLs": sorted((peer_url(first), peer))}
    first.stop()
    assert send(proxy.endpoint, "GET", "/v2/keys").status == 200
    assert endpoints(proxy) == [second.client_url]
    second.stop()
    answers = [send(proxy.endpoint, "GET", "/v2/keys") for _ in range(2)]
    assert [(answer.status, answer.body) for answer in answers] == [
        (502, b'{"message":"httpproxy: unable to get response from 1 endpoint(s)"}'),
        (503, b'{"message":"httpproxy: zero endpoints currently available"}'),
    ]


@pytest.mark.costly
def test_fallback_survives_the_token_and_a_rollback(run, tmp_path):
    service = run.service("service", f"--data-dir={tmp_path / 'service'}")
    service.wait_ready()
    flag = "--discovery=" + send(service.endpoint, "GET", "/new?size=1").body.decode()
    waiting, member = run.etcd("waiting", flag, "--proxy=on"), run.etcd("member", flag)
    member.wait_ready()
    worker, late = run.etcd("worker", flag), run.etcd("late", flag, "--discovery-fallback=exit")
    for proxy in (waiting, worker):
        proxy.wait_ready()
        assert endpoints(proxy) == [member.client_url]
    assert exit_status(late) == 1 and "cluster is full" in late.log.read_text()
    assert [path.name for path in (tmp_path / "worker").iterdir()] == ["proxy"]
    worker.process.terminate()
    assert exit_status(worker) == 0
    service.stop()
    # A version without proxy mode leaves these behind before it finds the cluster full.
    for name in ("wal", "snap"):
        (tmp_path / "worker/member" / name).mkdir(parents=True)
    (tmp_path / "worker/member/lock").touch()
    worker.start()
    # If that version has made the machine a member, its data takes precedence.
    member.stop(signal.SIGTERM)
    shutil.copytree(tmp_path / "worker/proxy", tmp_path / "member/proxy")
    member.start()
    worker.wait_ready()
    assert send(worker.endpoint, "PUT", "/v2/keys/k", "value=v").status == 201
    assert not (tmp_path / "worker/member").exists()


def test_a_loop_is_detected(run):
    own = f"127.0.0.1:{reserve_one()}"
    member = run.etcd("member", f"--advertise-client-urls=http://{own}", upstream=True)
    member.wait_ready()
    flags = (f"--initial-cluster=m={peer_url(member)}", f"--listen-client-urls=http://{own}")
    proxy = run.etcd("proxy", "--proxy=on", "--proxy-failure-wait=0", *flags)
    wait_for_log(proxy, "ready to serve")
    proxy.client_url = f"http://{own}"
    assert send(own, "PUT", "/v2/keys/k").status == 502
    assert "leads back to this proxy" in proxy.log.read_text()
    assert "unable to get response" in etcdctl(proxy, "put", "k", "v").stderr


@pytest.mark.costly
def test_the_proxys_certificate_does_not_identify_its_clients(run, tmp_path):
    pem = write_pem(tmp_path)
    ca, certificate, key = pem["ca"], pem["client_certificate"], pem["client_key"]
    serving = (f"--cert-file={pem['certificate']}", f"--key-file={pem['key']}")
    checking = (f"--trusted-ca-file={ca}", "--client-cert-auth")
    member = run.etcd("member", *serving, *checking, "--bcrypt-cost=4", scheme="https")
    plain = f"127.0.0.1:{reserve_one()}"
    secure = f"https://127.0.0.1:{reserve_one()}"
    proxy = run.etcd(
        "proxy",
        "--proxy=on",
        f"--initial-cluster=m={peer_url(member)}",
        f"--listen-client-urls=http://{plain},{secure}",
        f"--client-cert-file={certificate}",
        f"--client-key-file={key}",
        *serving,
        *checking,
    )
    proxy.client_url = f"http://{plain}"
    proxy.wait_ready()
    for words in ("user add root:pw", f"user add {CLIENT}:pw", f"user grant-role {CLIENT} root"):
        assert etcdctl(proxy, *words.split()).returncode == 0
    assert etcdctl(proxy, "auth", "enable").returncode == 0
    assert send(plain, "PUT", "/v2/keys/k").status == 401
    assert "user name is empty" in etcdctl(proxy, "put", "k", "v").stderr
    assert etcdctl(proxy, "--user=root:pw", "put", "k", "v").returncode == 0
    proxy.client_url = secure
    same_name = (f"--cacert={ca}", f"--cert={certificate}", f"--key={key}")
    assert etcdctl(proxy, *same_name, "put", "k", "v").returncode == 0


@pytest.mark.costly
def test_with_auto_tls_the_proxy_presents_its_peer_certificate(run, tmp_path):
    pem = write_pem(tmp_path)
    serving = (f"--cert-file={pem['certificate']}", f"--key-file={pem['key']}")
    checking = (f"--trusted-ca-file={pem['ca']}", "--client-cert-auth")
    member = run.etcd("member", *serving, *checking, scheme="https")
    proxy = run.etcd(
        "proxy",
        "--proxy=on",
        "--auto-tls",
        f"--initial-cluster=m={peer_url(member)}",
        f"--peer-cert-file={pem['client_certificate']}",
        f"--peer-key-file={pem['client_key']}",
    )
    proxy.wait_ready()
    assert send(proxy.endpoint, "PUT", "/v2/keys/k").status == 201


def test_a_damaged_cluster_file_is_reported(run, tmp_path):
    (tmp_path / "proxy/proxy").mkdir(parents=True)
    (tmp_path / "proxy/proxy/cluster").write_text('{"PeerURLs":')
    proxy = run.etcd("proxy")
    assert exit_status(proxy) == 1 and "delete the file" in proxy.log.read_text()
