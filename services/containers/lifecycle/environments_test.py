"""Variables from files and URLs."""

import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler

import pytest


@pytest.fixture
def url(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path)
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def test_arguments_override_files_which_override_the_url(host, url):
    (host.root / "remote.env").write_bytes(b"\xef\xbb\xbfA=url\r\nB=url\r\nC=url\r\n")
    (host.root / "local.env").write_bytes(b"\xef\xbb\xbfB=file\r\nC=file\r\n")
    sources = f"--env-url {url}/remote.env --env-file {host.root}/local.env"
    host.gear(f"install web:1 web {sources} C=argument")
    assert host.gear("env web") == "A=url\nB=file\nC=argument\n"


def test_a_failed_download_changes_nothing(host, url):
    assert "cannot download" in host.gear(f"install web:1 web --env-url {url}/none", status=1)
    assert not host.snapshot()[0]


def test_a_huge_file_of_variables_is_not_read(host, tmp_path):
    with (tmp_path / "huge").open("w") as file:
        file.truncate(3 << 30)
    assert "is larger than" in host.gear("set-env web --env-file", file.name, status=1)
