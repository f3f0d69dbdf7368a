"""Tests of the settings for a remote server."""

from pathlib import Path

import pytest

from tools.remote.endpoint import Endpoint, read_token
from tools.remote.errors import RemoteError


def test_url_gives_address_instance_and_tls() -> None:
    endpoint = Endpoint("grpcs://[::1]:443/team/main/", properties=("b=2=3", "a="))
    assert (endpoint.address, endpoint.instance, endpoint.tls) == ("[::1]:443", "team/main", True)
    assert endpoint.platform() == [("a", ""), ("b", "2=3")]
    assert Endpoint.load(endpoint.dump()) == endpoint


@pytest.mark.parametrize(
    "url",
    ["h:1", "http://h:1", "grpc://h", "grpc://:1", "grpc://h:x", "grpc://h:99999", "grpc://h:1?a"],
)
def test_malformed_url(url: str) -> None:
    with pytest.raises(RemoteError, match="not the URL") as caught:
        Endpoint(url)
    assert "grpc://HOST:PORT" in caught.value.hint


def test_password_in_url_is_not_repeated() -> None:
    with pytest.raises(RemoteError) as caught:
        Endpoint("grpcs://me:secret@h:1")
    assert "secret" not in caught.value.render()


def test_credentials_need_tls_beyond_loopback() -> None:
    assert Endpoint("grpc://localhost:1", token_file="t").token_file == "t"
    with pytest.raises(RemoteError, match="unencrypted"):
        Endpoint("grpc://builds.example:1", token_file="t")
    with pytest.raises(RemoteError, match="does not use TLS"):
        Endpoint("grpc://localhost:1", ca_file="c")


def test_token_file_as_an_editor_saves_it(tmp_path: Path) -> None:
    path = tmp_path / "token"
    path.write_bytes(b"\xef\xbb\xbfabc\r\n")
    assert read_token(path) == "abc"
    for text in ("", "two\nlines"):
        path.write_text(text)
        with pytest.raises(RemoteError, match="does not contain a token"):
            read_token(path)
