import pytest

from services.containers.host import network

LISTEN = "0A"


@pytest.mark.parametrize(
    ("address", "is_open"),
    [
        pytest.param("00000000", True, id="0.0.0.0"),
        pytest.param("7F00580A", True, id="10.88.0.127"),
        pytest.param("0100007F", False, id="127.0.0.1"),
        pytest.param("0200007F", False, id="127.0.0.2"),
        pytest.param("00000000000000000000000000000000", True, id="::"),
        pytest.param("00000000000000000000000001000000", False, id="::1"),
        pytest.param("0000000000000000FFFF00000100007F", False, id="::ffff:127.0.0.1"),
        pytest.param("0000000000000000FFFF00000200580A", True, id="::ffff:10.88.0.2"),
    ],
)
def test_a_port_on_a_loopback_address_is_not_open_to_other_hosts(monkeypatch, address, is_open):
    monkeypatch.setattr(network, "_sockets", lambda pid: [(address, 8080, LISTEN)])
    assert network.listening_ports(1) == ({8080} if is_open else set())
