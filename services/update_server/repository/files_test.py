import http.server
import threading

import pytest
from starlette.applications import Starlette
from starlette.testclient import TestClient

from services.lib import omaha
from services.update_server.repository import files
from services.update_server.repository.location import Location


async def anybody(request, name):
    return True


@pytest.mark.parametrize(
    ("name", "cached"),
    [
        ("metadata/1.root.json", True),
        ("metadata/timestamp.json", False),
        ("reproductions/1.0.0/index.json", False),
        ("qualifications/1.0.0/index.json", False),
    ],
)
def test_only_files_that_never_change_are_cached(tmp_path, name, cached):
    (tmp_path / "metadata").mkdir()
    (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / name).write_text("{}")
    with TestClient(Starlette(routes=[files.route(Location(str(tmp_path)), anybody)])) as client:
        response = client.get(f"{omaha.REPOSITORY_PATH}/{name}")
    assert (response.text, response.headers["Cache-Control"] != "no-cache") == ("{}", cached)


def test_a_login_is_never_shown_and_files_behind_it_are_passed_through(tmp_path):
    class Private(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            allowed = is_open or self.headers["Authorization"] == "Basic bWU6c2VjcmV0"
            self.send_response(200 if allowed else 401)
            self.send_header("Content-Length", "2")
            self.end_headers()
            self.wfile.write(b"{}")

    with http.server.HTTPServer(("127.0.0.1", 0), Private) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        public = f"http://127.0.0.1:{server.server_port}"
        location = Location(public.replace("//", "//me:secret@"))
        with TestClient(Starlette(routes=[files.route(location, anybody)])) as client:
            responses = {}
            for is_open in (False, True):
                location.changed()
                assert location.has_login is not is_open
                path = f"{omaha.REPOSITORY_PATH}/metadata/timestamp.json"
                responses[is_open] = client.get(path, follow_redirects=False)
        server.shutdown()
    assert (str(location), responses[False].text) == (public, "{}")
    assert responses[True].headers["Location"] == f"{public}/metadata/timestamp.json"
