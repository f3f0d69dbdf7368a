import json
import secrets

import pytest

from services.cluster.ca import eviction, records, token
from services.cluster.ca.joining import JoinError
from services.cluster.ca.testkit import MEMBER_ID, eventually
from services.cluster.ctl.eviction import find
from services.fleet.client.errors import FleetError
from services.fleet.registry import Change
from services.fleet.registry.gateway import GatewayStore
from services.update.locksmith import semaphore


def test_an_evicted_machine_is_out_and_stays_out(cluster):
    text, older = cluster.token("--metadata=a=b"), cluster.token()
    worker, raw = cluster.join(text), GatewayStore(cluster.etcd, "")
    own = [f"seen/{worker.id}", f"states/{worker.id}/web", f"machines/{worker.id}"]
    cluster.run(cluster.store.commit([Change(puts=tuple((key, b"{}") for key in own[:2]))]))
    cluster.register(worker.id)
    held = semaphore.Semaphore(0, 2, tuple(sorted((worker.id, "other")))).encode()
    lock = [(semaphore.semaphore_key(group), held) for group in ("", "db")]
    lock += [(semaphore.holder_key(group, worker.id), b"{}") for group in ("", "db")]
    cluster.run(raw.commit([Change(puts=tuple(lock))]))
    with cluster.running(worker):
        eventually(lambda: worker.id in cluster.state().statuses)
        assert f"Revoked the token {token.parse(text).id}" in cluster.fleetctl(
            "evict", worker.id[:8]
        )
        assert not cluster.can(GatewayStore(worker.etcd).read("units/"))
        assert "evicted" in cluster.attempt("list-units", credentials=worker.paths.directory)[2]
        gone = [*own, f"changed/{worker.id}", records.STATUS + worker.id]
        assert not cluster.run(cluster.store.get(gone))
        left = {item.key: item.value for item in cluster.run(raw.read(semaphore.PREFIX))[0]}
        assert left == {key: semaphore.Semaphore(1, 2, ("other",)).encode() for key, _ in lock[:2]}
        for arguments in (text,), (text, worker.id), (older, worker.id):
            with pytest.raises(JoinError) as raised:
                cluster.join(*arguments)
            assert raised.value.permanent
        eventually(lambda: worker.retired and worker.paths.problem.exists())
        assert "evicted" in cluster.fleetctl("evict", worker.id)

        worker.seed.write_text(cluster.token())
        eventually(lambda: worker.id in cluster.state().statuses)
        assert not worker.paths.problem.exists()


def test_a_single_writer_moves_only_after_the_lease_has_expired(cluster):
    text = cluster.token()
    worker = cluster.join(text)
    registration = f"machines/{worker.id}"
    cluster.register(worker.id)
    placed = f"placed/{worker.id}/db.service", b'{"alone":true}'
    cluster.run(cluster.store.commit([Change(puts=(placed,))]))
    status, _, error = cluster.attempt("evict", "--no-block", "--keep-token", worker.id)
    assert status == 0 and "can join again" in error
    evicted = cluster.state().machines[worker.id].revoked
    assert not cluster.run(eviction.clear(cluster.member, worker.id, evicted))
    assert cluster.run(cluster.store.get([registration]))
    cluster.run(cluster.store.commit([Change(deletes=(registration,))]))
    eventually(lambda: cluster.state().machines[worker.id].cleared)
    cluster.join(text)


def test_the_only_member_stays(cluster):
    status, _, error = cluster.attempt("evict", MEMBER_ID)
    assert status == 1 and "only member" in error


def test_evicting_a_member_rotates_the_ca(cluster):
    machine_id, before = secrets.token_hex(16), cluster.state().trust
    for _ in range(2):
        cluster.fleetctl("token", "create")
    tokens = sorted(cluster.state().tokens)
    gone = records.Enrollment("member", address="127.0.0.9", etcd_id="7", token=tokens[0])
    cluster.edit(records.MACHINES + machine_id, gone)
    rows = json.loads(cluster.fleetctl("list-certificates", "--json"))
    assert find(rows, "127.0.0.9")["state"] == "removed"
    said = cluster.fleetctl("evict", "127.0.0.9")
    assert "has a new CA" in said and all(token in said for token in tokens)
    state = cluster.state()
    assert before.issuer not in state.trust.cas and not state.tokens and not state.rotation


def test_finding_a_machine():
    rows = [
        {"id": "ab12", "address": "10.0.0.1", "hostname": "Web", "state": "evicted"},
        {"id": "ab34", "address": "10.0.0.1", "hostname": "Web", "state": "down"},
        {"id": "db56", "address": "10.0.0.2", "hostname": "ab", "state": "up"},
    ]
    for text in "10.0.0.1", "web", "ab3", "ab34.../10.0.0.1":
        assert find(rows, text)["id"] == "ab34"
    for text, message in ("ab", "Several"), ("10.0.0", "No machine"), ("...", "No machine"):
        with pytest.raises(FleetError, match=message):
            find(rows, text)


@pytest.mark.parametrize("state", ["replaced", "removed", "down"])
def test_finding_a_reinstalled_machine(state):
    old = {"id": "ab12", "address": "10.0.0.1", "hostname": "web", "state": state}
    new = old | {"id": "cd34", "state": "up"}
    for text in "10.0.0.1", "web":
        assert find([old, new], text, prefer_up=True) == new
        with pytest.raises(FleetError, match="Several"):
            find([old, new], text)
    assert find([old, new], "ab12", prefer_up=True) == old
    with pytest.raises(FleetError, match="Several"):
        find([old, new | {"address": "10.0.0.2"}], "web", prefer_up=True)
