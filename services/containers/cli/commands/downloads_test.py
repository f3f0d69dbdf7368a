"""Every command that takes a URL treats CAs, redirects and passwords in the same way."""

import json
import ssl

import pytest

from services.containers.cli.commands import build
from services.containers.deploy import source
from services.containers.deploy.testkit import component
from services.containers.lifecycle import environments
from services.containers.model.documents import EnvironmentRequest
from services.containers.trust import download
from services.lib.certificates.testkit_tls import private_server
from services.lib.errors import StrakeError
from services.lib.http.testkit import ScriptedServer, answer, running

DEPLOYMENT = json.dumps({"Containers": [component("db", 5432)]}).encode()
READERS = {
    "install": (lambda url: environments.requested(EnvironmentRequest(source=url), print), b"A=1"),
    "build": (build._download_variables, b"A=1"),
    "deploy": (source.load, DEPLOYMENT),
    "trust": (download.small_file, b"key"),
}
each_reader = pytest.mark.parametrize(("read", "body"), READERS.values(), ids=READERS)


@pytest.fixture
def server(tmp_path, monkeypatch):
    """An HTTPS server with a CA from plain `openssl req -x509`, and Python 3.13's defaults."""
    create = ssl.create_default_context

    def strict(*args, **options):
        context = create(*args, **options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", strict)
    monkeypatch.setattr(ssl, "_create_default_https_context", strict)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with private_server(tmp_path) as made:
        monkeypatch.setenv("SSL_CERT_FILE", str(made.ca_file))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    with running(ScriptedServer(context)) as scripted:
        yield scripted


def with_secrets(url):
    return url.replace("://", "://me:s%40cret@") + "/file?token=s%40cret"


@each_reader
def test_a_private_ca_and_a_login_work(server, read, body):
    server.answers = [answer(200, body)]
    assert read(with_secrets(server.url))
    assert server.sent("Authorization") == ["Basic bWU6c0BjcmV0"]


@each_reader
def test_a_redirect_to_http_is_refused(server, read, body):
    with running(ScriptedServer()) as plain:
        plain.answers, server.answers = [answer(200, body)], [answer(302, Location=plain.url)]
        with pytest.raises(StrakeError, match="not HTTPS"):
            read(server.url)
    assert not plain.requests


@each_reader
@pytest.mark.parametrize("failure", ["status", "missing", "truncated", "large", "slash"])
def test_an_error_shows_no_secret(server, read, body, failure):
    server.answers = [
        {
            "missing": answer(404),
            "truncated": answer(200, body, Content_Length=len(body) + 1),
            "large": answer(200, body, Content_Length=1 << 30),
        }.get(failure, answer(403))
    ]
    url = with_secrets(server.url)
    with pytest.raises(StrakeError) as caught:
        read(url.replace("me:", "me:a/") if failure == "slash" else url)
    assert "cret" not in caught.value.render()


def test_a_warning_about_the_content_shows_no_secret(server):
    server.answers, lines = [answer(200, b"A=1\nB\n")], []
    environments.requested(EnvironmentRequest(source=with_secrets(server.url)), lines.append)
    assert lines == [f"warning: {server.url}/file:2: the line has no '=' and is ignored"]


def test_deploy_accepts_an_unknown_ca_only_with_insecure(server, monkeypatch):
    monkeypatch.delenv("SSL_CERT_FILE")
    server.answers = [answer(200, DEPLOYMENT)]
    with pytest.raises(StrakeError) as caught:
        source.read(server.url)
    assert "--insecure" in caught.value.hint and not server.requests
    assert list(source.read(server.url, insecure=True).description.components) == ["db"]
