"""`./strake docs`, with a fake build."""

import socket

import pytest
from click.testing import CliRunner

from cli.commands.development import docs
from release.manual import step
from release.manual.pages import ManualError


@pytest.fixture(autouse=True)
def _built(tmp_path, monkeypatch):
    (tmp_path / "site").mkdir()
    (tmp_path / "site/index.html").write_text("the manual")
    step.archive(tmp_path / "site", tmp_path / step.ARCHIVE, 1)
    monkeypatch.setattr(docs, "_build", lambda brand: tmp_path / step.ARCHIVE)


def call(*arguments):
    return CliRunner().invoke(docs.docs, list(map(str, arguments)), catch_exceptions=False)


def test_the_output_goes_only_into_an_empty_directory(tmp_path):
    call("--output", tmp_path / "public/docs")
    assert (tmp_path / "public/docs/index.html").read_text() == "the manual"
    with pytest.raises(ManualError, match="not empty"):
        call("--output", tmp_path / "public")


def test_the_site_is_served_until_ctrl_c(monkeypatch):
    responses = []

    def serve_one(server):
        with socket.create_connection(server.server_address) as client:
            client.sendall(b"GET / HTTP/1.0\r\n\r\n")
            server.handle_request()
            responses.append(client.makefile().read())
        raise KeyboardInterrupt

    monkeypatch.setattr(docs.ThreadingHTTPServer, "serve_forever", serve_one)
    done = call("--port", 0)
    assert (done.exit_code, "http://127.0.0.1:" in done.output) == (0, True)
    assert responses[0].endswith("the manual")


def test_a_port_in_use_is_an_error():
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        pytest.raises(ManualError, match="listen"),
    ):
        call("--port", taken.getsockname()[1])
