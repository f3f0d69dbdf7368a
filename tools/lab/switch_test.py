import select
import socket

from tools.lab.switch import Switch


def receive(port: socket.socket) -> bytes:
    assert select.select([port], [], [], 60)[0]
    return port.recv(2000)


def test_unknown_destinations_are_flooded() -> None:
    with (
        Switch() as switch,
        switch.add_port() as one,
        switch.add_port() as two,
        switch.add_port() as three,
    ):
        one.send(b"first")
        assert (receive(two), receive(three)) == (b"first", b"first")
        two.send(b"second")
        assert (receive(one), receive(three)) == (b"second", b"second")


def test_closed_or_stalled_port_does_not_block_others() -> None:
    with Switch() as switch, switch.add_port() as one, switch.add_port() as two, switch.add_port():
        switch.add_port().close()
        for number in range(3000):
            one.send(b"%d" % number)
            assert receive(two) == b"%d" % number


def test_a_frame_for_a_known_address_goes_there_only() -> None:
    first, second, broadcast = b"\2" * 6, b"\4" * 6, b"\xff" * 6
    with (
        Switch() as switch,
        switch.add_port() as one,
        switch.add_port() as two,
        switch.add_port() as three,
    ):
        one.send(broadcast + first)
        assert receive(two) == receive(three)
        two.send(first + second)
        two.send(broadcast + second)
        assert (receive(one), receive(three)) == (first + second, broadcast + second)
