import asyncio

import pytest

from services.etcd.discovery.public_url import public_url
from services.lib.transport.errors import HttpError
from services.lib.transport.http import Body, HttpRequest
from services.lib.transport.peer import Peer


def url(headers, tls=False):
    fields = tuple({"host": "10.0.0.1:8087", **headers}.items())
    body = Body(0, asyncio.Future, print)
    return public_url(HttpRequest("GET", "/new", fields, body, Peer("", tls), "1.1"))


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ({}, "http://10.0.0.1:8087"),
        ({"host": "d.test", "x-forwarded-proto": "https"}, "https://d.test"),
        ({"x-forwarded-host": "d.test, inner.test", "x-forwarded-port": "80"}, "http://d.test"),
        ({"x-forwarded-host": "[::1]", "x-forwarded-port": "81"}, "http://[::1]:81"),
        ({"host": "d.test", "x-forwarded-prefix": "/etcd/"}, "http://d.test/etcd"),
        ({"forwarded": 'for=x; Host="d.test:8443";proto=https, host=b'}, "https://d.test:8443"),
    ],
)
def test_the_url_follows_the_request(headers, expected):
    assert url(headers) == expected


def test_tls_gives_https():
    assert url({}, tls=True) == "https://10.0.0.1:8087"


@pytest.mark.parametrize(
    "headers", [{"host": ""}, {"x-forwarded-proto": "file"}, {"x-forwarded-host": "$(id)"}]
)
def test_malformed_headers_are_rejected(headers):
    with pytest.raises(HttpError):
        url(headers)
