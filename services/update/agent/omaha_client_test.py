import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from services.lib import omaha
from services.update.agent.omaha_client import exchange
from services.update.errors import UpdateServerError
from services.update.settings import from_values

APP = omaha.AppRequest(omaha.OS_APP_ID, update_check=True)
OFFER = omaha.AppResponse.to(APP, omaha.UpdateCheck("2.0.0", action=omaha.Action()))


def body(*apps):
    return omaha.render_response(omaha.Response(apps))


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        omaha.parse_request(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.seen = self.path, self.headers["Authorization"]
        code, headers, content = self.server.reply
        self.send_response(code)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_):
        pass


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr("services.lib.http.proxies.environment", dict)
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.host, server.reply = f"127.0.0.1:{server.server_port}", (200, {}, body(OFFER))
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def ask(server, **keys):
    keys = {"GROUP": "alpha", "SERVER": "http://{}/v1/update/", **keys}
    settings = from_values({key: value.format(server.host) for key, value in keys.items()})
    return exchange(settings, settings.update_server_url(), omaha.Request((APP,)))


LOGIN = {"DOWNLOAD_USER": "a", "DOWNLOAD_PASSWORD": "b"}
ELSEWHERE = {"UPDATE_SERVER": "http://{}/v1/update/"}


@pytest.mark.parametrize(
    ("keys", "authorization"),
    [
        ({}, None),
        ({"UPDATE_SERVER_TOKEN": "secret"}, "Bearer secret"),
        ({"SERVER": "http://a:b@{}/v1/update/"}, "Basic YTpi"),
        ({"UPDATE_SERVER": "http://a:b@{}/v1/update/"}, "Basic YTpi"),
        ({"SERVER": "http://a:b@mirror.invalid", "UPDATE_SERVER": "http://{}/v1/update/"}, None),
        ({**LOGIN, "SERVER": "oci://registry.invalid/os", **ELSEWHERE}, None),
        ({**LOGIN, "SERVER": "", "SERVER_STABLE": "http://mirror.invalid", **ELSEWHERE}, None),
        ({**LOGIN, "SERVER": "", "SERVER_STABLE": "http://{}/os", **ELSEWHERE}, "Basic YTpi"),
    ],
)
def test_credentials(server, keys, authorization):
    assert ask(server, **keys) == OFFER
    assert server.seen == ("/v1/update/", authorization)


def test_the_proxy_is_used(server):
    ask(server, SERVER="http://updates.invalid/v1/update", HTTP_PROXY="http://{}")
    assert server.seen[0] == "http://updates.invalid/v1/update"


@pytest.mark.parametrize(
    ("reply", "text"),
    [
        ((401, {}, b""), "UPDATE_SERVER_TOKEN"),
        ((404, {}, b""), "check that the URL"),
        ((308, {"Location": "https://elsewhere.invalid/"}, b""), "leads to https://elsewhere"),
        ((200, {}, b"<html/>"), "login page"),
        ((200, {}, b" " * 70_000), "larger than"),
        ((200, {}, body()), "said nothing"),
        ((200, {}, body(omaha.AppResponse(omaha.OS_APP_ID))), "did not answer"),
        ((200, {}, body(omaha.AppResponse(omaha.OS_APP_ID, "error-internal"))), "error-internal"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_unusable_answers(server, reply, text):
    server.reply = reply
    with pytest.raises(UpdateServerError) as caught:
        ask(server)
    assert text in caught.value.render()


def test_retry_after(server):
    server.reply = 429, {"Retry-After": "90"}, b""
    with pytest.raises(UpdateServerError) as caught:
        ask(server)
    assert caught.value.retry_after_s == 90


def test_a_failed_connection_names_the_server_without_its_login(server):
    with pytest.raises(UpdateServerError, match="is unreachable") as caught:
        ask(server, UPDATE_SERVER="https://user:secret@{}/v1/update/?key=secret")
    assert "secret" not in caught.value.render()
