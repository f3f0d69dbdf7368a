"""A real proxy in front of upstream etcd, used by grpcio and by upstream's etcdctl."""

import json
import socket
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from services.etcd.client.testkit import cluster, upstream_programs
from services.etcd.proxy.grpc.__main__ import main
from services.etcd.proxy.grpc.testkit import Api, eventually, metric, proxy
from tests.harness.ports import reserve


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    options = {"bcrypt-cost": "4", "heartbeat-interval": "20", "election-timeout": "200"}
    with cluster(tmp_path_factory.mktemp("member"), options=options) as members:
        yield members[0]


@pytest.fixture(scope="module")
def front(member, tmp_path_factory):
    endpoints = (f"--endpoints=127.0.0.1:{reserve(1)[0]}", "--endpoints", member.client_url)
    with proxy(tmp_path_factory.mktemp("proxy"), *endpoints) as node:
        yield node


@pytest.fixture
def api(front):
    with Api(front.endpoint) as client:
        yield client


@pytest.fixture
def direct(member):
    with Api(member.endpoint) as client:
        yield client


def etcdctl(node, *arguments):
    argv = (upstream_programs() / "etcdctl", f"--endpoints={node.endpoint}", *arguments)
    return subprocess.run(argv, check=True, capture_output=True, text=True, timeout=60).stdout


def get(endpoint, path):
    with urllib.request.urlopen(f"http://{endpoint}{path}", timeout=30) as response:
        return json.load(response)


def test_etcdctl_works(front, api, tmp_path):
    for index in range(4):
        api.Put(key=b"ballast%d" % index, value=bytes(1 << 20))
    assert etcdctl(front, "put", "a", "b") == "OK\n"
    assert etcdctl(front, "get", "a") == "a\nb\n"
    assert etcdctl(front, "lock", "name", "echo", "held") == "held\n"
    assert f"{socket.gethostname()}, , {front.endpoint}" in etcdctl(front, "member", "list")
    etcdctl(front, "snapshot", "save", tmp_path / "saved.db")
    assert (tmp_path / "saved.db").stat().st_size > 4 << 20


def test_errors_pass_through(api):
    with pytest.raises(grpc.RpcError) as failure:
        api.Put(key=b"k", lease=12345)
    assert failure.value.code() is grpc.StatusCode.NOT_FOUND
    assert failure.value.details() == "etcdserver: requested lease not found"
    with pytest.raises(grpc.RpcError, match="trying to send message larger than max"):
        api.Put(key=b"k", value=bytes(2 << 20))


def test_a_deadline_ends_the_call_on_the_member(api):
    holder, waiter = (api.LeaseGrant(TTL=60).ID for _ in range(2))
    api.Lock(name=b"busy", lease=holder)
    with pytest.raises(grpc.RpcError):
        api.Lock(name=b"busy", lease=waiter, timeout=0.3)
    eventually(lambda: api.Range(key=b"busy/", range_end=b"busy0").count == 1)


def test_renewals_share_a_stream_and_requests(member, api):
    def count(name):
        return metric(member.endpoint, f'grpc_server_{name}_total{{grpc_method="LeaseKeepAlive"')

    lease = api.LeaseGrant(TTL=60).ID
    streams = [api.duplex("LeaseKeepAlive") for _ in range(20)]
    for stream in streams:
        for lease_id in (lease, 404, lease):
            stream.send(ID=lease_id)
    for stream in streams:
        assert [stream.receive().TTL for _ in range(3)] == [60, 0, 60]
    assert count("started") == 1 and count("msg_received") < 3 * len(streams)
    api.LeaseRevoke(ID=lease)
    streams[0].send(ID=lease)
    streams[0].half_close()
    assert streams[0].receive().TTL == 0
    assert streams[0].receive() is None


def test_the_cache_spares_the_store_and_is_never_stale(member, api, direct):
    def ranges():
        return metric(member.endpoint, 'grpc_server_started_total{grpc_method="Range"')

    def read(_=None):
        return api.Range(key=b"cached", serializable=True).kvs[0].value

    old = direct.Put(key=b"cached", value=b"1").header.revision
    before = ranges()
    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(read, range(50))) == {b"1"}
    assert ranges() - before == 1
    new = direct.Put(key=b"cached", value=b"2").header.revision
    assert read() == b"2"
    assert api.Range(key=b"cached", serializable=True, revision=old).kvs[0].value == b"1"
    direct.Compact(revision=new)
    with pytest.raises(grpc.RpcError, match="compacted"):
        api.Range(key=b"cached", serializable=True, revision=old)


def test_sharing_gives_nobody_what_their_credentials_would_not(member, front, api):
    def login(name):
        return Api(front.endpoint, token=api.Authenticate(name=name, password="pw").token)

    for name in ("root", "reader", "stranger"):
        api.UserAdd(name=name, password="pw")
        api.RoleAdd(name=name)
        api.UserGrantRole(user=name, role=name)
    api.RoleGrantPermission(name="reader", perm={"key": b"secret"})
    api.Put(key=b"secret", value=b"1")
    assert api.Range(key=b"secret", serializable=True).kvs
    api.AuthEnable()
    with login("root") as root, login("reader") as reader, login("stranger") as stranger:
        try:
            streams = [client.duplex("Watch") for client in (root, reader)]
            assert not any(stream.create(b"secret").canceled for stream in streams)
            root.Put(key=b"secret", value=b"2")
            assert all(stream.receive().events for stream in streams)
            assert metric(member.endpoint, "etcd_debugging_mvcc_watcher_total") == 1
            assert reader.Range(key=b"secret", serializable=True).kvs
            with Api(
                member.endpoint, token=root.Authenticate(name="root", password="pw").token
            ) as x:
                x.RoleRevokePermission(role="reader", key=b"secret")
            for client, why in ((api, "name is empty"), (stranger, "denied"), (reader, "denied")):
                assert why in client.duplex("Watch").create(b"secret").cancel_reason
                with pytest.raises(grpc.RpcError, match=why):
                    client.Range(key=b"secret", serializable=True)
            assert get(front.endpoint, "/health")["health"] == "true"
        finally:
            root.AuthDisable()


def test_namespace_registration_and_metrics_address(member, direct, tmp_path):
    monitor = f"127.0.0.1:{reserve(1)[0]}"
    flags = (
        *("--endpoints", member.endpoint, "--namespace=ns/", f"--metrics-addr=http://{monitor}"),
        *("--resolver-prefix=proxies", "--resolver-ttl=60", "--advertise-client-url=front:1"),
        *("--experimental-serializable-ordering", "--endpoints-auto-sync-interval=50ms"),
    )
    with proxy(tmp_path, *flags) as node, Api(node.endpoint) as api:
        eventually(lambda: direct.Range(key=b"ns/proxies/front:1").kvs)
        entry = {"Op": 0, "Addr": "other:2", "Metadata": '{"name":"other"}'}
        api.Put(key=b"proxies/other:2", value=json.dumps(entry).encode())
        api.Put(key=b"proxies/junk", value=b"[]")
        assert [m.clientURLs for m in api.MemberList().members] == [["front:1"], ["other:2"]]

        watch, lease = api.duplex("Watch"), api.LeaseGrant(TTL=60).ID
        watch.create(b"", range_end=b"\0", prev_kv=True)
        direct.Put(key=b"outside", lease=lease)
        api.Put(key=b"k", lease=lease)
        nested = {"request_txn": {"success": [{"request_put": {"key": b"k", "prev_kv": True}}]}}
        assert api.LeaseTimeToLive(ID=lease, keys=True).keys == [b"k"]
        done = api.Txn(compare=[{"key": b"k", "version": 1}], success=[nested])
        assert done.responses[0].response_txn.responses[0].response_put.prev_kv.key == b"k"
        events = list(watch.receive().events)
        if len(events) < 2:  # One response can carry both.
            events += watch.receive().events
        assert [event.prev_kv.key for event in events] == [b"", b"k"]
        assert api.Range(key=b"\0", range_end=b"\0", serializable=True).count == 4
        with pytest.raises(grpc.RpcError, match="key is not provided"):
            api.Put(key=b"")

        leader = api.Campaign(name=b"vote", lease=lease, value=b"me").leader
        assert next(api.Observe(name=b"vote")).kv.key == leader.key
        assert direct.Range(key=b"ns/" + leader.key).count == 1
        api.Resign(leader=leader)
        assert direct.Range(key=b"ns/" + leader.key).count == 0

        assert get(monitor, "/proxy/health") == {"health": "true", "reason": ""}
        assert metric(monitor, "etcd_server_has_leader") == 1
        assert metric(monitor, "etcd_grpc_proxy_cache_keys", "/proxy/metrics") == 1
    assert not direct.Range(key=b"ns/proxies/front:1").kvs


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--bogus"], "unknown flag: --bogus"),
        (["--listen-addr=nowhere"], "HOST:PORT"),
        (["--resolver-prefix=p"], "invalid resolver-ttl 0"),
        (["--resolver-ttl=5"], 'invalid resolver-prefix ""'),
        (["--experimental-leasing-prefix=p"], "--experimental-leasing-prefix is not supported"),
        (["--trusted-ca-file=ca.pem"], "--trusted-ca-file needs a server certificate"),
        (["--cacert=missing.pem"], "cannot set up TLS from missing.pem"),
        (["--endpoints=ftp://127.0.0.1:1"], "unknown scheme"),
        (["--endpoints="], "no endpoints found"),
    ],
)
def test_bad_flags_give_one_error(flags, message, capsys):
    assert main(["start", "--listen-addr=127.0.0.1:0", *flags]) == 1
    assert message in capsys.readouterr().err
