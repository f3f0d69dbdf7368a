"""This server and upstream etcd give the same HTTP responses when run with the same flags."""

from __future__ import annotations

import http.client
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

import pytest

from services.etcd.client.testkit import cluster
from services.etcd.ports.http_access import AccessRules, host_name

OURS = (sys.executable, "-m", "services.etcd.server")
TIMEOUT = 30.0
SHOWN = (
    "access-control-allow-headers",
    "access-control-allow-methods",
    "access-control-allow-origin",
    "allow",
    "content-type",
    "location",
    "x-content-type-options",
)


@dataclass(frozen=True, slots=True)
class Response:
    """The parts of an HTTP response that are compared."""

    status: int
    headers: dict[str, str]
    body: str


def fetch(target: str, method: str, path: str, headers: Mapping[str, str]) -> Response:
    connection = http.client.HTTPConnection(target, timeout=TIMEOUT)
    body = "{}" if method == "POST" else None
    connection.request(method, path, body, dict(headers))
    response = connection.getresponse()
    found = {name: value for name in SHOWN if (value := response.getheader(name)) is not None}
    # Upstream etcd prints the lines of its checks in any order.
    text = "".join(sorted(response.read().decode().splitlines(keepends=True)))
    result = Response(response.status, found, text)
    connection.close()
    return result


FLAGS: dict[str, dict[str, str]] = {
    "defaults": {},
    "listed": {
        "cors": "http://a.example:80,https://b.example:8443",
        "host-whitelist": "127.0.0.1,good.example,::1",
    },
    "no-gateway": {"enable-grpc-gateway": "false"},
}


@pytest.fixture(scope="module", params=list(FLAGS))
def targets(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[str, str]]:
    """The endpoints of an upstream etcd and of this server."""
    folder, options = tmp_path_factory.mktemp("etcd"), FLAGS[request.param]
    (folder / "theirs").mkdir()
    (folder / "ours").mkdir()
    with (
        cluster(folder / "theirs", options=options) as theirs,
        cluster(folder / "ours", program=OURS, options=options) as ours,
    ):
        yield theirs.endpoints[0], ours.endpoints[0]


REQUESTS: list[tuple[str, str, dict[str, str]]] = [
    ("GET", "/health", {}),
    ("GET", "/health", {"Origin": "http://a.example:80"}),
    ("GET", "/health", {"Origin": "http://c.example"}),
    ("GET", "/health", {"Host": "bad.example"}),
    ("GET", "/health", {"Host": "good.example:1234"}),
    ("GET", "/health", {"Host": "[::1]:2379"}),
    ("POST", "/health", {}),
    ("GET", "/version", {"Origin": "https://b.example:8443"}),
    ("DELETE", "/version", {}),
    ("OPTIONS", "/v3/kv/put", {"Origin": "http://a.example:80"}),
    ("OPTIONS", "/anything", {}),
    ("GET", "/", {}),
    ("GET", "/anything", {"Origin": "http://a.example:80"}),
    ("GET", "/livez", {}),
    ("GET", "/readyz?verbose", {"Origin": "http://a.example:80"}),
    ("GET", "/readyz/nothing", {}),
    ("POST", "/v3/cluster/member/none", {}),
    ("POST", "/v3/kv/put", {"Origin": "http://a.example:80"}),
    ("POST", "/v3beta/kv/put", {"Origin": "http://c.example"}),
    ("POST", "/v3alpha/kv/put", {}),
    ("GET", "/v2/keys", {}),
    ("POST", "/livez", {}),
    ("GET", "/livez/", {}),
    ("GET", "/version/", {}),
    ("POST", "/debug/vars", {}),
    ("GET", "/debug/vars/", {}),
    ("GET", "//version", {}),
    ("HEAD", "/x/./../version", {}),
    ("GET", "/%2fversion?a=%20&b", {}),
    ("GET", "/a%20b//<c>/%C3%A9", {}),
    ("GET", "/v3", {}),
    ("GET", "/v3/.", {}),
    ("GET", "/v3beta", {}),
    ("POST", "/v3//kv/put", {}),
]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("method", "path", "headers"),
    REQUESTS,
    ids=lambda value: value if isinstance(value, str) else "-".join(value.values()) or "plain",
)
def test_plain_http(
    targets: tuple[str, str], method: str, path: str, headers: dict[str, str]
) -> None:
    theirs, ours = (fetch(target, method, path, headers) for target in targets)
    for since_3_6 in (',"storage":"3.5.0"', "[+]non_learner ok\n"):
        ours = replace(ours, body=ours.body.replace(since_3_6, ""))
    if '"code"' in theirs.body:  # the JSON of errors differs between builds of upstream etcd
        assert (ours.status, ours.headers) == (theirs.status, theirs.headers)
    else:
        assert ours == theirs


@pytest.mark.parametrize(
    ("value", "name"),
    [
        ("a", "a"),
        ("a:1", "a"),
        ("[::1]:1", "::1"),
        ("[::1]", "[::1]"),
        ("::1", "::1"),
        ("", ""),
        (":1", ""),
    ],
)
def test_host_name(value: str, name: str) -> None:
    assert host_name(value) == name


def test_empty_and_wildcard_rules_allow_all() -> None:
    for rules in (AccessRules(), AccessRules(frozenset("*"), frozenset("*"))):
        assert rules.allows_host("any") and dict(rules.headers_for(""))
