import datetime
import http.client
from collections.abc import Iterator
from pathlib import Path

import pytest

from release.assurance.verify import Selection, verify
from release.manifest import Policy
from release.publishing.serve import PageSettings, Server
from release.publishing.serve.live import render_page
from release.publishing.serve.testkit import serving
from release.publishing.serve.watch import BackgroundVerifier, Verification
from release.publishing.theme import Theme
from release.repository import DeltaGenerator, Payload, Repository, add, withdraw
from release.signing.keys import KeyDirectory
from release.testkit import (
    NOW,
    ONE,
    TWO,
    fail_on_prompt,
    make_release,
    make_repository,
    pinned_root,
)
from services.lib import trust


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    repository = make_repository(tmp_path)
    for version in (ONE, TWO):
        release = make_release(tmp_path, version, repository.keys)
        add(repository, release, "alpha", Policy(), NOW, delta_generator=DeltaGenerator(_delta))
    with serving(repository, "Acme <Linux>") as server:
        yield server


def _delta(old: Payload, new: Payload, path: Path) -> str:
    path.write_bytes(b"difference")
    return "cd" * 32


def _get(server: Server, path: str, method: str = "GET", **headers: str) -> tuple[int, bytes]:
    connection = http.client.HTTPConnection("127.0.0.1", server.server_port, timeout=60)
    connection.request(method, path, headers=headers)
    response = connection.getresponse()
    body = response.read()
    connection.close()
    return response.status, body


def test_an_update_client_verifies_over_http(server: Server, tmp_path: Path) -> None:
    root = (server.directory / "metadata/1.root.json").read_bytes()
    source = trust.Source.at(server.url)
    with trust.session(tmp_path / "cache", root, source, NOW) as session:
        report = verify(session, server.url, Selection(), tmp_path)
    assert report.good
    assert {str(release.version) for release in report.releases} == {"324.0.0", "325.0.0"}


def test_front_page_shows_the_verification_result(server: Server) -> None:
    server.watch.wait()
    status, page = _get(server, "/?from=mail")
    assert status == 200
    text = page.decode()
    assert "Acme &lt;Linux&gt; 325.0.0" in text
    assert "Verified: all files match their signatures." in text
    assert f"SERVER=http://127.0.0.1:{server.server_port}\n" not in text
    assert f"SERVER=http://127.0.0.1:{server.server_port}<" in text
    status, page = _get(server, "/releases/alpha/325.0.0.html")
    name = next(part for part in page.decode().split('"') if part.endswith(".strake.efi"))
    assert _get(server, f"/{name.removeprefix('../../')}")[1] == b"strake.efi 325.0.0" * 50


def test_pages_show_corrupt_files(server: Server) -> None:
    damaged = next(server.directory.glob("targets/alpha/325.0.0/*.strake.raw.zst"))
    damaged.write_bytes(b"other")
    report = server.watch.wait().report
    assert report is not None
    assert not report.good
    for path in ("/", "/releases/alpha/325.0.0.html"):
        text = _get(server, path)[1].decode()
        assert "strake.raw.zst has 5 bytes" in text
        assert damaged.name not in text, "a corrupt file must not be linked"
    assert "1 problem<" in _get(server, "/")[1].decode()


def test_static_files_do_not_shadow_generated_pages(server: Server) -> None:
    (server.directory / "index.html").write_text("static")
    (server.directory / "changes").mkdir()
    (server.directory / "changes/x.html").write_text("static")
    assert b"static" not in _get(server, "/index.html")[1]
    assert _get(server, "/changes/x.html")[0] == 404


@pytest.mark.parametrize("host", ["<b>", "a b", "x/y"])
def test_invalid_host_header_is_not_echoed(server: Server, host: str) -> None:
    server.watch.wait()
    text = _get(server, "/", Host=host)[1].decode()
    assert f"./strake verify {server.url}" in text


def test_browsers_get_an_html_404_page(server: Server) -> None:
    status, page = _get(server, "/nothing", Accept="text/html,*/*")
    assert (status, b"Page not found" in page) == (404, True)
    assert _get(server, "/nothing") == (404, b"")


def test_range_and_head_requests(server: Server) -> None:
    path = next(server.directory.glob("targets/alpha/325.0.0/*.strake.efi"))
    target = f"/{path.relative_to(server.directory)}"
    assert _get(server, target, Range="bytes=0-9") == (206, b"strake.efi")
    assert _get(server, target, method="HEAD") == (200, b"")
    assert _get(server, target, method="HEAD", Range="bytes=0-9") == (200, b"")
    assert _get(server, target, method="POST")[0] == 501
    assert _get(server, "/.lock") == (404, b"")


def test_a_connection_serves_several_requests(server: Server) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", server.server_port, timeout=60)
    for path, status in (("/nothing", 404), ("/metadata/timestamp.json", 200), ("/", 200)):
        connection.request("GET", path)
        response = connection.getresponse()
        assert (response.status, len(response.read())) == (
            status,
            int(response.headers["Content-Length"]),
        )
    connection.close()


def test_a_new_release_is_noticed(server: Server, tmp_path: Path) -> None:
    before = server.watch.wait().report
    assert before is not None
    repository = Repository(server.directory, KeyDirectory(tmp_path / "keys", fail_on_prompt))
    later = NOW + datetime.timedelta(seconds=1)
    withdraw(repository, TWO, "does not <boot>", later)
    after = BackgroundVerifier(server.directory, pinned_root(repository.keys), lambda: later).wait()
    text = _front(server.directory, after)
    assert "does not &lt;boot&gt;" in text
    assert "withdrawn" in text
    assert text.count("There is no release to download") == 2
    assert "Get x 324.0.0" in text


def _front(directory: Path, verification: Verification) -> str:
    text = render_page(directory, verification, PageSettings(Theme("x")), "", "/")
    assert text is not None
    return text


def test_front_page_without_a_verification_report(server: Server, tmp_path: Path) -> None:
    assert "25 % read" in _front(tmp_path, Verification(done=1, total=4))
    assert "no &lt;keys&gt;" in _front(tmp_path, Verification(error="no <keys>"))
    report = server.watch.wait().report
    assert report is not None
    early = _front(server.directory, Verification(channels=report.channels))
    assert "Get x 325.0.0" in early, "releases are listed before they are verified"


@pytest.mark.parametrize(
    ("error", "logged"),
    [
        pytest.param(ConnectionResetError(), "", id="client disconnect"),
        pytest.param(
            ValueError("no"), "error: a request failed: ValueError('no')\n", id="server error"
        ),
    ],
)
def test_requests_that_fail(
    server: Server,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
    error: Exception,
    logged: str,
) -> None:
    """The server logs the error and then closes the connection."""

    def fail() -> None:
        raise error

    with monkeypatch.context() as patch:
        patch.setattr(server.watch, "poll", fail)
        with pytest.raises(http.client.HTTPException):
            _get(server, "/")
    assert capfd.readouterr().err == logged
    assert _get(server, "/metadata/1.root.json")[0] == 200
