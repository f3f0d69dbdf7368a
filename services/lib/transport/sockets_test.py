import socket

import pytest

from services.lib.transport.errors import TransportError
from services.lib.transport.sockets import bind


def test_the_hint_for_an_address_that_the_machine_lacks():
    with pytest.raises(TransportError) as raised:
        bind("203.0.113.77", 0)
    assert raised.value.hint.startswith("this machine has no address 203.0.113.77")


def test_the_hint_for_a_port_in_use():
    (taken,) = bind("127.0.0.1", 0)
    taken.listen()
    with taken, pytest.raises(TransportError) as raised:
        bind("127.0.0.1", taken.getsockname()[1])
    assert raised.value.hint == "is another server running?"


def test_accepted_sockets_send_at_once_and_probe_an_idle_peer():
    (listener,) = bind("127.0.0.1", 0)
    listener.listen()
    with listener, socket.create_connection(listener.getsockname()), listener.accept()[0] as sock:
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 30
