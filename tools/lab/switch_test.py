from __future__ import annotations

import select
import socket

from tools.lab.switch import Switch


def taken(port: socket.socket) -> bytes:
    assert select.select([port], [], [], 60)[0]
    return port.recv(2000)


def test_what_one_sends_all_others_get() -> None:
    with Switch() as switch, switch.plug() as one, switch.plug() as two, switch.plug() as three:
        one.send(b"first")
        assert (taken(two), taken(three)) == (b"first", b"first")
        two.send(b"second")
        assert (taken(one), taken(three)) == (b"second", b"second")


def test_who_has_left_or_does_not_read_stops_nobody() -> None:
    with Switch() as switch, switch.plug() as one, switch.plug() as two, switch.plug():
        switch.plug().close()
        for number in range(3000):
            one.send(b"%d" % number)
            assert taken(two) == b"%d" % number


def test_a_frame_for_a_known_address_goes_there_only() -> None:
    first, second, everybody = b"\2" * 6, b"\4" * 6, b"\xff" * 6
    with Switch() as switch, switch.plug() as one, switch.plug() as two, switch.plug() as three:
        one.send(everybody + first)
        assert taken(two) == taken(three)
        two.send(first + second)
        two.send(everybody + second)
        assert (taken(one), taken(three)) == (first + second, everybody + second)
