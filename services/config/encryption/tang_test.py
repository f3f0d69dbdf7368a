"""The requests to a Tang server. clevis_test.py covers the exchange itself."""

import ssl

import pytest

from services.config.encryption import tang
from services.config.errors import ConfigError
from services.lib.certificates.testkit_tls import BODY, private_server
from services.lib.http.testkit import ScriptedServer, answer, running


def test_a_server_behind_https_may_have_a_ca_from_plain_openssl(tmp_path, monkeypatch):
    create = ssl.create_default_context

    def strict(*args, **options):
        """Python 3.13's default."""
        context = create(*args, **options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", strict)
    monkeypatch.setattr(ssl, "_create_default_https_context", strict)
    with private_server(tmp_path) as server:
        with pytest.raises(ConfigError, match="CERTIFICATE_VERIFY_FAILED"):
            tang.http_post(server.url, b"{}")
        monkeypatch.setenv("SSL_CERT_FILE", str(server.ca_file))
        assert tang.http_post(server.url, b"{}") == BODY


def test_no_proxy_is_used_and_no_password_is_shown(monkeypatch):
    with running(ScriptedServer()) as server, running(ScriptedServer()) as proxy:
        server.answers = proxy.answers = [answer(404)]
        monkeypatch.setenv("http_proxy", proxy.url)
        for name in ("no_proxy", "NO_PROXY"):
            monkeypatch.delenv(name, raising=False)
        with pytest.raises(ConfigError, match="404") as caught:
            tang.http_post(server.url.replace("://", "://me:secret@"), b"{}")
    assert "secret" not in caught.value.render() and not proxy.requests
    assert (server.sent("Content-Type"), server.bodies) == (["application/jwk+json"], [b"{}"])
