"""Restrictions that must be in force once they are accepted."""

import json

from services.cluster.ca import grants, member_health, records
from services.fleet.registry import Change, Registry
from services.lib.runtime import tasks


def test_a_read_only_grant_inside_a_writable_one_is_refused_in_either_order(cluster):
    cluster.fleetctl("grant", "add", "/wide/")
    status, _, error = cluster.attempt("grant", "add", "--read-only", "/wide/settings/")
    assert status == 1 and "the grant of /wide/ lets workers write" in error
    cluster.run(grants.add(cluster.member.auth, "/wide/old/", True))  # As a released member did.
    _, listed, warning = cluster.attempt("grant", "list")
    assert "/wide/old/ read-write" in " ".join(listed.split()) and "/wide/old/" in warning
    assert "still use these keys" in cluster.attempt("grant", "revoke", "/wide/old/")[2]
    cluster.fleetctl("grant", "revoke", "/wide/")
    cluster.fleetctl("grant", "add", "--read-only", "/wide/settings/")
    status, _, error = cluster.attempt("grant", "add", "/wide/")
    assert status == 1 and "which is read-only" in error
    cluster.fleetctl("grant", "revoke", "/wide/settings/")


def test_the_id_of_another_worker_does_not_bring_its_groups(cluster):
    assert cluster.state().has(records.BOUND_GROUPS)
    token = cluster.token("--metadata", "role=web")
    worker = cluster.join(token)
    cluster.run(Registry(cluster.store).change_machine(worker.id, {"secrets": "yes"}))
    target, overrides = f"config/target/{worker.id}", f"changed/{worker.id}"
    cluster.run(cluster.store.commit([Change(puts=((target, b"{}"),))]))
    cluster.join(token, worker.id)
    found = cluster.run(cluster.store.get([target, overrides]))
    assert list(found) == [overrides]
    assert json.loads(found[overrides].value)["metadata"] == {"role": "web"}


def test_a_member_is_not_up_without_its_etcd():
    class Etcd:
        async def call(self, path, request):
            return {"members": [{"ID": name, "clientURLs": [name]} for name in errors]}

        async def health(self, url):
            return errors[url]

    def states():
        state = records.State()
        state.machines = {name: records.Enrollment(etcd_id=name) for name in errors}
        rows = [{"id": name, "role": "member", "state": "up"} for name in errors]
        return [row["state"] for row in tasks.run(member_health.amend(rows, state, Etcd()))]

    errors = {"1": "", "2": "RAFT NO LEADER", "3": "ALARM NOSPACE"}
    assert states() == ["up", "out-of-etcd", "out-of-etcd"]
    errors = dict.fromkeys("123", "ALARM NOSPACE")
    assert states() == ["up"] * 3
