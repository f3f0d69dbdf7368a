"""Tests of the API client: its errors, and its paging."""

from services.fleet.api.handler import Api
from services.fleet.api.inprocess import serving
from services.fleet.api.memory_backend import MemoryBackend
from services.fleet.client.api import Client
from services.fleet.client.endpoint import connect
from services.fleet.client.options import Options
from services.fleet.ctl.program import main
from services.lib.transport.testkit_certs import write_pem
from services.lib.transport.tls import TlsConfig


def test_plain_http_to_a_tls_port_is_explained(tmp_path, capsys):
    pem = write_pem(tmp_path)
    tls = TlsConfig(pem["certificate"], pem["key"])
    with serving(Api(MemoryBackend(())), "https://127.0.0.1:0", tls) as url:
        assert main(["--endpoint", url.replace("https", "http"), "list-units"]) == 1
    assert "HTTP request to an HTTPS server" in capsys.readouterr().err


def test_a_list_has_all_pages(monkeypatch, tmp_path):
    replies = {
        "units?alt=json&pageSize=10000": {"units": [], "nextPageToken": "a="},
        "units?alt=json&pageSize=10000&nextPageToken=a%3D": {"units": [{"name": "web.service"}]},
    }
    monkeypatch.setattr(Client, "call", lambda _, method, path, *a, **k: replies.pop(path))
    with connect(Options(f"unix://{tmp_path}/none")) as client:
        assert client.units() == [{"name": "web.service"}]
    assert not replies
