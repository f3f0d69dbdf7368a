"""Health probes and the leadership transfer, against our etcd and against upstream's."""

from __future__ import annotations

from dataclasses import replace

import pytest

from services.etcd.client.results import Header, Permission, PermissionType, Status
from services.etcd.client.testkit import Node, cluster
from services.lib.transport.testkit_certs import write_pem
from services.update.locksmith import member, quorum
from services.update.locksmith.connection import Connection
from services.update.locksmith.discovery import EtcdSetup, from_units
from services.update.locksmith.errors import LockError, RebootPostponedError
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.semaphore import PREFIX
from services.update.locksmith.testkit import SERVERS, holder
from services.update.locksmith.units import Unit
from tests.harness.ports import reserve

NOBODY = frozenset()


@pytest.fixture(autouse=True)
def _short_timeouts(monkeypatch):
    monkeypatch.setattr(member, "_STATUS_TIMEOUT_S", 2.0)


@pytest.mark.costly
@pytest.mark.parametrize("server", SERVERS)
def test_leader_hands_over_and_then_stays_for_a_member_that_is_down(tmp_path, server):
    with cluster(tmp_path, 3, SERVERS[server], {"strict-reconfig-check": "false"}) as running:
        views = {url: member.survey(Connection((url,))) for url in running.endpoints}
        url, view = next((url, view) for url, view in views.items() if view.leader == view.local)
        local = Connection((url,))
        quorum.check(view, NOBODY)
        rebooting, staying = view.staying(NOBODY)
        member.hand_over(local, view, frozenset({rebooting.id}))
        assert member.survey(local).leader == staying.id

        (port,) = reserve(1)
        local.run(lambda etcd: etcd.cluster.add([f"http://127.0.0.1:{port}"]))
        with pytest.raises(RebootPostponedError, match="was added but has not started"):
            quorum.check(member.survey(local), NOBODY)
        unstarted = next(m for m in member.survey(local).members if m.problem)
        local.run(lambda etcd: etcd.cluster.remove(unstarted.id))

        next(node for node in running.nodes if node.name == rebooting.name).stop()
        with pytest.raises(RebootPostponedError, match=f"member {rebooting.name} is down"):
            quorum.check(member.survey(local), NOBODY)


@pytest.mark.costly
@pytest.mark.parametrize("server", SERVERS)
def test_members_own_certificate_and_a_restricted_user_suffice(tmp_path, server):
    pem = write_pem(tmp_path)
    options = {
        "cert-file": pem["certificate"],
        "key-file": pem["key"],
        "trusted-ca-file": pem["ca"],
    }

    async def enable_auth(etcd):
        await etcd.auth.add_role("lock")
        access = Permission(PermissionType.READWRITE, PREFIX.encode(), f"{PREFIX[:-1]}0".encode())
        await etcd.auth.grant_permission("lock", access)
        for name in ("root", "lock"):
            await etcd.auth.add_user(name, "secret")
            await etcd.auth.grant_role(name, name)
        await etcd.auth.enable()

    with cluster(
        tmp_path, 1, SERVERS[server], {**options, "bcrypt-cost": "4"}, scheme="https"
    ) as running:
        unit = Unit(loaded=True, active=True, wanted=True, arguments=running[0].argv)
        from_units({}, unit, Unit(), Unit()).cluster.run(enable_auth)
        user = {"LOCKSMITHD_ETCD_USERNAME": "lock", "LOCKSMITHD_ETCD_PASSWORD": "secret"}
        etcd = from_units(user, unit, Unit(), Unit())
        assert member.find_local(etcd, None)[1].local_member.problem == ""
        lock, me = EtcdLock(etcd.cluster), holder("a", "2.0.0")
        lock.acquire(me, lambda _: 0)
        assert lock.keep(me, failed=True)
        lock.release(replace(me, version="3.0.0"))
        assert lock.read().holders("") == ()


@pytest.mark.costly
def test_learner_may_leave_and_takes_the_lock_through_a_voter(tmp_path):
    with cluster(tmp_path, 1, SERVERS["ours"]) as running:
        client, peer = (f"http://127.0.0.1:{port}" for port in reserve(2))
        Connection(running.endpoints).run(lambda etcd: etcd.cluster.add([peer], learner=True))
        initial = next(word for word in running[0].argv if word.startswith("--initial-cluster="))
        flags = (
            f"--name=learner --data-dir={tmp_path}/learner --initial-cluster-state=existing"
            f" {initial},learner={peer} --listen-peer-urls={peer} --listen-client-urls={client}"
            f" --initial-advertise-peer-urls={peer} --advertise-client-urls={client}"
        )
        learner = Node("learner", (*SERVERS["ours"], *flags.split()), client, tmp_path / "log")
        running.nodes.append(learner)
        learner.start()
        learner.wait_ready()
        view = member.survey(Connection((client,)))
        assert view.local_member.is_learner
        quorum.check(view, NOBODY)
        EtcdLock(Connection((client, running[0].endpoint))).acquire(holder("a"), lambda _: 0)
        assert member.survey(Connection((running[0].endpoint,))).staying(NOBODY) == []


def test_member_outside_etcd_service_is_found_by_its_address(tmp_path):
    with cluster(tmp_path) as running:
        _, found = member.find_local(EtcdSetup(), Connection(running.endpoints))
    assert found.local_member.name == "node0"


def test_running_member_that_cannot_be_asked_is_not_taken_for_down(monkeypatch):
    monkeypatch.setattr("services.update.locksmith.connection.TIMEOUT_S", 0.3)
    closed = Connection((f"127.0.0.1:{reserve(1)[0]}",))
    assert member.find_local(EtcdSetup(closed, closed, member_active=False), None) is None
    with pytest.raises(LockError, match="unreachable"):
        member.find_local(EtcdSetup(closed, closed, member_active=True), None)


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({}, ""),
        ({"leader": 0}, "has no leader"),
        ({"raft_applied_index": 60}, "is 40 entries behind"),
        ({"errors": ("alarm:NOSPACE ",)}, "reports alarm:NOSPACE"),
    ],
)
def test_health_of_a_member_that_responds(changes, problem):
    status = Status(Header(), "3.5.16", 1, 1, 7, 100, 2, 100, (), False)
    assert member._problem(replace(status, **changes), 100) == problem
