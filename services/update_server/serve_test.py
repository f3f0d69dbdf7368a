"""The real program, over HTTP."""

import base64
import hashlib
import socket
from xml.etree import ElementTree

import httpx
import pytest

from release.publishing.export.oci.testkit import export
from services.lib import omaha, trust
from services.lib.certificates.testkit_tls import private_server
from services.lib.http.tls import client_context
from services.update_server.__main__ import main
from services.update_server.model import OS_APP_ID
from services.update_server.testkit import now, publish, running, signed_repository

APP = f"{{{OS_APP_ID.upper()}}}"
CHECK = '<ping active="1" a="-1" r="-1"></ping><updatecheck targetversionprefix=""></updatecheck>'


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    return signed_repository(tmp_path_factory.mktemp("repository"), "1.0.0", "2.0.0")


@pytest.fixture(scope="module")
def server(tmp_path_factory, repository):
    flags = "--new-machines-per-minute", "20", "--trusted-proxy", "127.0.0.1"
    directory = tmp_path_factory.mktemp("server")
    with running(directory, *flags, repository=repository.store.directory) as started:
        yield started
    assert started.process.returncode == 0
    assert "Traceback" not in started.log.read_text()


@pytest.fixture(scope="module")
def http(server):
    with httpx.Client(base_url=server.url, timeout=60, trust_env=False) as client:
        yield client


def request(machine, inner=CHECK, *, app=APP, version="1.0.0", track="alpha"):
    return f"""<?xml version="1.0" encoding="UTF-8"?>
<request protocol="3.0" version="update_engine-0.4.10" installsource="scheduler" ismachine="1">
<os version="Chateau" platform="CoreOS" sp="{version}_x86_64"></os>
<app appid="{app}" machineid="{machine}" version="{version}" track="{track}" hardware_class=""
 oem="" lang="en-US" board="amd64-usr" delta_okay="false" >{inner}</app></request>"""


def ask(http, *arguments, **options):
    response = http.post("/v1/update/", content=request(*arguments, **options))
    assert response.status_code == 200
    return ElementTree.fromstring(response.content).find("app")


def admin(http, server, method, path, **body):
    headers = {"Authorization": f"Bearer {server.token}"}
    response = http.request(method, f"/api/v1{path}", headers=headers, json=body or None)
    assert response.is_success, response.text
    return response.json()


def test_a_foreign_client_gets_a_package_that_it_can_download(http):
    noise = '<event eventtype="3" eventresult="2" previousversion=""></event>'
    machine = "{0A1B2C3D-0000-4000-8000-00000000000F}"
    app = ask(http, machine, CHECK + noise, version="ForcedUpdate")
    assert app.get("appid") == APP
    assert [(each.tag, each.get("status")) for each in app] == [
        ("ping", "ok"),
        ("updatecheck", "ok"),
        ("event", "ok"),
    ]
    package = app.find(".//package")
    data = http.get(app.find(".//url").get("codebase") + package.get("name")).content
    assert (len(data), hashlib.sha256(data).hexdigest()) == (
        int(package.get("size")),
        package.get("hash_sha256"),
    )
    assert base64.b64decode(package.get("hash")) == hashlib.new("sha1", data).digest()


def test_unknown_applications_groups_and_machines_get_valid_responses(http):
    assert ask(http, "a", app="{other}").get("status") == "error-unknownApplication"
    event = '<event eventtype="3" eventresult="1"/>'
    for machine, track, reason in (("a", "typo", "unknown-group"), ("", "alpha", "no-machine-id")):
        app = ask(http, machine, CHECK + event, track=track)
        check = app.find("updatecheck")
        assert (check.get("status"), check.get("reason")) == ("noupdate", reason)
        assert app.find("event") is None


def test_a_client_that_cannot_hold_a_reboot_is_told_noupdate_once_it_has_installed(http, server):
    path, policy = f"/apps/{OS_APP_ID}/groups", {"hold_reboots": True}
    admin(http, server, "POST", path, id="held", channel="alpha", policy=policy)
    assert ask(http, "held", track="held").find("updatecheck").get("holdreboot") == "true"
    installed = '<event eventtype="3" eventresult="1"/>'
    check = ask(http, "held", CHECK + installed, track="held").find("updatecheck")
    assert (check.get("status"), check.get("reason")) == ("noupdate", "reboot-held")


def test_a_release_can_be_rolled_out_as_soon_as_it_is_published(http, server, repository):
    publish(repository, "3.0.0")
    admin(http, server, "POST", f"/apps/{OS_APP_ID}/groups/alpha/rollouts", version="3.0.0")
    assert ask(http, "next").find(".//manifest").get("version") == "3.0.0"


def test_the_repository_is_served(http, server, repository, tmp_path):
    directory = repository.store.directory
    root = (directory / "metadata/1.root.json").read_bytes()
    with trust.session(tmp_path, root, trust.Source.at(f"{server.url}/repository"), now()) as tuf:
        target = tuf.find("alpha/2.0.0/strake.efi")
        assert b"".join(tuf.part(target, 5, 10)) == tuf.read(target)[5:15]
    (directory / "targets/link").symlink_to(repository.keys.path / "1.root.json")
    for path in ("targets/link", "targets/%2e%2e/%2e%2e/keys/1.root.json", "targets/alpha", "x"):
        assert http.get(f"/repository/{path}").status_code == 404
    (directory / "targets/link").unlink()


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (b"", 400),
        (b"<request protocol='3.0'><app lang></app></request>", 400),
        (b'<!DOCTYPE r [<!ENTITY a "b">]><request protocol="3.0"/>', 400),
        ('<!DOCTYPE r><request protocol="3.0"/>'.encode("utf-16"), 400),
        (b'<request protocol="3.0"/>'.ljust(65536), 200),
        (b'<request protocol="3.0"/>'.ljust(65537), 413),
        ([b" " * 40_000] * 2, 413),
    ],
    ids=["empty", "malformed", "doctype", "utf-16", "largest", "large", "chunked"],
)
def test_bad_bodies(http, body, status):
    content = iter(body) if isinstance(body, list) else body
    assert http.post("/v1/update", content=content).status_code == status


@pytest.mark.parametrize(
    ("head", "status"),
    [(b"Content-Length: 1000000000\r\n\r\n", b"413"), (b"X: " + b"x" * 66_000, b"400")],
    ids=["body", "head"],
)
def test_large_requests_are_refused_before_they_have_arrived(server, head, status):
    with socket.create_connection(("127.0.0.1", httpx.URL(server.url).port), 60) as connection:
        connection.sendall(b"POST /v1/update/ HTTP/1.1\r\nHost: x\r\n" + head)
        assert connection.recv(100).split()[1] == status


def test_a_check_that_expects_100_continue_is_answered(server):
    body = omaha.render_request(omaha.Request((omaha.AppRequest("unknown"),)))
    head = f"POST /v1/update/ HTTP/1.1\r\nHost: a\r\nContent-Length: {len(body)}\r\n"
    with socket.create_connection(("127.0.0.1", httpx.URL(server.url).port), 60) as connection:
        connection.sendall(f"{head}Expect: 100-continue\r\nConnection: close\r\n\r\n".encode())
        assert connection.recv(4096).startswith(b"HTTP/1.1 100 ")
        connection.sendall(body)
        response = connection.makefile("rb").read()
    assert response.startswith(b"HTTP/1.1 200 ")
    assert response.endswith(b"</response>")


def test_only_new_machines_are_limited(http):
    def status(machine, address="192.0.2.1"):
        headers = {"X-Forwarded-For": address}
        return http.post("/v1/update/", content=request(machine), headers=headers).status_code

    statuses = [status(f"flood{number}") for number in range(40)]
    assert statuses[:20] == [200] * 20
    assert 429 in statuses[20:]
    assert status("flood0") == status("other", "192.0.2.2") == 200


@pytest.mark.costly
def test_tls_and_a_restart_after_sigkill(tmp_path, repository):
    with private_server(tmp_path) as certificates:
        context = client_context(ca_file=str(certificates.ca_file))
    flags = "--tls-cert", str(tmp_path / "server.pem"), "--tls-key", str(tmp_path / "server.pem")
    error = '<event eventtype="3" eventresult="0" errorcode="268435490"/>'
    with (
        running(tmp_path, *flags, repository=repository.store.directory) as first,
        httpx.Client(base_url=first.url, verify=context, timeout=60, trust_env=False) as http,
    ):
        assert ask(http, "a").find(".//url").get("codebase").startswith("https://127.0.0.1:")
        ask(http, "a", error)
        first.process.kill()
    with (
        running(tmp_path, repository=repository.store.directory) as second,
        httpx.Client(base_url=second.url, timeout=60, trust_env=False) as http,
    ):
        assert second.token == ""
        (machine,) = admin(http, first, "GET", "/machines")["items"]
        assert (machine["state"], machine["error_code"]) == ("failed", 34)


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--repository", "{tmp}/missing"], "is not a release repository"),
        (["--database", "mysql://host/db"], "must start with postgresql://"),
        (["--database", "postgresql://u:secret@/db?host={tmp}"], "is not available"),
        (["--tls-cert", "{tmp}/a", "--tls-key", "{tmp}/b"], "cannot use"),
        (["--tls-cert", "{tmp}/a"], "must be given together"),
        (["--listen", "127.0.0.1:{port}"], "Address already in use"),
    ],
)
def test_errors_at_the_start(flags, message, tmp_path, server, capsys):
    flags = [flag.format(tmp=tmp_path, port=httpx.URL(server.url).port) for flag in flags]
    assert main(["--data-dir", str(tmp_path), "--listen", "127.0.0.1:0", *flags]) != 0
    output = capsys.readouterr()
    assert output.err.startswith("error: ")
    assert message in output.err
    assert "secret" not in output.err
    assert output.out == ""


def test_an_export_is_served_below_a_proxys_path(tmp_path):
    repository = signed_repository(tmp_path, "1.0.0")
    root = (repository.store.directory / "metadata/1.root.json").read_bytes()
    export(repository, tmp_path / "stick", now=now())
    public, flag = "https://example.org/updates", f"--repository=file://{tmp_path}/stick"
    with (
        running(tmp_path, flag, f"--public-url={public}") as server,
        httpx.Client(base_url=server.url, timeout=60, trust_env=False) as http,
    ):
        assert ask(http, "a", version="0.1").find(".//package").get("hash")
        source = trust.Source.at(f"{server.url}/repository")
        with trust.session(tmp_path / "cache", root, source, now()) as tuf:
            target = tuf.find("alpha/1.0.0/strake.efi")
            assert b"".join(tuf.part(target, 5, 10)) == tuf.read(target)[5:15]
        assert http.get("/api/v1/groups/").headers["Location"] == f"{public}/api/v1/groups"
        assert http.get("/openapi.json").json()["servers"] == [{"url": public}]
        lock = {"client_params": {"id": "a", "group": "default"}}
        headers = {"fleet-lock-protocol": "true"}
        assert http.post(f"{server.url}//v1/pre-reboot", json=lock, headers=headers).is_success
        ask(http, "lost", track="typo")
        (stray,) = admin(http, server, "GET", "/machine-problems")["items"]
        assert (stray["machine_id"], stray["group_id"]) == ("lost", "typo")
        ask(http, "lost")
        assert not admin(http, server, "GET", "/machine-problems")["items"]
        assert http.get("/healthz").text == "ok\n"
