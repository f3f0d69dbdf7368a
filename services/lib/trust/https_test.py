import pytest
from tuf.api.exceptions import DownloadError

from services.lib.certificates.testkit_tls import BODY, private_server
from services.lib.http.testkit import downgrading
from services.lib.trust import HttpFetcher


def test_a_server_with_a_private_ca_is_trusted_once_the_system_trusts_the_ca(tmp_path, monkeypatch):
    with private_server(tmp_path) as server:
        with pytest.raises(DownloadError, match="CERTIFICATE_VERIFY_FAILED"):
            b"".join(HttpFetcher().fetch(server.url))
        monkeypatch.setenv("SSL_CERT_FILE", str(server.ca_file))
        assert b"".join(HttpFetcher().fetch(server.url)) == BODY


def test_a_mirror_may_redirect_to_http_which_gets_no_login(tmp_path, monkeypatch):
    with downgrading(tmp_path, BODY) as (origin, plain):
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
        assert b"".join(HttpFetcher(login=("me", "s3cret")).fetch(origin.url)) == BODY
    assert origin.sent("Authorization") == ["Basic bWU6czNjcmV0"]
    assert plain.sent("Authorization") == [None]
