import pytest

from services.fleet.unit import check_name, discovery, parse
from services.fleet.unit.discovery import Discovery, Port
from services.fleet.unit.fleet_section import OptionError


def read(text, name="web@81.service"):
    return discovery.read(check_name(name), parse(f"[X-Fleet]\n{text}\n"))


def test_settings_with_specifiers():
    text = "Ports=53/udp\nPortNames=HTTP:%i, dns:53/udp\nHealthCheck=test %i\nHealthCheckInterval=2"
    named = Port(81, "tcp", "http"), Port(53, "udp", "dns")
    assert read(text) == Discovery((Port(53, "udp"),), named, "test 81", 2.0)
    assert read("PortNames=http:%i", "web@.service") == Discovery()


@pytest.mark.parametrize(
    "text",
    [
        *(f"PortNames={value}" for value in ("80", "http:0", "http:65536", "a_b:1", "a:1/sctp")),
        *(f"HealthCheckInterval={value}" for value in ("soon", "100ms", "-1s")),
    ],
)
def test_invalid_settings(text):
    with pytest.raises(OptionError):
        read(text)
