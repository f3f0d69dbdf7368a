import socket

import pytest

from tools.debian.address_cache import AddressCache
from tools.debian.errors import MirrorError
from tools.debian.transport import Transport

MIRROR = ("mirror.example", 80)


class Resolver:
    """Resolves every name to the given loopback sockets, and counts the lookups."""

    def __init__(self):
        self.sockets, self.lookups = [], 0

    def __call__(self, host, port, *args, **kwargs):
        self.lookups += 1
        return [(sock.family, sock.type, 0, "", sock.getsockname()) for sock in self.sockets]


@pytest.fixture
def resolver(monkeypatch):
    resolver = Resolver()
    monkeypatch.setattr(socket, "getaddrinfo", resolver)
    return resolver


@pytest.fixture
def listening():
    with socket.create_server(("127.0.0.1", 0)) as sock:
        yield sock


@pytest.fixture
def refusing():
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        yield sock


def test_the_first_address_that_accepts_is_used(resolver, refusing, listening):
    resolver.sockets = [refusing, listening, refusing]
    with AddressCache().connect(MIRROR, 5) as sock:
        assert sock.getpeername() == listening.getsockname()
        assert sock.gettimeout() == 5


def test_a_host_that_has_moved_is_looked_up_again(resolver, refusing, listening):
    cache = AddressCache()
    resolver.sockets = [refusing]
    with pytest.raises(ConnectionRefusedError):
        cache.connect(MIRROR, 5)
    resolver.sockets = [listening]
    with cache.connect(MIRROR, 5) as sock:
        assert sock.getpeername() == listening.getsockname()


def test_requests_to_one_mirror_share_a_lookup(resolver, listening, monkeypatch):
    monkeypatch.setattr("tools.debian.transport.TIMEOUT_S", 0.05)
    resolver.sockets = [listening]
    transport = Transport()
    for name in ("a.deb", "b.deb", "c.deb"):
        with pytest.raises(MirrorError):  # The socket accepts connections, but never responds.
            transport.exists(f"http://mirror.example/{name}")
    assert resolver.lookups == 1
