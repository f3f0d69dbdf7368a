from ipaddress import IPv4Network

from services.cluster.flannel.firewall import forward_rules, nat_rules
from services.cluster.flannel.options import Options
from services.cluster.flannel.state import State
from services.cluster.flannel.testkit import config, lease

NETWORK = IPv4Network("10.1.0.0/16")


def test_sources_are_kept_inside_and_masqueraded_outside():
    state = State(Options(ip_masq=True), config(), lease(1).subnet)
    rules = nat_rules(state, [IPv4Network("10.1.9.0/24")])
    keep = "ip saddr 10.1.1.0/24 ip daddr 10.1.0.0/16 ip daddr != 10.1.9.0/24 snat to ip saddr"
    leave = "ip saddr 10.1.1.0/24 ip daddr != 224.0.0.0/4 masquerade fully-random"
    assert f"ct status dnat return\n{keep}\n{leave}\n" in rules
    assert "masquerade" not in nat_rules(State(Options(), config(), lease(1).subnet), [])


def test_forward_rules_are_written_once():
    declaration, *rules = forward_rules(NETWORK, ["-P FORWARD DROP"])
    assert rules[-1] == "-A FORWARD -j FLANNEL-FWD"
    assert forward_rules(NETWORK, rules) == []
    assert forward_rules(NETWORK, rules[:-1]) == rules[-1:]
    assert forward_rules(None, rules) == [declaration]
    assert forward_rules(None, []) == []
