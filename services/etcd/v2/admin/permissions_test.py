"""v2 is not a way around v3's authentication: requests to a running server."""

from __future__ import annotations

import base64
import http.client
import json
import ssl
from contextlib import closing

import pytest

from services.etcd.client.testkit import cluster
from services.etcd.v2.testkit import OURS, TIMEOUT, send
from services.lib.transport.testkit_certs import write_pem
from tests.harness.ports import reserve

CLOSE = {"Connection": "close"}


def b64(text):
    return base64.b64encode(text.encode()).decode()


def basic(credentials):
    return {"Authorization": "Basic " + b64(credentials)} if credentials else {}


class Server:
    """A server with a plain and a TLS port. Requests are root's unless `who` says otherwise."""

    def __init__(self, endpoint, tls_port, pem):
        self.endpoint, self._tls_port, self._pem = endpoint, tls_port, pem

    def keys(self, method, path, who="root:r"):
        return send(self.endpoint, method, "/v2/keys" + path, None, basic(who))

    def auth(self, method, path, who="root:r", **body):
        return send(self.endpoint, method, "/v2/auth/" + path, json.dumps(body), basic(who))

    def v3(self, path, who="root:r", **body):
        headers = {"Content-Type": "application/json"}
        if who:
            name, password = who.split(":")
            if token := self.v3("auth/authenticate", "", name=name, password=password).get("token"):
                headers["Authorization"] = token
        return send(self.endpoint, "POST", "/v3/" + path, json.dumps(body), headers).json()

    def user(self, name, read=(), write=()):
        permissions = {"kv": {"read": read, "write": write}}
        assert self.auth("PUT", f"roles/{name}", role=name, permissions=permissions).status == 201
        assert (
            self.auth("PUT", f"users/{name}", user=name, password="p", roles=[name]).status == 200
        )
        return f"{name}:p"

    def watch(self, path, who):
        connection = http.client.HTTPConnection(self.endpoint, timeout=TIMEOUT)
        connection.request("GET", f"/v2/keys{path}&wait=true", None, basic(who) | CLOSE)
        response = connection.getresponse()
        assert response.status == 200
        return response

    def with_certificate(self, path, headers):
        context = ssl.create_default_context(cafile=self._pem["ca"])
        context.load_cert_chain(self._pem["client_certificate"], self._pem["client_key"])
        connection = http.client.HTTPSConnection(
            "127.0.0.1", self._tls_port, timeout=TIMEOUT, context=context
        )
        with closing(connection):
            connection.request("GET", path, None, headers)
            return connection.getresponse().status


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    directory = tmp_path_factory.mktemp("server")
    pem = write_pem(directory)
    plain, peer, secure = reserve(3)
    options = {
        "enable-v2": "true",
        "bcrypt-cost": "4",
        "listen-client-urls": f"http://127.0.0.1:{plain},https://127.0.0.1:{secure}",
        "cert-file": pem["certificate"],
        "key-file": pem["key"],
        "trusted-ca-file": pem["ca"],
        "client-cert-auth": "true",
    }
    with cluster(directory, 1, OURS, options, (plain, peer)) as members:
        server = Server(members[0].endpoint, secure, pem)
        server.auth("PUT", "users/root", user="root", password="r")
        yield server


@pytest.fixture()
def server(running):
    """The server, with authentication enabled through v3."""
    assert "error" not in running.v3("auth/enable")
    running.keys("PUT", "/secret?value=hidden")
    return running


def guest_status(server):
    return server.keys("GET", "/secret", "").status


def test_guests_are_admitted_only_by_enabling_through_v2(server):
    assert guest_status(server) == 401
    for disable in (lambda: server.auth("DELETE", "enable"), lambda: server.v3("auth/disable")):
        server.auth("DELETE", "enable")
        assert server.auth("PUT", "enable").status == 200
        assert guest_status(server) == 200
        assert "error" in server.v3("kv/range", "", key=b64("/secret"))
        disable()
        assert "error" not in server.v3("auth/enable", "")
        assert server.auth("GET", "roles/guest").status == 200
        assert guest_status(server) == 401
        assert server.keys("PUT", "/secret?value=x", "").status == 401


def test_enabling_again_through_v3_ends_guest_access_and_watches(server):
    server.auth("DELETE", "enable")
    server.auth("PUT", "enable")
    with server.watch("/secret?stream=true", "") as watch:
        server.v3("auth/enable")
        server.keys("PUT", "/secret?value=new")
        assert watch.read() == b""
    assert guest_status(server) == 401


def test_users_and_roles_are_the_same_in_both_apis(server):
    who = server.user("both", read=["/both/*"])
    server.keys("PUT", "/both/k?value=v")
    assert server.v3("kv/range", who, key=b64("/both/k"))["count"] == "1"
    assert "error" in server.v3("kv/range", who, key=b64("/secret"))
    perm = {"permType": "READWRITE", "key": b64("/m"), "range_end": b64("/p")}
    server.v3("auth/role/grant", name="both", perm=perm)
    assert [server.keys("PUT", path, who).status for path in ("/n", "/p")] == [201, 401]
    patterns = server.auth("GET", "roles/both").json()["permissions"]["kv"]
    assert patterns == {"read": ["/both/*", "[/m, /p)"], "write": ["[/m, /p)"]}
    server.auth("PUT", "roles/both", role="both", revoke={"kv": {"write": ["[/m, /p)"]}})
    assert [server.keys(method, "/n", who).status for method in ("GET", "PUT")] == [200, 401]


def test_a_writer_learns_no_values(server):
    who = server.user("writer", write=["/secret"])
    for method, query in (
        ("PUT", "value=x"),
        ("PUT", "value=x&prevExist=true"),
        ("PUT", "refresh=true&ttl=100"),
        ("PUT", "refresh=true&ttl=100&prevExist=true"),
        ("DELETE", ""),
    ):
        server.keys("PUT", "/secret?value=hidden")
        answer = server.keys(method, f"/secret?{query}", who)
        assert answer.status == 200
        assert b"hidden" not in answer.body and b"prevNode" not in answer.body
    server.keys("PUT", "/secret?value=hidden")
    for method in ("PUT", "DELETE"):
        for query in ("prevValue=guess", "prevIndex=1"):
            assert server.keys(method, f"/secret?{query}", who).status == 401


def test_a_permission_for_a_directory_does_not_reach_its_children(server):
    who = server.user("dir", read=["/dir", "/fresh"], write=["/dir", "/fresh"])
    server.keys("PUT", "/dir/k?value=hidden")
    for method, path in (
        ("GET", "/dir"),
        ("GET", "/dir?quorum=true"),
        ("GET", "/dir?recursive=true"),
        ("GET", "/dir?recursive=true&wait=true"),
        ("POST", "/dir?value=x"),
        ("DELETE", "/dir?recursive=true"),
        ("PUT", "/dir?dir=true&ttl=1&prevExist=true"),
        ("PUT", "/dir?ttl=0&prevExist=true"),
        ("PUT", "/dir?ttl=1&prevExist=true&refresh=true"),
        ("PUT", "/fresh?dir=true&ttl=100"),
    ):
        assert server.keys(method, path, who).status == 401, (method, path)
    assert server.keys("DELETE", "/dir?dir=true", who).json()["errorCode"] == 108
    assert "ttl" not in server.keys("GET", "/dir").json()["node"]
    assert server.keys("GET", "/dir/k").status == 200


def test_deleting_a_key_spares_the_v3_keys_below_it(server):
    who = server.user("above", read=["/above"], write=["/above"])
    for key in ("/above", "/above/k"):
        server.v3("kv/put", key=b64(key), value=b64("hidden"))
    server.keys("DELETE", "/above", who)
    assert server.v3("kv/range", key=b64("/above/k"))["count"] == "1"


def test_a_v3_range_that_covers_the_metadata_gives_no_power_over_other_keys(server):
    who = server.user("late")
    perm = {"permType": "READWRITE", "key": b64("m"), "range_end": b64("\0")}
    server.v3("auth/role/grant", name="late", perm=perm)
    server.keys("PUT", "/lock?value=x&ttl=1000")
    expiry = {"key": b64("~etcd-v2/key/secret"), "value": b64("set 0 1 0")}
    nested = [{"request_txn": {"failure": [{"request_put": expiry}]}}]
    for refused in (
        server.v3("kv/put", who, **expiry),
        server.v3("kv/txn", who, success=nested),
        server.v3("kv/deleterange", who, key=b64("z"), range_end=b64("\0")),
    ):
        assert refused["error"] == "etcdserver: permission denied"
    assert "error" not in server.v3("kv/put", who, key=b64("n"), value=expiry["key"])
    assert server.v3("kv/deleterange", who, key=b64("m"), range_end=b64("~"))["deleted"] == "1"


def test_a_v3_transaction_cannot_attach_a_key_to_the_lease_of_another_user(server):
    owner, other = server.user("owner", write=["/o*"]), server.user("intruder", write=["/p*"])
    lease = server.v3("lease/grant", owner, TTL=1000)["ID"]

    def attach(who, key):
        put = {"request_put": {"key": b64(key), "lease": lease}}
        return server.v3("kv/txn", who, success=[{"request_txn": {"success": [put]}}])

    assert attach(owner, "/o1")["succeeded"] and attach(owner, "/o2")["succeeded"]
    assert attach(other, "/p")["error"] == "etcdserver: permission denied"
    assert "error" not in server.v3("lease/revoke", owner, ID=lease)


def test_a_trailing_slash_does_not_reach_the_parent(server):
    who = server.user("slash", read=["/secret/*"], write=["/secret/*"])
    for method, query in (("GET", ""), ("PUT", "value=x"), ("DELETE", "recursive=true")):
        assert server.keys(method, f"/secret/?{query}", who).status == 401
    for path in ("/secret/..%2Fsecret", "/secret/%2E", "/secret//", "/secret/x"):
        assert b"hidden" not in server.keys("GET", path, who).body
    with server.watch("/secret/?stream=true", who) as watch:
        server.keys("PUT", "/secret?value=hidden")
        server.keys("PUT", "/secret?dir=true")
        server.keys("DELETE", "/secret?dir=true")
        server.auth("DELETE", "users/slash")
        server.keys("PUT", "/secret?value=hidden")
        assert b"hidden" not in watch.read()


@pytest.mark.parametrize("change", ["password", "role", "permission"])
def test_a_change_takes_effect_at_once_and_ends_watches(server, change):
    who = server.user(change, read=["/w*"])
    with server.watch("/w?stream=true", who) as watch:
        server.keys("PUT", "/w?value=before")
        assert b"before" in watch.readline()
        if change == "password":
            server.v3("auth/user/changepw", name=change, password="new")
        elif change == "role":
            server.auth("DELETE", f"roles/{change}")
        else:
            server.auth("PUT", f"roles/{change}", role=change, revoke={"kv": {"read": ["/w*"]}})
        assert server.keys("GET", "/w", who).status == 401
        server.keys("PUT", "/w?value=after")
        assert watch.read() == b""


def test_certificates_and_users_without_a_password(server):
    assert server.with_certificate("/v2/keys/secret", {}) == 401
    server.v3("auth/user/add", name="alice", options={"no_password": True})
    server.auth("PUT", "users/alice", user="alice", grant=["root"])
    for path in ("/v2/keys/secret", "/v2/auth/users"):
        assert server.with_certificate(path, {}) == 200
        assert server.with_certificate(path, basic("root:wrong")) == 401
        assert server.with_certificate(path, {"X-Forwarded-For": "127.0.0.1"}) == 401
        assert server.with_certificate(path, {"X-Forwarded-For": ""} | basic("root:r")) == 200
    assert server.keys("GET", "/secret", "alice:").status == 401
    assert server.auth("PUT", "users/alice", user="alice", password="p").status == 400


def test_a_refused_request_changes_nothing(server):
    who = server.user("whole")
    before = server.v3("auth/status")["authRevision"]
    patterns = {"kv": {"read": ["/a", ""]}}
    refused = (
        server.auth("PUT", "users/half", user="half", password="p", roles=["root", "none"]),
        server.auth("PUT", "users/half", user="half", password="p" * 73),
        server.auth("PUT", "users/whole", user="whole", password="new", grant=["root", "none"]),
        server.auth("PUT", "roles/half", role="half", permissions=patterns),
        server.auth("PUT", "roles/whole", role="whole", grant=patterns),
        server.auth("PUT", "users/whole", who, user="whole", grant=["root"]),
    )
    assert [answer.status for answer in refused] == [404, 400, 404, 400, 400, 401]
    assert server.v3("auth/status")["authRevision"] == before


def test_a_role_that_is_too_large_is_not_half_created(server):
    patterns = {"kv": {"read": ["/a", "/b" * 450_000 + "*"]}}
    assert server.auth("PUT", "roles/large", role="large", permissions=patterns).status == 413
    assert server.auth("GET", "roles/large").status == 404


def test_administrators_can_give_up_their_own_roles(server):
    who = server.user("second")
    server.auth("PUT", "users/second", user="second", grant=["root"])
    body = {"user": "second", "password": "new", "revoke": ["root", "second"]}
    assert server.auth("PUT", "users/second", who, **body).json() == {"user": "second", "roles": []}
    assert server.auth("GET", "users", "second:new").status == 401


def test_roles_add_up_and_a_recursive_request_needs_a_prefix_of_its_path(server):
    who = server.user("first", read=["/queue"])
    server.user("other", read=["/queue/*"])
    server.auth("PUT", "users/first", user="first", grant=["other"])
    server.keys("POST", "/queue?value=x")
    paths = ("/queue", "/queue/?recursive=true", "/queue?recursive=true")
    assert [server.keys("GET", path, who).status for path in paths] == [200, 200, 401]
