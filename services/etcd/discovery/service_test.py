"""The discovery service as a process, on its embedded store and in front of upstream etcd."""

import asyncio
import re
import signal
import ssl
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from services.etcd.api import rpc_pb2 as pb
from services.etcd.api import rpc_pb2_grpc as stubs
from services.etcd.discovery import embedded_store
from services.etcd.discovery.registry import ROOT, SPARE_ENTRIES, Registry, StoreError
from services.etcd.discovery.testkit import Processes, eventually, exit_status, wait_for_log
from services.etcd.v2.testkit import send
from services.lib.transport.testkit_certs import write_pem
from tests.harness.ports import reserve_one


@pytest.fixture(scope="module")
def services(tmp_path_factory):
    directory = tmp_path_factory.mktemp("services")
    with Processes(directory) as run:
        cluster = run.etcd("cluster", upstream=True)
        closed = f"http://127.0.0.1:{reserve_one()}"
        nodes = {
            "cluster": cluster,
            "embedded": run.service("embedded", f"--data-dir={directory / 'data'}"),
            "front": run.service("front", f"--etcd={closed},{cluster.client_url}"),
        }
        for node in nodes.values():
            node.wait_ready()
        yield nodes


@pytest.fixture(params=["embedded", "front"])
def service(request, services):
    return services[request.param]


@pytest.fixture
def run(tmp_path):
    with Processes(tmp_path) as processes:
        yield processes


def new_token(service, size=3):
    answer = send(service.endpoint, "GET", f"/new?size={size}")
    assert re.fullmatch(rf"{service.client_url}/[0-9a-f]{{32}}", answer.body.decode())
    return answer.body.decode()[-32:]


def test_registration(service):
    at, token = service.endpoint, new_token(service, 5)
    assert send(at, "GET", f"/{token}/_config/size").json()["node"]["value"] == "5"
    empty = send(at, "GET", f"/{token}/")
    assert empty.json()["node"]["key"] == f"{ROOT}/{token}"
    assert 604000 < empty.json()["node"]["ttl"] <= 604800 and "nodes" not in empty.json()["node"]
    index = int(empty.headers["x-etcd-index"]) + 1
    with ThreadPoolExecutor() as pool:
        event = pool.submit(send, at, "GET", f"/{token}?wait=true&recursive=true&waitIndex={index}")
        create = (at, "PUT", f"/{token}/1a?prevExist=false", "value=%C3%A9%3Dhttp://a:1")
        assert send(*create).status == 201
        assert event.result().json()["node"]["value"] == "é=http://a:1"
    assert send(*create).json()["errorCode"] == 105
    assert send(at, "DELETE", f"/{token}/1a").status == 200
    assert "nodes" not in send(at, "GET", f"/{token}").json()["node"]


def test_other_routes(service):
    at = service.endpoint
    token = send(at, "PUT", "/new").body.decode()[-32:]
    assert send(at, "GET", f"/{token}/_config/size").json()["node"]["value"] == "3"
    assert send(at, "GET", "/health").body == b"OK"
    assert send(at, "GET", "/robots.txt").body == b"User-agent: *\nDisallow: /"
    assert send(at, "GET", "/").status == 301
    assert b"/new?size=3" in send(at, "GET", "/help").body
    refused = send(at, "GET", "/new?size=x")
    assert (refused.status, refused.body) == (400, b'strconv.Atoi: parsing "x": invalid syntax\n')
    assert {send(at, "GET", f"/new?size={size}").status for size in (0, -1, 256)} == {400}
    metrics = send(at, "GET", "/metrics").body.decode()
    assert 'endpoint_new_requests_total{code="400",method="GET"} 4' in metrics
    assert token not in metrics + service.log.read_text()


def test_a_caller_stays_within_its_token(service):
    at, token, unknown = service.endpoint, new_token(service), "0" * 32
    for target in ("/v2/keys", ROOT, f"/{token}/..", f"/{token}/%2e%2e/", f"/{token}/a/b", "//"):
        assert send(at, "GET", f"{target}?recursive=true").status == 404
    for method, target, status in (
        ("DELETE", f"/{token}?recursive=true", 405),
        ("DELETE", f"/{token}/_config?recursive=true", 405),
        ("PUT", f"/{token}/_config/size?value=1", 405),
        ("PUT", f"/{token}?dir=true&prevExist=true&ttl=", 403),
        ("PUT", f"/{token}/_hidden?value=1", 404),
        ("POST", f"/{token}?value=1", 405),
        ("PUT", f"/{token}/a?value={'x' * 2049}", 413),
        ("PUT", f"/{unknown}/a?value=1", 404),
        ("GET", f"/{unknown}?wait=true", 404),
        ("GET", f"/{unknown}", 404),
    ):
        assert send(at, method, target).status == status, (method, target)
    node = send(at, "GET", f"/{token}").json()["node"]
    assert "ttl" in node and "nodes" not in node


def test_entries_are_limited_under_concurrency(service):
    at, token = service.endpoint, new_token(service, 1)
    with ThreadPoolExecutor(8) as pool:
        statuses = set(pool.map(lambda n: send(at, "PUT", f"/{token}/{n}").status, range(80)))
    assert statuses == {201, 429}
    assert 50 < len(send(at, "GET", f"/{token}").json()["node"]["nodes"]) <= 1 + SPARE_ENTRIES
    assert send(at, "PUT", f"/{token}/0", "value=changed").status == 200


def test_upstream_members_bootstrap(service, run):
    flag = f"--discovery={service.client_url}/{new_token(service, 2)}"
    members = [run.etcd(name, flag, upstream=True) for name in "ab"]
    for member in members:
        member.wait_ready()
    assert len(send(members[0].endpoint, "GET", "/v2/members").json()["members"]) == 2


def test_v3_calls_stay_within_a_token(services):
    service = services["embedded"]
    token = new_token(service)
    prefix = f"{ROOT}/{token}/".encode()
    with grpc.insecure_channel(service.endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
        kv, watch = stubs.KVStub(channel), stubs.WatchStub(channel)

        def first_event(key, range_end):
            create = pb.WatchCreateRequest(key=key, range_end=range_end, start_revision=1)
            responses = watch.Watch(iter([pb.WatchRequest(create_request=create)]), timeout=30)
            return next(event for response in responses for event in response.events)

        kv.Put(pb.PutRequest(key=prefix + b"members/1", value=b"a=http://a:1"))
        assert kv.Range(pb.RangeRequest(key=prefix, range_end=prefix[:-1] + b"0")).count == 2
        assert first_event(prefix + b"members", prefix + b"membert").kv.value == b"a=http://a:1"
        for denied in (
            lambda: kv.Range(pb.RangeRequest(key=prefix, range_end=b"\0")),
            lambda: kv.Range(pb.RangeRequest(key=prefix, range_end=b"~")),
            lambda: kv.Range(pb.RangeRequest(key=prefix[:-9], range_end=prefix)),
            lambda: first_event(prefix, b"\0"),
            lambda: kv.Put(pb.PutRequest(key=prefix + b"_config/size", value=b"1")),
            lambda: kv.Put(pb.PutRequest(key=f"{ROOT}/{'0' * 32}/members/1".encode())),
        ):
            with pytest.raises(grpc.RpcError, match="permission denied"):
                denied()
        with pytest.raises(grpc.RpcError, match="UNIMPLEMENTED"):
            kv.Txn(pb.TxnRequest())
    assert send(service.endpoint, "PUT", f"/{token}/2", "value=b").status == 409
    assert send(service.endpoint, "DELETE", f"/{token}/members/1").status == 200


@pytest.mark.costly
def test_restart_expiry_and_the_number_of_tokens(run, tmp_path):
    service = run.service("s", f"--data-dir={tmp_path / 'data'}", "--token-ttl=0", "--max-tokens=1")
    service.wait_ready()
    at, kept = service.endpoint, new_token(service)
    send(at, "PUT", f"/{kept}/a", "value=1")
    assert send(at, "GET", "/new").status == 429
    service.stop(signal.SIGKILL)
    service.argv += ("--token-ttl=2s", "--max-tokens=2")
    service.start()
    service.wait_ready()
    expiring = new_token(service)
    eventually(lambda: send(at, "GET", f"/{expiring}/_config/size").status == 404)
    assert send(at, "PUT", f"/{expiring}/a", "value=1").status == 404
    eventually(lambda: send(at, "GET", "/new").status == 200)
    assert send(at, "GET", f"/{kept}/a").json()["node"]["value"] == "1"
    service.process.terminate()
    assert exit_status(service) == 0


@pytest.mark.costly
def test_tls_and_credentials(run, tmp_path):
    pem = write_pem(tmp_path)
    tls = (f"--cert-file={pem['certificate']}", f"--key-file={pem['key']}")
    plain = f"127.0.0.1:{reserve_one()}"
    secure = f"https://127.0.0.1:{reserve_one()}"
    urls = f"--listen-client-urls=http://{plain},{secure}"
    cluster = run.etcd("cluster", urls, *tls, f"--trusted-ca-file={pem['ca']}", upstream=True)
    service = run.service(
        "s",
        *tls,
        f"--etcd={secure}",
        f"--etcd-cafile={pem['ca']}",
        f"--etcd-certfile={pem['client_certificate']}",
        f"--etcd-keyfile={pem['client_key']}",
        "--etcd-user=root:se:cret",
    )
    wait_for_log(cluster, "serving client traffic insecurely")
    as_json = {"Content-Type": "application/json"}
    send(plain, "PUT", "/v2/auth/users/root", '{"user":"root","password":"se:cret"}', as_json)
    send(plain, "PUT", "/v2/auth/roles/guest", '{"role":"guest"}', as_json)
    assert send(plain, "PUT", "/v2/auth/enable").status == 200
    assert send(plain, "PUT", f"/v2/keys{ROOT}/x").status == 401
    wait_for_log(service, "discovery serving on")
    context = ssl.create_default_context(cafile=pem["ca"])
    with urllib.request.urlopen(f"https://{service.endpoint}/new", context=context) as response:
        assert response.read().startswith(f"https://{service.endpoint}/".encode())
    cluster.stop()
    with pytest.raises(urllib.error.HTTPError, match="503"):
        urllib.request.urlopen(f"https://{service.endpoint}/health", context=context)


def test_a_full_store_refuses_writes_until_there_is_room(tmp_path, monkeypatch):
    async def scenario():
        async with embedded_store.open_embedded(tmp_path) as store:
            registry = Registry(store, 60, 0)
            token = await registry.create(3)
            monkeypatch.setattr(embedded_store, "MAX_BYTES", 1)
            with pytest.raises(StoreError, match="full"):
                await registry.create(3)
            assert (await registry.read(token, "", {})).status == 200
            monkeypatch.undo()
            await registry.check_health()

    asyncio.run(scenario())


def test_a_proxys_directory_is_refused(run, tmp_path):
    (tmp_path / "proxy").mkdir()
    (tmp_path / "proxy" / "cluster").write_text("{}")
    service = run.service("s", f"--data-dir={tmp_path}")
    assert exit_status(service) == 1
    assert "directory of its own" in service.log.read_text()
