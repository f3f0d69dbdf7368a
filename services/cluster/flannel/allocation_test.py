from ipaddress import IPv4Network

import pytest

from services.cluster.flannel.allocation import (
    Claim,
    Entry,
    ExhaustedError,
    Snapshot,
    choose,
)
from services.cluster.flannel.testkit import config, endpoint

SMALL = config(SubnetMax="10.1.3.0")


def held(number, owner="", *, by=None, ttl=True, created=5):
    entries = {
        f"subnets/10.1.{number}.0-24": Entry(endpoint(by or number).encode(), created, 9, int(ttl))
    }
    return entries | (last_owner(number, owner) if owner else {})


def last_owner(number, owner):
    return {f"owners/10.1.{number}.0-24": Entry(owner.encode(), 5, 5)}


def chosen(entries, previous=0, avoid=(), secure=False, network=SMALL):
    subnet = IPv4Network(f"10.1.{previous}.0/24") if previous else None
    claim = Claim("me", endpoint(9), subnet, tuple(map(IPv4Network, avoid)))
    choice = choose(Snapshot(entries), network, claim, secure=secure)
    return choice.subnet.network_address.packed[2], choice.dropped


@pytest.mark.parametrize(
    ("entries", "previous", "expected"),
    [
        pytest.param(held(2, "me"), 0, (2, ()), id="new address"),
        pytest.param(held(2, by=9), 0, (2, ()), id="lease of a real flannel"),
        pytest.param({}, 3, (3, ()), id="emptied etcd"),
        pytest.param(last_owner(2, "me"), 0, (2, ()), id="expired lease"),
        pytest.param(held(1, "a") | held(2, "b"), 2, (3, ()), id="previous is taken"),
        pytest.param(held(1, "a", by=9) | held(2, "b"), 0, (3, ()), id="address used twice"),
        pytest.param(last_owner(1, "a") | last_owner(3, "b"), 0, (2, ()), id="absent machines"),
        pytest.param(held(1) | held(2) | last_owner(3, "b"), 0, (3, ()), id="last resort"),
        pytest.param(held(2, "old", by=9, ttl=False), 0, (2, ()), id="reinstalled"),
        pytest.param(
            held(1, "me", by=9) | held(3, by=9, ttl=False), 1, (3, ("10.1.1.0-24",)), id="reserved"
        ),
        pytest.param(
            held(1, "me", created=8) | held(2), 1, (3, ("10.1.1.0-24",)), id="taken by a flannel"
        ),
        pytest.param(
            held(7, "me") | held(1) | held(2), 7, (3, ("10.1.7.0-24",)), id="out of the range"
        ),
    ],
)
def test_choice(entries, previous, expected):
    assert chosen(entries, previous) == expected


def test_a_worker_gets_no_other_machines_reservation_by_naming_its_address():
    assert chosen(held(1, "a", by=9, ttl=False) | held(2, "b"), secure=True) == (3, ())


def test_a_worker_gets_no_second_subnet_by_recreating_its_key():
    assert chosen(held(1, "me", created=8), secure=True) == (1, ())


def test_the_hosts_networks_are_avoided():
    assert chosen({}, previous=1, avoid=["10.1.0.0/23", "10.1.3.7/32"]) == (2, ())
    with pytest.raises(ExhaustedError, match="host's network 10.1.0.0/16"):
        chosen({}, avoid=["10.1.0.0/16"])


def test_a_lease_outside_of_the_network_takes_nothing():
    assert chosen(held(1) | held(2) | {"subnets/0.0.0.0-0": Entry(b"")}) == (3, ())


def test_an_exhausted_network_is_named():
    with pytest.raises(ExhaustedError, match="between 10.1.1.0 and 10.1.3.0"):
        chosen(held(1) | {"subnets/10.1.2.0-23": Entry(b"")})
