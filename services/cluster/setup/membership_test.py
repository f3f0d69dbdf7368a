import random
import time
from contextlib import suppress
from dataclasses import replace

import pytest

from services.cluster.setup import etcd_api, member, membership, survey
from services.cluster.setup.bootstrap_probe import BootstrapProbeServer
from services.cluster.setup.etcd_api import MembershipError
from services.cluster.setup.testkit import (
    MACHINE,
    MEMBERS,
    FakeMembers,
    member_seed,
    on_machine,
)
from services.lib.machine.identity import Paths
from tests.harness import ports

ONE, TWO, THREE = MEMBERS
NEW = "192.0.2.4"


@pytest.fixture
def cluster(monkeypatch):
    return FakeMembers().install(monkeypatch)


def enter(address, token="token"):
    return membership.enter(address, MEMBERS, token, Paths())


def test_a_founder_waits_until_most_founders_have_no_data(cluster):
    with pytest.raises(membership.FoundersMissing, match=f"{TWO}, {THREE} did not"):
        enter(ONE)
    cluster.blank = {TWO}
    assert not enter(ONE).existing


@pytest.mark.parametrize("sign", ["up", "fleet_only", "other_ca"])
def test_two_blank_machines_found_nothing_beside_a_survivor(cluster, sign):
    cluster.found(*MEMBERS)
    cluster.up, cluster.blank = set(), {TWO}
    setattr(cluster, sign, {THREE})
    with pytest.raises(MembershipError) as raised:
        enter(ONE)
    assert ("certificates" if sign == "other_ca" else "member recover") in raised.value.render()


def test_only_a_founder_takes_the_unused_id_of_a_founder(cluster):
    cluster.found(*MEMBERS)
    cluster.up.discard(THREE)
    unused = cluster.entries[2] = replace(cluster.entries[2], has_started=False)
    assert not enter(THREE).existing and unused in cluster.entries
    assert enter(THREE, "").existing and unused.id not in {m.id for m in cluster.entries}


def test_a_running_member_is_not_replaced(cluster):
    cluster.found(*MEMBERS)
    with pytest.raises(MembershipError, match="still runs"):
        enter(THREE)
    assert not cluster.changes


def test_a_machine_that_cannot_reach_a_peer_port_is_not_added(cluster):
    cluster.found(*MEMBERS)
    cluster.blocked = {TWO}
    with pytest.raises(MembershipError, match=f"{TWO} is down, or its port 2380"):
        enter(NEW)
    assert not cluster.changes


def test_a_learner_is_promoted_when_it_has_caught_up_and_no_rotation_runs(cluster):
    cluster.found(*MEMBERS)
    cluster.local = NEW
    enter(NEW)
    with pytest.raises(MembershipError, match="not caught up"):
        membership.confirm(NEW, MEMBERS, "/", Paths())
    cluster.start(NEW)
    cluster.keys["/cluster/rotation"] = b"{}"
    with pytest.raises(MembershipError, match="rotated"):
        membership.confirm(NEW, MEMBERS, "/", Paths())
    cluster.keys.clear()
    assert membership.confirm(NEW, MEMBERS, "/", Paths()) == (*MEMBERS, NEW)


@pytest.mark.parametrize("seed", range(8))
def test_no_joining_machine_costs_the_quorum_or_reuses_an_id(cluster, seed):
    generator, hosts = random.Random(seed), [*MEMBERS, NEW, "192.0.2.5"]
    cluster.found(*MEMBERS)
    with_data = set(MEMBERS)
    for _ in range(60):
        cluster.local = host = generator.choice(hosts)
        action = generator.choice(["stop", "wipe", "block", "run", "run", "run", "run", "run"])
        if action == "block":
            cluster.blocked = set(generator.sample(hosts, generator.randrange(2)))
        elif action == "stop":
            cluster.up.discard(host)
        elif action == "wipe":
            if len(with_data.intersection(cluster.voters) - {host}) > len(cluster.voters) // 2:
                cluster.up.discard(host)
                with_data.discard(host)
        else:
            had_quorum, ran = cluster.has_quorum, {m.id for m in cluster.entries if m.has_started}
            with suppress(MembershipError):
                if host not in with_data:
                    assert enter(host).existing
                    assert not any(m.id in ran for m in cluster.entries if m.address == host)
                    with_data.add(host)
                cluster.start(host)
                assert host in membership.confirm(host, hosts, "/", Paths())
            assert cluster.has_quorum or not had_quorum


def test_only_a_holder_of_the_ca_can_probe_a_founder(monkeypatch, tmp_path):
    on_machine(monkeypatch, ONE)
    [port], ours, other = ports.reserve(1), Paths(tmp_path / "a"), Paths(tmp_path / "b")
    for paths in (ours, other):
        member.prepare(member_seed(), ONE, MACHINE, time.time(), paths)
    monkeypatch.setattr(etcd_api, "PEER_PORT", port)
    for name in ("members", "check_fleet"):
        monkeypatch.setattr(etcd_api.Etcd, name, lambda etcd: etcd_api.UnreachableError("closed"))
    probe_server = BootstrapProbeServer(ours, port, "127.0.0.1")
    probe_server.start()
    try:
        seen = survey.take(["127.0.0.1"], ours)
        assert (seen.blank, seen.running) == (("127.0.0.1",), ())
        assert survey.take(["127.0.0.1"], other).refusals
    finally:
        probe_server.stop()
    assert survey.take(["127.0.0.1"], ours) == survey.Survey()
