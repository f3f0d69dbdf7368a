"""`--strict-cert-auth` on a real server, whose trust anchor is an intermediate CA."""

import http.client
import json
import subprocess
import sys
import time
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import grpc
import pytest

from services.etcd.client.errors import OptionError
from services.etcd.client.options.sources import parse
from services.etcd.daemon.config import configure
from services.etcd.server.testkit_pki import Authority, replace
from tests.harness import ports

DENIED = 403


def b64(text):
    return b64encode(text.encode()).decode()


def prefix(text):
    return {"key": b64(text + "/"), "range_end": b64(text + "0")}


class Client:
    """A client of the HTTP APIs, which uses no TLS without a name."""

    def __init__(self, server, name):
        self.name, self._port = name, server.port
        self._context = server.ca.client(name) if name else None

    def open(self, path, body=None, headers=None):
        if self._context is None:
            connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=30)
        else:
            connection = http.client.HTTPSConnection(
                "127.0.0.1", self._port, timeout=30, context=self._context
            )
        method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
        connection.request(method, path, data, {"Connection": "close", **(headers or {})})
        return connection.getresponse()

    def status(self, path, body=None, headers=None):
        with closing(self.open(path, body, headers)) as response:
            return response.status

    def __call__(self, path, **body):
        with closing(self.open(f"/v3/{path}", body)) as response:
            found = json.loads(response.readline())
        return found.get("result", found)

    def denied(self, path, **body):
        return "permission denied" in str(self(path, **body).get("error"))

    def watch(self, name):
        response = self.open("/v3/watch", {"create_request": prefix(name)})
        assert json.loads(response.readline())["result"].keys() == {"header", "created"}
        return closing(response)


class Server:
    def __init__(self, directory):
        self.directory, self.port = directory, ports.reserve_one()
        self.ca = Authority(directory, "cluster", Authority(directory, "company"))
        self.bundle = directory / "ca.pem"
        self.bundle.write_bytes(self.ca.pem)
        self.root = Client(self, "root")

    def add_user(self, name):
        """Add a user who may use the keys under its name."""
        self.root("auth/user/add", name=name, options={"no_password": True})
        self.root("auth/role/add", name=name)
        self.root("auth/role/grant", name=name, perm={"permType": 2, **prefix(f"/{name}")})
        assert "error" not in self.root("auth/user/grant", user=name, role=name)
        return Client(self, name)

    def enable_auth(self):
        self.add_user("root")
        self.root("auth/user/grant", user="root", role="root")
        assert "error" not in self.root("auth/enable")


@contextmanager
def running(directory, *flags):
    server = Server(directory)
    own, url = server.ca.issue("server"), f"://127.0.0.1:{server.port}"
    peer = f"http://127.0.0.1:{ports.reserve_one()}"
    command = [
        *(sys.executable, "-m", "services.etcd.server", f"--data-dir={directory}/data"),
        *(f"--listen-client-urls=https{url},http{url}", f"--advertise-client-urls=https{url}"),
        *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
        *(f"--cert-file={own}", f"--key-file={own}", f"--trusted-ca-file={server.bundle}"),
        *("--client-cert-auth", "--strict-cert-auth", "--enable-v2", "--unsafe-no-fsync", *flags),
        *("--heartbeat-interval=20", "--election-timeout=100"),
    ]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any("ready to serve" in line for line in process.stderr)
            yield server
        finally:
            process.kill()


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with running(tmp_path_factory.mktemp("strict")) as found:
        early = found.add_user("early")
        found.refused_early = [
            client.denied("kv/put", key=b64("/early/a"))
            for client in (early, Client(found, "stranger"), Client(found, ""))
        ]
        found.enable_auth()
        yield found


def test_only_root_gets_in_before_authentication_is_enabled(server):
    assert server.refused_early == [True, True, True]


@pytest.mark.parametrize("name", ["stranger", ""])
def test_a_name_that_is_no_user_gets_only_health_and_version(server, name):
    client = Client(server, name)
    for path in ("/metrics", "/debug/vars", "/readyz", "/v2/keys/", "/v2/members", "/v2/machines"):
        assert client.status(path) == DENIED, path
    for path in ("maintenance/status", "cluster/member/list", "lease/grant", "lock/lock", "watch"):
        assert client.status(f"/v3/{path}", {}) == DENIED, path
    assert client.status("/health") == client.status("/version") == 200


def test_grpc_refuses_a_name_that_is_no_user(server):
    def status(name, method):
        own = server.ca.issue(name).read_bytes()
        credentials = grpc.ssl_channel_credentials(server.ca.pem, own, own)
        options = [("grpc.enable_http_proxy", 0)]
        with grpc.secure_channel(f"127.0.0.1:{server.port}", credentials, options) as channel:
            call = channel.stream_stream(method)(iter([b""]), timeout=30)
            return call.code() if call.exception() else grpc.StatusCode.OK

    for method in ("KV/Range", "Watch/Watch", "Lease/LeaseLeases", "Maintenance/Status"):
        assert status("stranger", f"/etcdserverpb.{method}") is grpc.StatusCode.PERMISSION_DENIED
    reflection = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"
    assert status("stranger", reflection) is grpc.StatusCode.PERMISSION_DENIED


def test_the_certificate_is_the_only_identity(server):
    user = server.add_user("ann")
    assert "header" in user("kv/put", key=b64("/ann/a"))
    assert user.denied("kv/put", key=b64("/other"))
    assert user("watch", create_request={"key": b64("/ann/a"), "range_end": b64("\0")})["canceled"]
    assert user.status("/v2/keys/ann/a") == 200
    assert user.status("/v2/keys/other") == 401
    server.root("auth/user/add", name="planted", password="secret")
    server.root("auth/user/grant", user="planted", role="root")
    assert user.denied("auth/authenticate", name="planted", password="secret")
    assert (
        user.status("/v2/keys/", None, {"Authorization": "Basic " + b64("planted:secret")}) == 401
    )
    assert user.status("/v3/kv/range", {"key": b64("/ann/a")}, {"Authorization": "a.1"}) == 401


def test_a_user_sees_the_cluster_but_does_not_manage_it(server):
    user = server.add_user("bob")
    for path in ("maintenance/status", "cluster/member/list", "maintenance/alarm"):
        assert "header" in user(path), path
    assert user.status("/metrics") == 200 and user.status("/debug/vars") == DENIED
    assert user.denied("kv/compaction", revision=1)
    assert user.denied("maintenance/alarm", action="DEACTIVATE", alarm="NOSPACE")
    assert user.denied("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE")
    for name in ("defragment", "snapshot", "hash", "hashkv", "transfer-leadership", "downgrade"):
        assert user.denied(f"maintenance/{name}"), name
    for name in ("add", "remove", "update", "promote"):
        assert user.denied(f"cluster/member/{name}"), name


@pytest.mark.parametrize("with_key", [False, True])
def test_a_lease_is_its_users(server, with_key):
    owner, other = server.add_user(f"owner{with_key}"), server.add_user(f"other{with_key}")
    lease = owner("lease/grant", TTL=600)["ID"]
    if with_key:
        owner("kv/put", key=b64(f"/{owner.name}/a"), lease=lease)
    put = {"key": b64(f"/{other.name}/a"), "lease": lease}
    assert other.denied("kv/put", **put)
    assert other.denied("kv/txn", success=[{"request_txn": {"failure": [{"request_put": put}]}}])
    assert other.denied("lease/timetolive", ID=lease, keys=True)
    assert {"ID": lease} not in other("lease/leases").get("leases", [])
    assert {"ID": lease} in owner("lease/leases")["leases"]
    for name in ("keepalive", "timetolive", "revoke"):
        assert other.denied(f"lease/{name}", ID=lease), name
        assert "header" in owner(f"lease/{name}", ID=lease), name


@pytest.mark.parametrize("loss", ["user", "role", "grant", "permission", "narrowed"])
def test_open_calls_end_with_the_permission(server, loss):
    name, root = f"loses-{loss}", server.root
    user = server.add_user(name)
    root("kv/put", key=b64(f"/{name}/election/1"))
    v2 = user.open(f"/v2/keys/{name}/a?wait=true")
    observer = user.open("/v3/election/observe", {"name": b64(f"/{name}/election")})
    with user.watch(f"/{name}") as watch, closing(v2), closing(observer):
        assert b"kv" in observer.readline()
        path, request = {
            "user": ("user/delete", {"name": name}),
            "role": ("role/delete", {"role": name}),
            "grant": ("user/revoke", {"name": name, "role": name}),
            "permission": ("role/revoke", {"role": name, **prefix(f"/{name}")}),
            "narrowed": (
                "role/grant",
                {"name": name, "perm": {"permType": 1, **prefix(f"/{name}")}},
            ),
        }[loss]
        assert "header" in root(f"auth/{path}", **request)
        assert b"permission denied" in watch.readline()
        assert b"permission denied" in observer.readline()
        assert (v2.status, v2.read()) == (200, b"")


def test_an_idle_keep_alive_ends_with_the_permission(server):
    user = server.add_user("cy")
    lease = user("lease/grant", TTL=600)["ID"]
    user("kv/put", key=b64("/cy/a"), lease=lease)
    context, body = server.ca.client("cy"), json.dumps({"ID": lease})
    stream = http.client.HTTPSConnection("127.0.0.1", server.port, timeout=30, context=context)
    with closing(stream):
        stream.putrequest("POST", "/v3/lease/keepalive")
        stream.putheader("Transfer-Encoding", "chunked")
        stream.endheaders(f"{len(body):x}\r\n{body}\r\n".encode())
        response = stream.getresponse()
        assert b"600" in response.readline()
        server.root("auth/role/delete", role="cy")
        assert b"permission denied" in response.readline()


def test_changes_of_other_users_fail_no_request(server):
    user = server.add_user("busy")
    with ThreadPoolExecutor(6) as pool, user.watch("/busy") as watch:
        work = [
            pool.submit(user, "kv/put", key=b64("/busy/a"))
            if number % 2
            else pool.submit(server.root, "auth/role/add", name=f"r{number}")
            for number in range(30)
        ]
        assert [each.result() for each in work if "error" in each.result()] == []
        assert b"events" in watch.readline()


def test_deferred_rules_close_an_open_server_and_a_removed_ca_ends_its_connections(tmp_path):
    with running(tmp_path, "--strict-cert-auth-deferred") as server:
        anybody, user = Client(server, ""), server.add_user("ann")
        with anybody.watch("/ann") as open_watch, user.watch("/ann") as own_watch:
            server.enable_auth()
            assert b"permission denied" in open_watch.readline()
            assert anybody.denied("kv/range", key=b64("/ann/a"))
            successor = Authority(tmp_path, "successor")
            replace(server.bundle, server.ca.pem + successor.pem)
            user("kv/put", key=b64("/ann/a"))
            assert b"events" in own_watch.readline()
            replace(server.bundle, successor.pem)
            started = time.monotonic()
            with pytest.raises((OSError, http.client.HTTPException)):
                own_watch.read()
            assert time.monotonic() - started < 25


@pytest.mark.parametrize("flag", ["--strict-cert-auth", "--strict-cert-auth-deferred"])
def test_the_flags_are_refused_where_they_would_do_nothing(flag):
    with pytest.raises(OptionError, match="needs"):
        configure(parse([flag], {}))


def test_a_granted_directory_works_under_its_usual_name_in_v2(server):
    usual, plain = server.add_user("usual"), server.add_user("plain")
    for key in ("/usual/a", "/usually", "/plain"):
        server.root("kv/put", key=b64(key), value=b64("hidden"))
    for path in ("/usual", "/usual?recursive=true"):
        with closing(usual.open(f"/v2/keys{path}")) as response:
            assert [node["key"] for node in json.load(response)["node"]["nodes"]] == ["/usual/a"]
    assert usual.status("/v2/keys/usual?value=1", {}) == 201
    for path in ("/usually", "/", "/plain"):
        assert usual.status(f"/v2/keys{path}") == 401
    for path in ("/plain", "/plain?recursive=true"):
        assert plain.status(f"/v2/keys{path}") == 401
    with closing(plain.open("/v2/keys/plain?wait=true&recursive=true")) as events:
        server.root("kv/put", key=b64("/plain"), value=b64("other"))
        server.root("kv/deleterange", key=b64("/plain"))
        server.root("kv/put", key=b64("/plain/b"))
        assert json.load(events)["node"]["key"] == "/plain/b"


def test_only_root_can_fill_the_store(tmp_path):
    with running(tmp_path, "--quota-backend-bytes=2000000") as server:
        user = server.add_user("ann")
        server.enable_auth()

        def fill(size):
            for number in range(100):
                request = {"key": b64(f"/ann/{size}/{number}"), "value": b64("x" * size)}
                if user.status("/v3/kv/put", request) != 200:
                    return number
            raise AssertionError("the user is never refused")

        assert fill(100_000) == 16
        assert fill(20_000) > 10
        assert "header" in user("kv/deleterange", key=b64("/ann/20000/0"))
        assert "header" in server.root("kv/put", key=b64("/root"), value=b64("x" * 50_000))
        assert "alarms" not in server.root("maintenance/alarm")
