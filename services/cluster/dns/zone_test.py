"""The zone and the message format, as seen by dnspython."""

import random
from ipaddress import IPv4Address

import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import pytest

from services.cluster.dns import wire
from services.cluster.dns.testkit import TWO, loaded_zone, record
from services.cluster.dns.zone import MAX_ANSWERS, Zone

ZONE = loaded_zone(
    record("web.service", "web", "10.244.1.2", "http:80", "53/udp"),
    record("api@1.service", "1.api", "10.244.1.3", "http:80"),
    record("api@2.service", "2.api", "10.244.2.3", "http:80", "9100", machine=TWO),
    record("six.service", "six", "2001:db8::1"),
)


def send(query, zone=ZONE, tcp=False):
    response = dns.message.from_wire(wire.respond(query.to_wire(), zone.look_up, tcp=tcp))
    assert query.is_response(response)
    return response


def ask(name, kind="A", zone=ZONE, tcp=False, **options):
    return send(dns.message.make_query(f"{name}.cluster.internal", kind, **options), zone, tcp)


def texts(section):
    return sorted(str(item).removesuffix(".cluster.internal.") for rows in section for item in rows)


def many(count):
    first = IPv4Address("10.0.0.0")
    return loaded_zone(
        *(record(f"n@{i}.service", f"{i}.n", str(first + i), "80") for i in range(count))
    )


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        ("web", "A", ["10.244.1.2"]),
        ("WeB", "A", ["10.244.1.2"]),
        ("api", "A", ["10.244.1.3", "10.244.2.3"]),
        ("2.api", "A", ["10.244.2.3"]),
        ("22222222.2.api", "A", ["10.244.2.3"]),
        ("six", "AAAA", ["2001:db8::1"]),
        ("web", "SRV", ["10 10 53 11111111.web", "10 10 80 11111111.web"]),
        ("_http._tcp.api", "SRV", ["10 10 80 11111111.1.api", "10 10 80 22222222.2.api"]),
        ("_9100._tcp.api", "SRV", ["10 10 9100 22222222.2.api"]),
        ("_web._udp", "SRV", ["10 10 53 11111111.web"]),
    ],
)
def test_answers(name, kind, expected):
    response = ask(name, kind)
    assert texts(response.answer) == expected
    assert response.flags & dns.flags.AA and {rows.ttl for rows in response.answer} == {0}


@pytest.mark.parametrize(
    ("name", "kind", "code"),
    [
        ("web", "AAAA", dns.rcode.NOERROR),
        ("web", "TXT", dns.rcode.NOERROR),
        ("six", "SRV", dns.rcode.NOERROR),
        ("_tcp.web", "SRV", dns.rcode.NOERROR),
        ("gone", "A", dns.rcode.NXDOMAIN),
        ("3.api", "A", dns.rcode.NXDOMAIN),
        ("11111111.2.api", "A", dns.rcode.NXDOMAIN),
        ("_http._udp.web", "SRV", dns.rcode.NXDOMAIN),
    ],
)
def test_empty_answers_have_the_soa_of_the_zone(name, kind, code):
    response = ask(name, kind)
    assert (response.rcode(), response.answer) == (code, [])
    (soa,) = response.authority
    assert (str(soa.name), soa[0].minimum) == ("cluster.internal.", 0)


def test_the_target_of_an_srv_record_resolves_to_its_additional_address():
    response = ask("api", "SRV")
    assert len(response.additional) == 2
    for rows in response.additional:
        assert texts(send(dns.message.make_query(rows.name, "A")).answer) == texts([rows])


def test_other_names_are_refused_unless_a_search_domain_was_appended():
    assert send(dns.message.make_query("example.com", "A")).rcode() == dns.rcode.REFUSED
    appended = dns.message.make_query("web.cluster.internal.example.com", "A")
    assert send(appended).rcode() == dns.rcode.NXDOMAIN


def test_a_zone_that_is_not_loaded_denies_no_name():
    assert ask("web", zone=Zone("cluster.internal")).rcode() == dns.rcode.SERVFAIL


@pytest.mark.parametrize("kind", ["A", "SRV"])
def test_a_long_answer_is_truncated_over_udp_and_complete_over_tcp(kind):
    zone = many(60)
    short = ask("n", kind, zone)
    assert short.flags & dns.flags.TC and 0 < len(texts(short.answer)) < 60
    for whole in (ask("n", kind, zone, tcp=True), ask("n", kind, zone, payload=4096)):
        assert not whole.flags & dns.flags.TC and len(texts(whole.answer)) == 60


def test_thousands_of_instances_fit_into_one_message():
    assert len(texts(ask("n", "SRV", many(3000), tcp=True).answer)) == MAX_ANSWERS


def test_unsupported_requests():
    assert ask("web", use_edns=1).rcode() == dns.rcode.BADVERS
    assert ask("web", "AXFR").rcode() == ask("web", rdclass="CH").rcode() == dns.rcode.REFUSED
    query = dns.message.make_query("web.cluster.internal", "A")
    query.set_opcode(dns.opcode.STATUS)
    assert send(query).rcode() == dns.rcode.NOTIMP


def test_damaged_messages_get_a_response_with_their_id_or_none():
    rng = random.Random(1)
    valid = dns.message.make_query("_http._tcp.api.cluster.internal", "SRV", use_edns=0).to_wire()
    for _ in range(3000):
        message = bytearray(valid)
        message[rng.randrange(len(valid))] = rng.randrange(256)
        message = bytes(message[: rng.choice((len(valid), rng.randrange(len(valid))))])
        response = wire.respond(message, ZONE.look_up, tcp=False)
        is_request = len(message) >= 12 and message[2] < 0x80
        assert response[:2] == (message[:2] if is_request else b"")
