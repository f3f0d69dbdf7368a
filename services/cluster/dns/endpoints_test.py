from dataclasses import replace
from ipaddress import IPv4Network

import pytest

from services.cluster.dns import endpoints, inspection
from services.cluster.dns.testkit import inspected
from services.fleet.unit.discovery import Discovery, Port

SUBNET = IPv4Network("10.244.5.0/24")
WEB = inspection.parse(inspected(1, ExposedPorts={"61000/udp": {}, "9/sctp": {}}))
ON_HOST = replace(WEB, network="host", addresses=(), published=())
RESERVED = Discovery(reserved=(Port(8080),))


@pytest.fixture(autouse=True)
def _services(monkeypatch):
    monkeypatch.setattr(
        endpoints, "_service_name", lambda port: "http" if port.number == 80 else ""
    )


@pytest.mark.parametrize(
    ("settings", "containers", "subnet", "expected"),
    [
        (RESERVED, [], SUBNET, ("", ("8080/tcp",))),
        (RESERVED, [WEB], SUBNET, ("10.244.5.2", ("http:80/tcp", "61000/udp"))),
        (RESERVED, [WEB], None, ("", ("http:8080/tcp",))),
        (RESERVED, [WEB], IPv4Network("10.244.6.0/24"), ("", ("http:8080/tcp",))),
        (Discovery(), [ON_HOST], SUBNET, ("", ("http:80/tcp", "61000/udp"))),
        (RESERVED, [replace(WEB, published=(("80/tcp", "127.0.0.1", 8080),))], None, ("", ())),
    ],
)
def test_locate(settings, containers, subnet, expected):
    assert endpoints.locate(settings, containers, subnet, "192.0.2.1") == expected


@pytest.mark.parametrize("number", [80, 8080])
def test_a_name_may_be_given_to_either_side_of_a_published_port(number):
    settings = Discovery(named=(Port(number, name="ui"),))
    assert endpoints.locate(settings, [WEB], SUBNET, "")[1][0] == "ui:80/tcp"
    assert endpoints.locate(settings, [WEB], None, "")[1] == ("ui:8080/tcp",)


def test_a_rootless_container_is_never_on_the_container_network():
    rootless = inspection.parse(inspected(1), uid=1000)
    assert endpoints.locate(Discovery(), [rootless], SUBNET, "") == ("", ("http:8080/tcp",))
