"""Tests for the errors that the API client reports."""

from services.fleet.api.handler import Api
from services.fleet.api.inprocess import serving
from services.fleet.api.memory_backend import MemoryBackend
from services.fleet.ctl.program import main
from services.lib.transport.testkit_certs import write_pem
from services.lib.transport.tls import TlsConfig


def test_plain_http_to_a_tls_port_is_explained(tmp_path, capsys):
    pem = write_pem(tmp_path)
    tls = TlsConfig(pem["certificate"], pem["key"])
    with serving(Api(MemoryBackend(())), "https://127.0.0.1:0", tls) as url:
        assert main(["--endpoint", url.replace("https", "http"), "list-units"]) == 1
    assert "HTTP request to an HTTPS server" in capsys.readouterr().err
