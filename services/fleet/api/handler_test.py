"""Tests for the HTTP API, including its compatibility with fleet 1.0's responses."""

import http.client
import json
import socket
import time
from base64 import b64encode
from contextlib import closing, contextmanager
from hashlib import sha1, sha256

import pytest

from services.fleet.api import access
from services.fleet.api.access import Access, Role
from services.fleet.api.backend import Unavailable
from services.fleet.api.handler import Api
from services.fleet.api.inprocess import serving
from services.fleet.api.memory_backend import MemoryBackend
from services.fleet.model import FleetMachine
from services.lib.transport.testkit_certs import write_pem
from services.lib.transport.tls import TlsConfig

ONE, TWO = "1" * 32, "2" * 32
MACHINES = (FleetMachine(TWO, "192.0.2.2"), FleetMachine(ONE, "192.0.2.1", {"disk": "ssd"}))
TRUE = [{"section": "Service", "name": "ExecStart", "value": "/bin/true"}]
JSON = {"Content-Type": "application/json"}


class Client:
    """A JSON client on one Unix socket connection."""

    def __init__(self, url):
        self.connection = http.client.HTTPConnection("fleet")
        self.connection.sock = socket.socket(socket.AF_UNIX)
        self.connection.sock.connect(url.removeprefix("unix://"))

    def __call__(self, method, path, body=None, headers=JSON):
        data = body if isinstance(body, str | None) else json.dumps(body)
        target = path if path.startswith("/") else f"/fleet/v1/{path}"
        self.connection.request(method, target, data, headers)
        response = self.connection.getresponse()
        self.headers = response.headers
        text = response.read()
        return response.status, json.loads(text) if text else None

    def error(self, *request):
        status, found = self(*request)
        assert found["error"]["code"] == status
        return status, found["error"]["message"]


@contextmanager
def client_of(cluster):
    with serving(Api(cluster)) as url:
        client = Client(url)
        with closing(client.connection):
            yield client


@pytest.fixture
def api():
    with client_of(MemoryBackend(MACHINES)) as client:
        yield client


def test_unit_lifecycle(api):
    body = {"name": "a.service", "desiredState": "loaded", "options": TRUE}
    assert api("PUT", "units/a.service", body) == (201, None)
    unit = {**body, "currentState": "loaded", "machineID": ONE}
    assert api("GET", "units/a.service") == (200, unit)
    assert api("GET", "/v1-alpha/units?alt=json") == (200, {"units": [unit]})
    assert api("PUT", "units/a.service", {"desiredState": "launched"}) == (204, None)
    assert api("PUT", "units/a.service", body) == (204, None)
    assert api("PUT", "units/a.service", {"desiredState": "launched"}) == (204, None)
    status, state = api("GET", "state/a.service")
    assert status == 200 and abs(state.pop("since") - time.time()) < 60
    assert state == {
        "name": "a.service",
        "hash": sha1(b"[Service]\nExecStart=/bin/true\n").hexdigest(),
        "machineID": ONE,
        "systemdLoadState": "loaded",
        "systemdActiveState": "active",
        "systemdSubState": "running",
    }
    assert api("DELETE", "units/a.service") == (204, None)
    assert api.error("DELETE", "units/a.service") == (404, "unit does not exist")
    assert api("GET", "units") == (200, {})
    assert api.headers["Server"] == "fleetd/1.0.0"


def test_new_contents_reset_the_desired_state(api):
    api("PUT", "units/a.service", {"desiredState": "launched", "options": TRUE})
    other = [{**TRUE[0], "value": "/bin/false"}]
    assert api("PUT", "units/a.service", {"options": other}) == (201, None)
    assert api("GET", "units/a.service")[1]["desiredState"] == "inactive"


REJECTED = {
    "unknown unit": ("GET", "units/a.service", None, 404, "unit does not exist"),
    "unknown state": ("GET", "state/a.service", None, 404, "unit state does not exist"),
    "no options": ("PUT", "units/a.service", {}, 409, "exist and options field empty"),
    "no state": (
        "PUT", "units/known.service", {"options": TRUE},
        409, "must provide DesiredState to update existing unit",
    ),
    "other name": (
        "PUT", "units/a.service", {"name": "b.service", "options": TRUE},
        400, 'name in URL "a.service" differs from unit name in request body "b.service"',
    ),
    "bad name": ("PUT", "units/a.conf", {"options": TRUE}, 400, 'invalid unit type: "conf"'),
    "bad state": (
        "PUT", "units/known.service", {"desiredState": "up"},
        400, 'invalid value "up" for desiredState',
    ),
    "bad state of a new unit": (
        "PUT", "units/a.service", {"desiredState": "up", "options": TRUE},
        400, 'invalid value "up" for desiredState',
    ),
    "template": (
        "PUT", "units/t@.service", {"desiredState": "launched"},
        400, 'cannot activate template "t@.service"',
    ),
    "new template": (
        "PUT", "units/u@.service", {"desiredState": "launched", "options": TRUE},
        400, 'cannot activate template "u@.service"',
    ),
    "contradiction": (
        "PUT",
        "units/a.service",
        {
            "options": [
                {"section": "X-Fleet", "name": "Global", "value": "true"},
                {"section": "X-Fleet", "name": "MachineID", "value": "1"},
            ]
        },
        400,
        "MachineID cannot be used with Global",
    ),
    "invalid JSON": ("PUT", "units/a.service", "{", 400, "unable to decode body: "),
    "a list": ("PUT", "units/a.service", [], 400, "unable to decode body: a unit is not an object"),
    "deeply nested JSON": ("PUT", "units/a.service", "[" * 100_000, 400, "unable to decode body: "),
    "a number": ("PUT", "units/a.service", {"name": 1}, 400, "unable to decode body: name"),
    "body too large": ("PUT", "units/a.service", "x" * (5 << 20), 413, "request body larger than"),
    "wrong method": (
        "POST", "units/a.service", {},
        405, "only GET, PUT and DELETE supported against this resource",
    ),
    "discovery": ("PUT", "discovery", {}, 400, "only GET supported against this resource"),
    "root": ("GET", "/", None, 405, ""),
    "prefix": ("GET", "/fleet/v1", None, 405, ""),
    "other path": ("GET", "/fleet/v2/units", None, 404, ""),
    "deeper path": ("GET", "units/a.service/x", None, 404, ""),
    "bad token": ("GET", "units?nextPageToken=x", None, 400, "invalid nextPageToken"),
    "page 0": ("GET", "units?nextPageToken=ZAAAAA==", None, 400, "does not match this request"),
    "two tokens": (
        "GET", "units?nextPageToken=ZAACAA==&nextPageToken=ZAACAA==", None,
        400, "too many values",
    ),
    "restart of a stopped unit": ("POST", "units/known.service/restart", {}, 409, "not started"),
    "metadata that is no object": (
        "POST", f"machines/{ONE}/preview-metadata", {"metadata": ["a"]}, 400, "metadata is not"
    ),
    "unknown machine": ("POST", "machines/3/drain", {}, 404, "machine does not exist"),
}  # fmt: skip


@pytest.mark.parametrize("row", REJECTED.values(), ids=REJECTED)
def test_invalid_requests_are_rejected(api, row):
    method, path, body, status, message = row
    api("PUT", "units/known.service", {"options": TRUE})
    api("PUT", "units/t@.service", {"options": TRUE})
    found, actual = api.error(method, path, body)
    assert found == status and message in actual
    assert len(api("GET", "units")[1]["units"]) == 2


def test_json_content_type_is_required(api):
    rejection = (415, "only acceptable Content-Type is application/json")
    for headers in ({}, {"Content-Type": "text/plain"}):
        assert api.error("PUT", "units/a.service", "{}", headers) == rejection
        assert api.error("POST", "rebalance", "{}", headers) == rejection
    headers = {"Content-Type": "application/json; charset=utf-8"}
    assert api("PUT", "units/a.service", {"options": TRUE}, headers) == (201, None)


def test_pages(api):
    names = [f"u{index:03}.service" for index in range(150)]
    for name in names:
        api("PUT", f"units/{name}", {"options": TRUE})
    _, first = api("GET", "units")
    assert first["nextPageToken"] == "ZAACAA=="
    _, second = api("GET", "units?nextPageToken=ZAACAA==")
    assert [unit["name"] for unit in first["units"] + second["units"]] == names
    assert "nextPageToken" not in second
    _, whole = api("GET", "units?pageSize=10000")
    assert len(whole["units"]) == 150


def test_states_of_one_machine_or_unit(api):
    global_options = [*TRUE, {"section": "X-Fleet", "name": "Global", "value": "true"}]
    api("PUT", "units/g.service", {"desiredState": "launched", "options": global_options})
    api("PUT", "units/a.service", {"desiredState": "launched", "options": TRUE})

    def found(query):
        rows = api("GET", f"state{query}")[1].get("states", ())
        return [(row["name"][0], row["machineID"][0]) for row in rows]

    assert found("") == [("a", "1"), ("g", "1"), ("g", "2")]
    assert found(f"?machineID={TWO}") == [("g", "2")]
    assert found("?unitName=a.service&machineID=") == [("a", "1")]
    assert found("?unitName=x.service") == []


def test_metadata(api):
    path = f"/{ONE}/metadata/"
    changes = [
        {"op": "add", "path": f"{path}zone", "value": {"value": "a"}},
        {"op": "replace", "path": f"{path}rack", "value": "7"},
        {"op": "remove", "path": f"{path}disk", "Value": {"value": ""}},
        {"op": "add", "path": f"{path}row", "Value": {"value": "9"}},
    ]
    assert api("PATCH", "machines", changes) == (204, None)
    machine = {
        "id": ONE,
        "primaryIP": "192.0.2.1",
        "metadata": {"zone": "a", "rack": "7", "row": "9"},
    }
    assert api("GET", "machines")[1]["machines"][0] == machine
    for bad, status, message in [
        ({"op": "move", "path": f"{path}x"}, 400, "invalid op: expect add, remove, or replace"),
        ({"op": "add", "path": f"{path}a b", "value": "x"}, 400, "machine metadata path invalid"),
        (
            {"op": "add", "path": f"{path}x"},
            400,
            "invalid value: add and replace require a value",
        ),
        ({"op": "add", "path": "/3/metadata/x", "value": "x"}, 404, 'machine "3" does not exist'),
    ]:
        remove = {"op": "remove", "path": f"{path}zone"}
        assert api.error("PATCH", "machines", [remove, bad]) == (status, message)
    assert api("GET", "machines")[1]["machines"][0] == machine


def test_cordon_and_drain(api):
    api("PUT", "units/a.service", {"desiredState": "launched", "options": TRUE})
    assert api("POST", f"machines/{ONE}/drain", {}) == (204, None)
    assert api("GET", "units/a.service")[1]["machineID"] == TWO
    assert api("GET", "machines")[1]["machines"][0]["cordoned"] is True
    api("POST", f"machines/{TWO}/cordon", {})
    api("PUT", "units/b.service", {"desiredState": "launched", "options": TRUE})
    reasons = {"reasons": ["2 machines: cordoned"]}
    assert api("GET", "units/b.service/reasons") == (200, reasons)
    api("POST", f"machines/{ONE}/uncordon", {})
    assert api("GET", "units/b.service")[1]["machineID"] == ONE


def test_rebalance(api):
    api("POST", f"machines/{ONE}/cordon", {})
    for name in "abcd":
        api("PUT", f"units/{name}.service", {"desiredState": "launched", "options": TRUE})
    api("POST", f"machines/{ONE}/uncordon", {})
    status, found = api("POST", "rebalance", {})
    assert status == 200
    assert [(move["name"], move["machineID"]) for move in found["moves"]] == [
        ("a.service", TWO),
        ("b.service", TWO),
    ]


def test_restart(api):
    api("PUT", "units/a.service", {"desiredState": "launched", "options": TRUE})
    before = api("GET", "state/a.service")[1]["since"]
    status, found = api("POST", "units/a.service/restart", {})
    assert status == 200
    assert api("GET", "state/a.service")[1]["since"] >= found["restarted"] > before


def test_launching_a_unit_launches_its_wants(api):
    def wanting(*names):
        rows = [{"section": "Unit", "name": "Wants", "value": " ".join(names)}]
        return {"options": [*TRUE, *rows]}

    api("PUT", "units/db.service", wanting("disk@1.service", "web.service", "t@.service"))
    api("PUT", "units/disk@1.service", {"options": TRUE})
    api("PUT", "units/t@.service", {"options": TRUE})
    api("PUT", "units/other.service", {"options": TRUE})
    body = {**wanting("db.service", "network-online.target"), "desiredState": "launched"}
    assert api("PUT", "units/web.service", body) == (201, None)
    states = {unit["name"]: unit["desiredState"] for unit in api("GET", "units")[1]["units"]}
    assert [name for name, state in states.items() if state == "launched"] == [
        "db.service",
        "disk@1.service",
        "web.service",
    ]


def test_journal(api):
    api("PUT", "units/a.service", {"options": TRUE})
    assert api.error("GET", "units/a.service/journal") == (
        409,
        "unit is not on a single machine (start it)",
    )
    api("PUT", "units/a.service", {"desiredState": "launched"})
    api.connection.request("GET", "/fleet/v1/units/a.service/journal?lines=5")
    response = api.connection.getresponse()
    assert response.headers["Content-Type"] == "text/plain; charset=utf-8"
    assert response.read() == b"a.service is simulated and has no journal.\n"
    assert api.error("GET", "units/a.service/journal?lines=few") == (400, "lines must be a number")
    status, message = api.error("GET", "units/a.service/journal?output=-n")
    assert status == 400 and message.startswith("output must be one of short-iso, short,")


def test_status(api):
    for desired, active, note in (("loaded", "inactive", "3"), ("launched", "active", "0")):
        api("PUT", "units/a.service", {"desiredState": desired, "options": TRUE})
        api.connection.request("GET", "/fleet/v1/units/a.service/status")
        response = api.connection.getresponse()
        assert f"Active: {active} (" in response.read().decode()
        assert response.headers["Fleet-Note"] == note


def test_join_error_makes_the_api_unavailable():
    join_error = "machine ID is already in use by 10.0.0.5"
    with serving(Api(MemoryBackend(MACHINES), join_error=lambda: join_error)) as url:
        client = Client(url)
        with closing(client.connection):
            message = f"fleet server unable to communicate with etcd: {join_error}"
            assert client.error("GET", "machines") == (503, message)


def test_a_browser_gets_a_page(api):
    api.connection.request("GET", "/", headers={"Accept": "text/html,*/*;q=0.8"})
    response = api.connection.getresponse()
    text = response.read().decode()
    assert response.status == 200
    policy = response.headers["Content-Security-Policy"]
    for tag in ("script", "style"):
        content = text.partition(f"<{tag}")[2].partition(">")[2].partition(f"</{tag}>")[0]
        digest = b64encode(sha256(content.encode()).digest()).decode()
        assert f"{tag}-src 'sha256-{digest}'" in policy
    assert "://" not in text  # The page refers to no external resources.


def test_events(api):
    with serving(Api(cluster := MemoryBackend(MACHINES))) as url:
        reader, writer = Client(url).connection, Client(url)
        reader.request("GET", "/fleet/v1/events")
        stream = reader.getresponse()
        assert stream.headers["Content-Type"] == "text/event-stream"
        assert stream.readline().startswith(b":") and stream.readline() == b"\n"
        writer("PUT", "units/a.service", {"options": TRUE})
        writer("DELETE", "units/a.service")
        lines = [stream.readline().decode().rstrip() for _ in range(6)]
        unit = {"name": "a.service", "options": TRUE}
        unit |= {"desiredState": "inactive", "currentState": "inactive"}
        assert lines[0] == lines[3] == "event: unit"
        data = [json.loads(lines[n].removeprefix("data: ")) for n in (1, 4)]
        assert data[0] == {"kind": "unit", "name": "a.service", "unit": unit}
        assert data[1] == {"kind": "unit", "name": "a.service"}
        reader.close()
        stream.close()
        writer.connection.close()
    assert cluster._readers == []


def test_metrics(api):
    api("PUT", "units/a.service", {"desiredState": "launched", "options": TRUE})
    api.connection.request("GET", "/metrics")
    lines = api.connection.getresponse().read().decode().splitlines()
    assert "fleet_machines 2" in lines
    assert 'fleet_units{desired="launched"} 1' in lines
    assert 'fleet_unit_states{active="active"} 1' in lines
    assert 'fleet_api_requests_total{code="201",method="PUT"} 1' in lines
    assert "# TYPE fleet_api_requests_total counter" in lines


def test_discovery_matches_the_routes(api):
    status, found = api("GET", "discovery")
    assert status == 200
    for resource in found["resources"].values():
        for method in resource["methods"].values():
            path = method["path"].replace("{unitName}", "x.service")
            status, _ = api(method["httpMethod"], path, {} if "request" in method else None)
            assert status in (200, 404, 409)
    assert found["resources"]["Units"]["methods"]["Set"]["request"] == {"$ref": "Unit"}
    drain = {"httpMethod": "POST", "path": "machines/*/drain", "role": "admin", "machines": True}
    assert drain in found["routes"]


class UnavailableCluster(MemoryBackend):
    async def units(self):
        raise Unavailable("etcd is down")

    async def events(self):
        raise Unavailable("etcd is down")


def test_registry_outage_returns_503():
    with client_of(UnavailableCluster(MACHINES)) as api:
        message = "fleet server unable to communicate with etcd: etcd is down"
        assert api.error("GET", "units") == (503, message)
        assert api.error("GET", "events") == (503, message)


ROLES = """
admin certificate alice  # her laptop
operator token 0p3r
Viewer anyone
"""


def test_roles(tmp_path):
    (tmp_path / "roles").write_text(ROLES)
    roles = access.read(tmp_path / "roles")
    handler = Api(MemoryBackend(MACHINES), lambda: roles)
    pem = write_pem(tmp_path)
    tls = TlsConfig(pem["certificate"], pem["key"], pem["ca"])
    operator = {**JSON, "Authorization": "Bearer 0p3r"}
    with serving(handler, "https://127.0.0.1:0", tls) as url:
        import ssl

        context = ssl.create_default_context(cafile=pem["ca"])
        host, port = url.removeprefix("https://").split(":")

        def status(method, path, headers=JSON):
            connection = http.client.HTTPSConnection(host, int(port), context=context)
            with closing(connection):
                connection.request(
                    method, f"/fleet/v1/{path}", json.dumps({"options": TRUE}), headers
                )
                return connection.getresponse().status

        assert status("GET", "units") == 200
        assert status("PUT", "units/a.service") == 403
        assert status("PUT", "units/a.service", {**JSON, "Authorization": "Bearer x"}) == 403
        assert status("PUT", "units/a.service", operator) == 201
        assert status("POST", "rebalance", operator) == 403
        context.load_cert_chain(pem["client_certificate"], pem["client_key"])
        assert status("POST", "rebalance") == 200


def test_anonymous_client_gets_401():
    handler = Api(MemoryBackend(MACHINES), lambda: Access(Role.NONE))
    with serving(handler, "http://127.0.0.1:0") as url:
        connection = http.client.HTTPConnection(url.removeprefix("http://"))
        with closing(connection):
            connection.request("GET", "/fleet/v1/units")
            response = connection.getresponse()
            assert (response.status, response.headers["WWW-Authenticate"]) == (401, "Bearer")


@pytest.mark.parametrize("line", ["chief anyone", "admin", "admin token", "viewer anyone else"])
def test_bad_roles(tmp_path, line):
    (tmp_path / "roles").write_text(f"# roles\n{line}\n")
    with pytest.raises(access.AccessError, match="line 2 is not a valid rule"):
        access.read(tmp_path / "roles")
