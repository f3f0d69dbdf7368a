"""Sends the same requests to this server and to upstream etcd, and compares the responses."""

from __future__ import annotations

import base64
import json
import re
from collections import Counter

import pytest

from services.etcd.v2.testkit import ours, send, upstream

JSON = {"Content-Type": "application/json"}
HEADERS = ("content-type", "allow", "x-content-type-options", "www-authenticate")


@pytest.fixture(scope="module")
def endpoints(tmp_path_factory):
    directory = tmp_path_factory.mktemp("servers")
    with ours(directory, options={"bcrypt-cost": "4"}) as one, upstream(directory) as other:
        yield one[0].endpoint, other[0].endpoint


def basic(credentials):
    return {"Authorization": "Basic " + base64.b64encode(credentials.encode()).decode()}


def observe(endpoint, method, path, body, headers):
    text = body if body is None or isinstance(body, str | bytes) else json.dumps(body)
    answer = send(endpoint, method, "/v2/" + path, text, headers)
    shown = re.sub(rb'"[0-9a-f]{13,16}"|127\.0\.0\.1:\d{4,5}', b"...", answer.body)
    # This server cannot tell a list of patterns that was null from an empty one.
    if method == "GET":
        shown = re.sub(rb'("read"|"write"):null', rb"\1:[]", shown)
    if path.startswith("keys"):
        return answer.status, answer.json().get("errorCode")
    fields = {name: answer.headers.get(name) for name in HEADERS}
    return answer.status, fields, "x-etcd-cluster-id" in answer.headers, shown


@pytest.fixture()
def same(endpoints):
    def check(method, path, body=None, headers=None):
        here, there = (observe(each, method, path, body, headers) for each in endpoints)
        assert here == there, (method, path, body)
        return here[0]

    return check


def test_paths_and_methods(same):
    paths = (
        "", "nothing", "machines", "machines/", "members", "members/", "members/leader",
        "members/leader/", "members/x", "members/0", "members/1f", "members/1f/x", "membersx",
        "members/" + "f" * 17, "stats", "stats/", "stats/x", "stats/self/", "auth", "auth/",
        "auth/enable", "auth/enable/", "auth/users", "auth/users/", "auth/users/u", "auth/users/u/",
        "auth/users/u/x", "auth/users/%3Cu%FF", "auth/roles", "auth/roles/", "auth/roles/r",
        "auth/roles/root", "auth/roles/r/x",
    )  # fmt: skip
    for path in paths:
        for method in ("GET", "HEAD", "PUT", "POST", "DELETE", "PATCH"):
            same(method, path)
    for name in ("self", "leader", "store"):
        for method in ("HEAD", "PUT", "POST"):
            assert same(method, f"stats/{name}") == 405


def test_malformed_members(same):
    bodies = (
        "", " ", "{", '{"peerURLs":', '{"peerURLs":["a', "tru", "-", "1.", '"\\', "x", "{]", "{} x",
        "{}:", "{}r", "{}{}", "{}é", "[]", "1", '"a"', "true", "null", "{}", "NaN", "\ufeff{}",
        "[" * 20_000, "9" * 5000, '{"peerURLs":[]}', '{"peerURLs":null}', '{"peerURLs":"a"}',
        '{"peerURLs":{}}', '{"peerURLs":[1]}', '{"peerURLs":[[]]}', '{"peerURLs":[null]}',
        '{"PEERURLS":["a"]}',
    )  # fmt: skip
    for body in bodies:
        assert same("POST", "members", body, JSON) == 400
    urls = (
        "", "a", "a:1", "10.0.0.1:2380", ":1", "://a", "ftp://a:1", "http://a", "http://a:1/",
        "http://a:1/b", "http://a:b", "http://a:1x", "http://a b:1", "http://[::1", "http://[::1]",
        "http://::1:2", "http://a:1\0", "http:a",
    )  # fmt: skip
    for url in urls:
        assert same("PUT", "members/1f", {"peerURLs": [url]}, JSON) == 400
    for kind in ("", "text/plain", "Application/JSON", "Application/JSON ; a=b", "A/B;c"):
        same("POST", "members", "{}", {"Content-Type": kind})
    assert same("PUT", "members/1f", {"peerURLs": ["http://127.0.0.1:1"]}, JSON) == 404


def test_changes_to_an_existing_member(endpoints):
    outcomes = []
    for endpoint in endpoints:
        (member,) = send(endpoint, "GET", "/v2/members").json()["members"]
        assert send(endpoint, "GET", "/v2/members/leader").json() == member
        assert send(endpoint, "GET", "/v2/machines").body.decode() == member["clientURLs"][0]
        own, urls = f"members/{member['id']}", {"peerURLs": member["peerURLs"]}
        requests = (("POST", "members", urls), ("PUT", own, urls), ("DELETE", own, None))
        outcomes.append([observe(endpoint, *request, JSON) for request in requests])
    assert outcomes[0] == outcomes[1]
    assert [outcome[0] for outcome in outcomes[0]] == [409, 204, 500]


def test_statistics_have_the_same_fields(endpoints):
    def shape(value):
        return [(k, shape(v)) for k, v in value.items()] if isinstance(value, dict) else type(value)

    for name in ("self", "leader", "store"):
        here, there = (send(each, "GET", f"/v2/stats/{name}") for each in endpoints)
        assert shape(here.json()) == shape(there.json())
        assert here.body.endswith(b"}")
        assert here.headers["content-type"] == there.headers["content-type"]


def kv(**lists):
    return {"kv": lists}


def test_roles(same):
    def put(**fields):
        status = same("PUT", "auth/roles/r", {"role": "r", **fields})
        same("GET", "auth/roles")
        return status

    for body in ("", "{", "[]", "null", '{"role":1}', '{"role":"x"}', '{"role":"r","grant":[]}'):
        assert same("PUT", "auth/roles/r", body) == 400
    assert put(permissions=kv(read="/a")) == 400
    assert put(grant=kv(read=["/a"])) == 404
    assert put(permissions=kv(read=["*", "/<é>", "/a*"], write=["/a*"])) == 201
    assert put() == 409
    assert put(permissions=kv(read=["/b"]), grant=kv(read=["/c"])) == 400
    assert put(grant=kv(read=["/new", "/a*"])) == 409
    assert put(grant=kv(write=["/new", "/new"])) == 409
    assert put(grant=kv(write=["*", "/a", "/a/*"])) == 200
    assert put(revoke=kv(read=["/a*", "/never"])) == 200
    assert put(revoke=kv(read=["/never"])) == 400
    assert put(grant=kv(read=["/x"]), revoke=kv(read=["/x"])) == 400
    assert put(grant=kv(read=["/a"]), revoke=kv(write=["/a", "*"])) == 200
    assert same("DELETE", "auth/roles/r") == 200
    assert same("PUT", "auth/roles/r", '{"ROLE":"r","grant":{},"other":1} trailing') == 201
    assert same("DELETE", "auth/roles/r") == 200
    for body in ({"role": "root"}, {"role": "root", "grant": kv(read=["/a"])}):
        assert same("PUT", "auth/roles/root", body) == 403


def test_users(same):
    def put(name="u", **fields):
        status = same("PUT", f"auth/users/{name}", {"user": name, **fields})
        same("GET", f"auth/users/{name}")
        return status

    for role in "ab":
        same("PUT", f"auth/roles/{role}", {"role": role, "permissions": kv(read=["/a"])})
    assert same("PUT", "auth/users/u", {"user": "v", "password": "p"}) == 400
    assert put(password=1) == 400
    assert put(password=None, roles=[]) == 400
    assert put(grant=["a"]) == 404
    assert put(password="p", roles=["a"], revoke=["b"]) == 400
    assert put(password="p") == 201
    assert put(password="p", roles=["a"]) == 409
    assert put(grant=["b", "a"]) == 200
    assert put() == 400
    assert put(grant=["root", "a"]) == 409
    assert put(revoke=["a", "root"]) == 409
    assert put(password="q", grant=["root"], revoke=["a"]) == 200
    assert put(revoke=["b", "root"]) == 200
    assert put("v", password="p", roles=["a", "root"]) == 200
    assert put("w", password="p", roles=[]) == 201
    assert same("GET", "auth/users") == 200
    for path in ("users/u", "users/v", "users/w", "roles/a", "roles/b"):
        assert same("DELETE", f"auth/{path}") == 200


@pytest.mark.costly
def test_enabled_authentication(same, endpoints):
    root, user = basic("root:r"), basic("u:p:é")
    assert same("PUT", "auth/users/root", {"user": "root", "password": "r"}) == 201
    patterns = kv(read=["/a", "/d/*", "/p*"], write=["/d/*", "/p*"])
    same("PUT", "auth/roles/r", {"role": "r", "permissions": patterns})
    same("PUT", "auth/users/u", {"user": "u", "password": "p:é", "roles": ["r"]})
    assert same("PUT", "auth/enable") == 200
    assert same("PUT", "auth/enable", None, root) == 409
    for endpoint in endpoints:
        body = json.dumps({"user": "root", "revoke": ["root"]})
        assert send(endpoint, "PUT", "/v2/auth/users/root", body, root).status == 200
    assert same("GET", "auth/users/root", None, root) == 200
    assert same("GET", "auth/roles/guest", None, root) == 200
    assert same("PUT", "keys/a", "value=1") == 201
    assert same("GET", "keys") == 401
    wrong = (basic("root:x"), basic("none:x"), basic("root"), {"Authorization": "Basic !"})
    for headers in (*wrong, {"Authorization": "Bearer x"}):
        assert same("GET", "keys/a", None, headers) == 401
    for headers in (None, user):
        for path in ("auth/enable", "auth/users", "auth/roles/r", "members", "members/1f"):
            for method in ("GET", "PUT", "DELETE"):
                same(method, path, None, headers)
    everything = kv(read=["/*"], write=["/*"])
    assert same("PUT", "auth/roles/guest", {"role": "guest", "revoke": everything}, root) == 200
    assert same("GET", "keys/a") == 401
    for method, path in (
        ("PUT", "a"), ("PUT", "d/x"), ("PUT", "p/x"), ("PUT", "pq"), ("POST", "d"), ("POST", "d/"),
        ("GET", "a"), ("GET", "a?recursive=true"), ("GET", "d"), ("GET", "d/?recursive=true"),
        ("GET", "p?recursive=true"), ("GET", ""), ("DELETE", "d?recursive=true"),
        ("DELETE", "p?recursive=true"),
    ):  # fmt: skip
        same(method, f"keys/{path}", None, user)
    assert same("DELETE", "auth/users/root", None, root) == 403
    assert same("DELETE", "auth/enable", None, root) == 200
    for path in ("users/root", "users/u", "roles/r", "roles/guest"):
        assert same("DELETE", f"auth/{path}") == 200


def test_store_statistics_and_metrics_count_alike(endpoints):
    def figures(endpoint):
        text = send(endpoint, "GET", "/metrics").body.decode()
        metrics = re.findall(r"^(etcd_debugging_store_\S+) (\S+)$", text, re.MULTILINE)
        counted = Counter({name: float(value) for name, value in metrics})
        counted.update(send(endpoint, "GET", "/v2/stats/store").json())
        return counted

    requests = (
        ("PUT", "s?value=1"), ("PUT", "s/x"), ("PUT", "s?prevExist=false"), ("POST", "q"),
        ("PUT", "s?prevExist=true&value=2"), ("PUT", "s?prevValue=1"), ("DELETE", "x?prevValue=1"),
        ("PUT", "s?prevValue=2&value=3"), ("DELETE", "s"), ("DELETE", "s"),
        ("GET", "q?recursive=true"), ("GET", "s?recursive=true"),
        ("PUT", "s?prevExist=true"), ("GET", "s?wait=true&waitIndex=2"),
    )  # fmt: skip
    increases = []
    for endpoint in endpoints:
        before = figures(endpoint)
        for method, path in requests:
            send(endpoint, method, f"/v2/keys/{path}")
        increase = figures(endpoint) - before
        # Upstream also counts its own lookups of whether authentication is enabled, and never
        # exports the metrics of failures.
        differing = re.compile('^gets|"get"|_failed_')
        increases.append({k: v for k, v in increase.items() if not differing.search(k)})
    assert increases[0] == increases[1]
    assert increases[0]["setsFail"] == 1
    assert figures(endpoints[0])['etcd_debugging_store_writes_failed_total{action="update"}'] == 1
