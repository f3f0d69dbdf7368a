import socket
import ssl
import time
from contextlib import ExitStack, closing

import pytest

from services.cluster.ca.issuer import new_ca
from services.containers.api import server
from services.containers.api.errors import Conflict, Forbidden, Unreachable
from services.containers.api.messages import Response
from services.containers.api.testkit import route, serving
from services.containers.client import Client, Host, http_transport
from services.containers.daemon.ca import open_ca
from services.lib.certificates import pki


def refuse(request):
    raise Conflict("it exists")


TABLE = [
    route("GET", "/", lambda request: Response("hello")),
    route("PUT", "/", refuse, upload=True),
]


def write(directory, role, ca, certificate, key):
    directory.mkdir(exist_ok=True)
    for name, text in (("ca.crt", ca), (f"{role}.crt", certificate), (f"{role}.key", key)):
        (directory / name).write_text(text)
    return directory


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls")
    with serving(directory, TABLE) as running:
        yield directory / "tls", Host("127.0.0.1", port=running.port, scheme="https")


@pytest.fixture
def host(shared):
    return shared[1]


@pytest.fixture
def ca(shared, tmp_path, monkeypatch):
    monkeypatch.setattr(http_transport, "RETRY_DELAYS_S", ())
    ca = open_ca(tmp_path / "user", "user")
    write(shared[0], "server", ca.pem, *ca.issue_server(["127.0.0.1"]))
    return ca


def get(host, directory):
    with Client(tls_directory=str(directory)) as client:
        return client.request(host, "GET", "/").data


def test_the_users_certificate_is_admitted(host, ca, tmp_path):
    assert get(host, tmp_path / "user") == "hello"
    with Client(tls_directory=str(tmp_path / "user")) as client, pytest.raises(Conflict):
        client.request(host, "PUT", "/", upload=[b"x" * 1_000_000] * 5)


def test_a_hosts_certificate_and_another_cas_are_refused(host, ca, tmp_path):
    write(tmp_path / "host", "client", ca.pem, *ca.issue_server(["other"]))
    open_ca(tmp_path / "stranger", "user")
    (tmp_path / "stranger/ca.crt").write_text(ca.pem)
    for name in ("host", "stranger"):
        with pytest.raises(Forbidden, match="refused the client certificate"):
            get(host, tmp_path / name)


def test_no_certificate_and_plain_http_are_refused(host, ca):
    context = ssl.create_default_context(cadata=ca.pem)
    plain = socket.create_connection((host.name, host.port))
    with context.wrap_socket(plain, server_hostname=host.name) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        with pytest.raises(ssl.SSLError, match="CERTIFICATE_REQUIRED"):
            connection.recv(100)
    with socket.create_connection((host.name, host.port)) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert connection.recv(100).startswith(b"HTTP/1.0 400")


def test_the_client_checks_the_servers_name(shared, host, ca, tmp_path):
    write(shared[0], "server", ca.pem, *ca.issue_server(["other"]))
    with pytest.raises(Unreachable, match="certificate is not valid"):
        get(host, tmp_path / "user")


def test_a_new_ca_also_ends_open_connections(shared, host, ca, tmp_path):
    with Client(tls_directory=str(tmp_path / "user")) as client:
        client.request(host, "GET", "/")
        (shared[0] / "ca.crt").write_text(open_ca(tmp_path / "new", "user").pem)
        with pytest.raises(Forbidden):
            client.request(host, "GET", "/")


def test_of_a_clusters_certificates_only_the_administrators_is_admitted(shared, host, tmp_path):
    now, key = time.time(), pki.new_key()
    public, ca = pki.public_key(key), new_ca("prod", now)
    member = ca.issue_member(public, "1" * 32, ["127.0.0.1"], now, 60)
    write(shared[0], "server", ca.certificate, member, key)
    for certificate in (
        ca.issue_worker(public, "2" * 32, now, 60),
        ca.issue_user(public, "user:viewer", now, 60),
        ca.issue_peer(public, ["127.0.0.1"], now, 60),
    ):
        with pytest.raises(Forbidden, match="gives no access"):
            get(host, write(tmp_path, "client", ca.certificate, certificate, key))
    root = ca.issue_user(public, "root", now, 60)
    assert get(host, write(tmp_path, "client", ca.certificate, root, key)) == "hello"


def test_silent_connections_do_not_lock_out_a_client(host, ca, tmp_path, monkeypatch):
    monkeypatch.setattr(server, "MAX_HANDSHAKES", 2)
    monkeypatch.setattr(server, "MAX_CONNECTIONS", 6)
    with ExitStack() as stack:
        for _ in range(10):
            stack.enter_context(closing(socket.create_connection((host.name, host.port))))
        assert get(host, tmp_path / "user") == "hello"
