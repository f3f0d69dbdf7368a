import socket
import ssl

import pytest

from services.lib.certificates.testkit_tls import private_server
from services.lib.http.client import Client
from services.lib.http.errors import HttpError, StalledError, StatusError, TooLargeError
from services.lib.http.testkit import ScriptedServer, answer, running
from services.lib.http.tls import client_context

OK = answer(200, b"content")
DIRECT = Client(proxies={})


@pytest.fixture
def server():
    with running(ScriptedServer()) as found:
        found.answers = [OK]
        yield found


@pytest.fixture
def secure(tmp_path):
    """Yield an HTTPS server, and a client that trusts it."""
    with private_server(tmp_path) as issued:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(tmp_path / "server.pem")
    with running(ScriptedServer(context)) as found:
        yield found, DIRECT.with_tls(lambda: client_context(ca_file=str(issued.ca_file)))


def failure(url, client=DIRECT, limit=100, **options):
    with pytest.raises(HttpError) as caught:
        client.read(url, limit, **options)
    return caught.value


def test_a_redirect_from_https_to_http_is_refused(server, secure):
    origin, client = secure
    origin.answers = [answer(302, Location=f"{server.url}/file?s3cret")]
    reason = failure(origin.url, client).reason
    assert (reason, server.requests) == (
        f"it redirects to {server.url}/file, which is not HTTPS",
        [],
    )


def test_an_allowed_downgrade_takes_no_login_along(server, secure):
    origin, _ = secure
    origin.answers = [answer(302, Location=server.url)]
    client = Client(
        login=("me", "s3cret"),
        proxies={},
        tls=lambda: client_context(verify=False),
        allow_downgrade=True,
    )
    assert (client.read(origin.url, 100), server.sent("Authorization")) == (b"content", [None])


def test_a_body_never_follows_a_downgrade(server, secure):
    origin, _ = secure
    origin.answers = [answer(307, Location=server.url)]
    client = Client(proxies={}, tls=lambda: client_context(verify=False), allow_downgrade=True)
    assert "not HTTPS" in failure(origin.url, client, body=b"refresh_token=s3cret").reason
    assert server.requests == []


def test_a_redirect_from_http_to_https_is_followed(server, secure):
    target, client = secure
    server.answers, target.answers = [answer(301, Location=target.url)], [OK]
    assert client.read(server.url, 100) == b"content"


def test_verification_can_be_turned_off(secure):
    server, _ = secure
    server.answers = [OK]
    assert isinstance(failure(server.url).__cause__, ssl.SSLCertVerificationError)
    assert DIRECT.with_tls(lambda: client_context(verify=False)).read(server.url, 100) == b"content"


def test_a_login_in_the_url_is_sent_and_never_shown(server):
    server.answers = [answer(403)]
    error = failure(f"http://me:s3cr%65t@127.0.0.1:{server.port}/env?token=s3cret")
    assert server.sent("Authorization") == ["Basic bWU6czNjcmV0"]
    assert (error.status, error.message) == (403, f"{server.url}/env: 403 Reason")


@pytest.mark.parametrize(
    "url",
    [
        "http://me:s3cret/x@127.0.0.1",
        "http://me:s3cret@[",
        "ftp://me:s3cret@127.0.0.1",
        "http://a b",
    ],
)
def test_a_malformed_url_shows_no_password(url):
    text = failure(url).render()
    assert "not an HTTP or HTTPS URL" in text
    assert "s3cret" not in text


def test_secret_headers_stay_with_the_first_server(server):
    with running(ScriptedServer()) as other:
        server.answers = [answer(302, Location="/next"), answer(302, Location=other.url)]
        other.answers = [OK]
        headers = {"authorization": "Bearer x", "user-agent": "mine"}
        with DIRECT.open(server.url, headers=headers, secret_headers={"X-Key": "y"}) as response:
            assert response.url == other.url
    for name, value in (("Authorization", "Bearer x"), ("X-Key", "y")):
        assert (server.sent(name), other.sent(name)) == ([value] * 2, [None])
    assert other.requests[0][1].get_all("User-Agent") == ["mine"]


def test_a_header_with_a_line_break_is_not_sent(server):
    error = failure(server.url, headers={"X-Key": "s3cret\r\nHost: other"})
    assert ("s3cret" in error.render(), server.requests) == (False, [])


@pytest.mark.parametrize(("status", "line", "body"), [(307, "PUT /b", b"x"), (303, "GET /b", b"")])
def test_only_see_other_changes_the_method(server, status, line, body):
    server.answers = [answer(status, Location="/b"), OK]
    DIRECT.read(server.url, 100, method="PUT", body=b"x")
    assert (server.requests[1][0], server.bodies) == (line, [b"x", body])


def test_redirects_can_be_left_to_the_caller(server):
    server.answers = [answer(302, Location="/b")]
    client = Client(proxies={}, redirects=False)
    assert isinstance(failure(server.url, client), StatusError)
    with client.open(server.url, any_status=True) as response:
        assert (response.status, len(server.requests)) == (302, 2)


@pytest.mark.parametrize("length", [7, None])
def test_the_limit_is_exact(server, length):
    server.answers = [answer(200, b"content", Content_Length=length)]
    assert DIRECT.read(server.url, 7) == b"content"
    assert isinstance(failure(server.url, limit=6), TooLargeError)


def test_a_truncated_body_is_an_error(server):
    server.answers = [OK[:-1]]
    error = failure(server.url)
    assert (error.reason, error.transient) == ("the response is truncated", True)


def test_an_error_says_whether_the_request_may_have_arrived():
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        assert not failure(url).connected
        listener.listen()
        error = failure(url, Client(0.01, connect_timeout=60, proxies={}))
        assert (type(error), error.connected) == (StalledError, True)


def test_the_callers_own_errors_pass_unchanged(server):
    with pytest.raises(OSError, match="disk full"), DIRECT.open(server.url):
        raise OSError("disk full")
