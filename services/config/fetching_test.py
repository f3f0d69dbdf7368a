import datetime
import gzip
import http.server
import math
import ssl
import threading
import time
from contextlib import contextmanager, suppress

import pytest

from services.config.desired import Context, DesiredState, File, Remote, Transport
from services.config.downloads import resolve
from services.config.errors import ConfigError
from services.config.fetching import fetch
from services.config.read import read
from services.config.testkit_bombs import merging, packed
from services.etcd.ports.certificates import write_certificate
from services.lib.certificates.testkit_tls import BODY, private_server
from services.lib.http.testkit import ScriptedServer, answer, running
from tests.harness import ports

CLOSED = f"127.0.0.1:{ports.reserve_one()}"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.path.encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@contextmanager
def server(context=None, handler=Handler):
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as listening:
        if context:
            listening.socket = context.wrap_socket(listening.socket, server_side=True)
        thread = threading.Thread(target=listening.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield listening.server_port
        finally:
            listening.shutdown()
            thread.join()


def test_a_proxy():
    with server() as port:
        by_proxy = Transport(proxies=(("http", f"http://127.0.0.1:{port}"),))
        found = fetch(Remote("http://name.invalid/x", transport=by_proxy))
        assert found == b"http://name.invalid/x"


def test_no_proxy_bypasses_the_proxy():
    with server() as port:
        proxies = (("http", f"http://{CLOSED}"), ("no", "127.0.0.0/8"))
        remote = Remote(f"http://127.0.0.1:{port}/x", transport=Transport(proxies))
        assert fetch(remote) == b"/x"


def test_self_signed_certificate(tmp_path):
    cert_file, key_file = tmp_path / "cert.pem", tmp_path / "key.pem"
    write_certificate(cert_file, key_file, ["127.0.0.1"], datetime.timedelta(days=1))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert_file, key_file)
    with server(context) as port:
        url = f"https://127.0.0.1:{port}/x"
        trusting = Transport(ca_bundle=cert_file.read_text())
        assert fetch(Remote(url, transport=trusting)) == b"/x"
        with pytest.raises(ConfigError, match="certificate verify failed"):
            fetch(Remote(url), sleep=lambda _: None)


def test_private_ca_is_trusted_only_if_configured(tmp_path):
    with private_server(tmp_path) as https:
        transport = Transport(ca_bundle=https.ca_file.read_text())
        assert fetch(Remote(https.url, transport=transport), sleep=lambda _: None) == BODY
        with pytest.raises(ConfigError, match="certificate verify failed"):
            fetch(Remote(https.url), sleep=pytest.fail)


def test_a_redirect_may_lead_from_https_to_http_as_in_ignition_but_without_secrets(tmp_path):
    with private_server(tmp_path) as made:
        transport = Transport(ca_bundle=made.ca_file.read_text())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    with running(ScriptedServer(context)) as https, scripted(OK) as (plain, seen):
        https.answers = [answer(302, Location=plain)]
        remote = Remote(with_login(https.url), headers=(("x-token", "t"),), transport=transport)
        assert fetch(remote) == b"content"
    assert (seen[0]["Authorization"], seen[0]["X-Token"]) == (None, None)


def test_corrupt_ca_bundle():
    broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    remote = Remote(f"https://{CLOSED}/x", transport=Transport(ca_bundle=broken))
    with pytest.raises(ConfigError, match="certificate"):
        fetch(remote)


@contextmanager
def scripted(*responses):
    """Serve (status, headers, body) in order, then repeat the last. Yield the URL and requests."""
    requests = []

    class Scripted(Handler):
        def do_GET(self):
            status, headers, body = responses[min(len(requests), len(responses) - 1)]
            requests.append(self.headers)
            self.send_response(status)
            for name, value in {"Content-Length": str(len(body)), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        do_CONNECT = do_GET

    with server(handler=Scripted) as port:
        yield f"http://127.0.0.1:{port}", requests


OK = (200, {}, b"content")
ENDLESS = Transport(retry_s=None)


def with_login(url):
    return url.replace("://", "://me:s%40cret@")


def test_credentials_stay_with_their_server():
    with (
        scripted(OK) as (other, elsewhere),
        scripted((302, {"Location": "/b"}, b""), (307, {"Location": other}, b"")) as (url, here),
    ):
        assert fetch(Remote(with_login(url), headers=(("x-token", "t"),))) == b"content"
    sent = [(request["Authorization"], request["X-Token"]) for request in (*here, *elsewhere)]
    assert sent == [("Basic bWU6c0BjcmV0", "t"), ("Basic bWU6c0BjcmV0", "t"), (None, None)]


def test_the_password_of_a_proxy_does_not_follow_a_redirect_past_the_proxy():
    with scripted(OK) as (direct, seen), scripted((302, {"Location": direct}, b"")) as (proxy, got):
        transport = Transport((("http", with_login(proxy)), ("no", "127.0.0.1")))
        fetch(Remote("http://name.invalid/", transport=transport))
    assert got[0]["Proxy-Authorization"] and not seen[0]["Proxy-Authorization"]


def test_default_headers_are_those_of_ignition_and_can_be_replaced():
    with scripted(OK) as (url, requests):
        fetch(Remote(url, headers=(("user-agent", "mine"),)))
    assert requests[0]["Accept"].startswith("application/vnd.coreos.ignition+json;version=3.6.0")
    assert requests[0].get_all("User-Agent") == ["mine"]


@pytest.mark.parametrize(
    ("response", "options", "cause"),
    [
        ((404, {}, b""), {}, "404 Not Found"),
        ((503, {}, b""), {}, "503 Service Unavailable"),
        ((302, {"Location": "?s%40cret"}, b""), {}, "more than 10 redirects"),
        ((302, {"Location": "file:///etc/hosts"}, b""), {}, "not an HTTP or HTTPS URL"),
        ((200, {"Content-Length": "9"}, b"a"), {}, "truncated"),
        ((200, {"Content-Length": str(3 << 30)}, b""), {}, "larger than"),
        (OK, {"compression": "gzip"}, "not compressed with gzip"),
        (OK, {"digest": "sha256-00"}, "expected 00"),
        (OK, {"headers": (("A", "s%40cret\n"),)}, "malformed"),
        (OK, {"transport": Transport((("http", "http://me:s%40cret@a:b"),))}, "cannot be used"),
        (OK, {"transport": Transport((("http", "http:/me:s%40cret"),))}, "cannot be used"),
    ],
)
def test_messages_name_the_cause_and_no_credential(response, options, cause):
    shown = []
    with scripted(response) as (url, _):
        remote = Remote(f"{with_login(url)}/a?signature=s%40cret", **options)
        with pytest.raises(ConfigError, match=cause) as caught:
            fetch(remote, sleep=lambda _: None, progress=shown.append)
    assert "cret" not in " ".join((caught.value.render(), *shown))


def test_a_proxy_that_refuses_is_not_asked_again():
    with scripted((407, {}, b"")) as (proxy, _):
        transport = Transport((("https", with_login(proxy)),), retry_s=None)
        with pytest.raises(ConfigError, match="proxy answered"):
            fetch(Remote("https://name.invalid/", transport=transport), sleep=pytest.fail)


def test_ignition_retries_any_server_error_for_as_long_as_it_takes():
    pauses, shown = [], []
    with scripted(*[(501, {}, b"")] * 40, OK) as (url, _):
        remote = Remote(url, transport=ENDLESS)
        assert (
            fetch(remote, pauses.append, max_retry_s=math.inf, progress=shown.append) == b"content"
        )
    assert pauses[:7] == [0.2, 0.4, 0.8, 1.6, 3.2, 5, 5] and sum(pauses) > 150
    assert 5 <= len(shown) <= 7 and shown[0] == f"waiting for {url}: 501 Not Implemented; retrying"


def test_http_total_ends_the_retries():
    pauses = []
    config = merging([f"http://{CLOSED}/"]).replace(
        '"config"', '"timeouts":{"httpTotal":90},"config"'
    )
    result = read(
        config.encode(), Context(), lambda r: fetch(r, pauses.append, max_retry_s=math.inf)
    )
    assert "`httpTotal` is 90 s" in result.findings[0].text and 75 < sum(pauses) < 90


def test_http_total_ends_a_body_that_trickles():
    class Trickle(Handler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            with suppress(OSError):
                for _ in range(300):
                    self.wfile.write(b"a")
                    time.sleep(0.1)

    with server(handler=Trickle) as port, pytest.raises(ConfigError, match="httpTotal"):
        fetch(Remote(f"http://127.0.0.1:{port}/", transport=Transport(total_s=1)))


def test_a_referenced_config_is_not_decompressed_beyond_the_limit():
    with scripted((200, {}, packed(3000))) as (url, _):
        (finding,) = read(merging([url], compression="gzip").encode(), Context(), fetch).findings
    assert "larger than the 64 MiB" in finding.text


def test_remote_files_are_limited_in_total():
    with scripted((200, {}, gzip.compress(bytes(1 << 20)))) as (url, requests):
        files = tuple(File(f"/etc/{n}", Remote(f"{url}/{n}", "gzip")) for n in range(9))
        fetched = resolve(DesiredState(files=files[:3]), fetch, max_bytes=3 << 20)
        assert [len(file.content) for file in fetched.desired.files] == [1 << 20] * 3
        with pytest.raises(ConfigError, match="size limit"):
            resolve(DesiredState(files=files), fetch, max_bytes=3 << 20)
    assert len(requests) == 3 + 4


def test_one_url_in_many_files_is_counted_for_each():
    files = tuple(File(f"/etc/{n}", Remote("http://a/")) for n in range(9))
    with pytest.raises(ConfigError, match="in total"):
        resolve(DesiredState(files=files), lambda _: bytes(1 << 20), max_bytes=3 << 20)
