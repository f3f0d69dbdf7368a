"""Tests for the metadata client's retries, backoff and timeouts."""

from __future__ import annotations

import errno
import socket

import pytest

from services.config.sources.client import Client, Request
from services.config.sources.metadata import SourceError, valid_hostname
from tests.harness import ports
from tests.harness.mocks.clouds import Fault, Instance, serve_metadata
from tests.harness.mocks.clouds.service import MockRequest, MockResponse

CLOSED = f"http://127.0.0.1:{ports.reserve_one()}"


def echo(given: Instance, question: MockRequest) -> MockResponse:
    return MockResponse(f"{question.method} {question.path}?{question.query}".encode())


class Clock:
    def __init__(self) -> None:
        self.time = 0.0
        self.delays: list[float] = []

    def now(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time += seconds
        self.delays.append(seconds)


def test_fails_over_to_the_second_url_and_keeps_it() -> None:
    clock = Clock()
    with serve_metadata(echo) as service:
        client = Client((CLOSED, service.url), now=clock.now, sleep=clock.sleep)
        assert client.send(Request("a?b=c")) == b"GET /a?b=c"
        assert client.send(Request("", "PUT")) == b"PUT /?"
    assert clock.delays == [0.25]


def test_backoff_grows_until_the_total_timeout() -> None:
    clock = Clock()
    client = Client((CLOSED,), total_timeout=20, now=clock.now, sleep=clock.sleep)
    with pytest.raises(SourceError, match="did not respond within 20 s: .*refused"):
        client.send(Request("a"))
    assert clock.delays == [0.25, 0.5, 1, 2, 4, 5, 5]
    with pytest.raises(SourceError):
        client.send(Request("b"))
    assert clock.time < 20


def test_no_backoff_while_the_network_is_unreachable(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = Clock()

    def connect(place: tuple[str, int], timeout: float) -> socket.socket:
        if clock.time < 9:
            raise OSError(errno.ENETUNREACH, "Network is unreachable")
        return connected(place, timeout)

    connected = socket.create_connection
    monkeypatch.setattr(socket, "create_connection", connect)
    with serve_metadata(echo) as service:
        client = Client((service.url,), now=clock.now, sleep=clock.sleep)
        assert client.send(Request("a")) == b"GET /a?"
    assert clock.time == 9


def test_honors_retry_after() -> None:
    clock = Clock()
    with serve_metadata(echo, fault=Fault.THROTTLED) as service:
        client = Client((service.url,), now=clock.now, sleep=clock.sleep)
        assert client.send(Request("a")) == b"GET /a?"
    assert clock.delays == [1, 1, 1]


def test_ignores_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "HTTP_PROXY", "all_proxy"):
        monkeypatch.setenv(name, CLOSED)
    with serve_metadata(echo) as service:
        assert Client((service.url,), total_timeout=0).send(Request("a")) == b"GET /a?"


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("ip-10-0-0-1.ec2.internal", "ip-10-0-0-1.ec2.internal"),
        ("web.example.org other.example.org", "web.example.org"),
        ("web.", "web"),
        (f"web.{'long.' * 13}example.org", "web"),
        ("a" * 70, "a" * 64),
        ("größe", ""),
        ("a b", "a"),
        ("-", ""),
        ("", ""),
    ],
)
def test_hostname_is_valid_for_linux(text: str, name: str) -> None:
    assert valid_hostname(text) == name
