from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from services.lib.certificates.testkit_tls import BODY, PrivateServer, private_server
from services.lib.http.client import Client
from services.lib.http.errors import HttpError
from services.lib.http.testkit import ScriptedServer, TunnelProxy, answer, running


@pytest.fixture(autouse=True)
def _no_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


@pytest.fixture
def server() -> Iterator[ScriptedServer]:
    with running(ScriptedServer()) as found:
        found.answers = [answer(200, BODY)]
        yield found


@pytest.fixture
def tls_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[PrivateServer]:
    with private_server(tmp_path) as found:
        monkeypatch.setenv("SSL_CERT_FILE", str(found.ca_file))
        yield found


@pytest.fixture
def proxy() -> Iterator[TunnelProxy]:
    with running(TunnelProxy()) as found:
        yield found


def get(url: str) -> bytes:
    return Client().read(url, 1000)


def failure(url: str) -> str:
    with pytest.raises(HttpError) as caught:
        get(url)
    return f"{caught.value}: {caught.value.hint}"


@pytest.mark.parametrize(
    ("scheme", "host"),
    [
        ("socks4", "127.0.0.1"),
        ("socks4a", "localhost"),
        ("socks5", "127.0.0.1"),
        ("SOCKS5H", "localhost"),
    ],
)
@pytest.mark.parametrize("variable", ["ALL_PROXY", "http_proxy"])
def test_socks(server, proxy, monkeypatch, variable: str, scheme: str, host: str) -> None:
    monkeypatch.setenv(variable, f"{scheme}://{proxy.address}")
    assert (get(f"http://localhost:{server.port}/"), proxy.hosts) == (BODY, [host])


@pytest.mark.parametrize("scheme", ["http", "https", "socks5h"])
def test_https_through_a_proxy_with_a_login(
    tls_server, proxy, monkeypatch, tmp_path: Path, scheme: str
) -> None:
    proxy.login = "me:p@ss/word"
    if scheme == "https":
        proxy.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        proxy.tls.load_cert_chain(tmp_path / "server.pem")
    monkeypatch.setenv("https_proxy", f"{scheme}://me:p%40ss/word@{proxy.address}/")
    assert (get(tls_server.url), proxy.hosts) == (BODY, ["127.0.0.1"])
    monkeypatch.setenv("https_proxy", f"{scheme}://me:s3cret@{proxy.address}")
    text = failure(tls_server.url)
    assert (f"proxy {scheme}://{proxy.address}" in text, "login" in text) == (True, True)
    assert "s3cret" not in text


@pytest.mark.parametrize("prefix", ["", "https://"])
def test_a_plain_proxy_as_it_is_often_written(tls_server, proxy, monkeypatch, prefix: str) -> None:
    monkeypatch.setenv("HTTPS_PROXY", f"{prefix}{proxy.address}")
    assert (get(tls_server.url), proxy.hosts) == (BODY, ["127.0.0.1"])


def test_each_redirect_chooses_its_proxy(server, monkeypatch) -> None:
    with running(ScriptedServer()) as forwarder:
        forwarder.answers = [answer(302, Location=f"{server.url}/b")]
        monkeypatch.setenv("ALL_PROXY", f"http://me:s3cret@127.0.0.1:{forwarder.port}")
        monkeypatch.setenv("NO_PROXY", "127.0.0.0/8")
        assert get("http://localhost:1/a") == BODY
        forwarder.answers = [answer(407, Proxy_Authenticate="NTLM")]
        assert "the proxy wants NTLM" in failure("http://localhost:1/a")
    assert forwarder.requests[0][0] == "GET http://localhost:1/a"
    assert forwarder.sent("Proxy-Authorization")[0] == "Basic bWU6czNjcmV0"
    assert server.sent("Proxy-Authorization") == [None]


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("quic://127.0.0.1:{port}", "all_proxy cannot be used"),
        ("http:/127.0.0.1:{port}", "all_proxy cannot be used"),
        ("socks5://127.0.0.1:port", "all_proxy cannot be used"),
        ("socks5h://127.0.0.1:{port}", "check that the proxy runs"),
    ],
)
def test_an_unusable_proxy_is_not_bypassed(server, monkeypatch, value: str, expected: str) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        monkeypatch.setenv("ALL_PROXY", value.format(port=unused.getsockname()[1]))
        assert expected in failure(server.url)
    assert server.requests == []


def test_tls_errors_name_their_cause(tls_server, proxy, monkeypatch) -> None:
    assert "for another name" in failure(f"https://localhost:{tls_server.port}")
    assert "https://" in failure(f"https://{proxy.address}")
    monkeypatch.delenv("SSL_CERT_FILE")
    assert "sudo update-ca-certificates" in failure(tls_server.url)


def test_given_proxies_replace_the_variables(server, proxy, monkeypatch) -> None:
    monkeypatch.setenv("no_proxy", "*")
    client = Client(proxies={"all": f"socks5h://{proxy.address}"})
    assert (client.read(server.url, 1000), proxy.hosts) == (BODY, ["127.0.0.1"])
    monkeypatch.delenv("no_proxy")
    monkeypatch.setenv("all_proxy", f"socks5h://{proxy.address}")
    assert (Client(proxies={}).read(server.url, 1000), len(proxy.hosts)) == (BODY, 1)


@pytest.mark.parametrize(
    ("reply", "expected"),
    [
        (answer(407, Proxy_Authenticate="NTLM"), "the proxy wants NTLM"),
        (answer(407, Proxy_Authenticate="Basic", proxy_authenticate="NTLM"), "USER:PASSWORD"),
        (answer(403), "its rules forbid that"),
        (b"SSH-2.0\r\n", "check the port of the proxy"),
    ],
)
def test_a_refused_tunnel_is_explained(monkeypatch, reply, expected) -> None:
    with running(ScriptedServer()) as refusing:
        refusing.answers = [reply]
        monkeypatch.setenv("https_proxy", refusing.url)
        assert expected in failure("https://localhost:1/a")
    assert refusing.requests[0][0] == "CONNECT localhost:1"
