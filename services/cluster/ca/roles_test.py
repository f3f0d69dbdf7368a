import time

import pytest

from services.cluster.ca import records, rotation, token
from services.cluster.ca.records import Enrollment, State, Trust
from services.cluster.ca.testkit import MEMBER_ID
from services.cluster.ctl import expiry
from services.fleet.client.endpoint import connect
from services.fleet.client.errors import ApiError
from services.fleet.client.options import Options
from services.fleet.registry import Change
from services.fleet.registry.gateway import GatewayStore


def post(cluster, paths, path):
    tls = str(paths.certificate), str(paths.key), str(paths.ca)
    with connect(Options(f"https://127.0.0.1:{cluster.port}", "API", "", *tls)) as client:
        return client.call("POST", f"cluster/machines/{path}", {"role": "member"}, wait=30)


def test_a_worker_gets_the_key_only_by_an_order_for_itself(cluster):
    worker, other = cluster.join(cluster.token()), cluster.join(cluster.token())
    cluster.register(worker.id)
    key = records.role_order_key(worker.id)
    assert not cluster.can(GatewayStore(worker.etcd).commit([Change(puts=((key, b"{}"),))]))
    for path, status in ((f"{worker.id}/role", 403), (f"{worker.id}/role/accept", 410)):
        with pytest.raises(ApiError) as raised:
            post(cluster, worker.paths, path)
        assert raised.value.code == status
    post(cluster, cluster.paths, f"{worker.id}/role")
    assert cluster.run(GatewayStore(worker.etcd).read(key))[0]
    with pytest.raises(ApiError, match="only the machine itself"):
        post(cluster, other.paths, f"{worker.id}/role/accept")
    assert "PRIVATE KEY" in post(cluster, worker.paths, f"{worker.id}/role/accept")["seed"]
    state = cluster.state()
    assert state.machines[worker.id].knows == state.trust.issuer
    # Later rotations in this cluster would wait for a worker that counts as up.
    cluster.run(cluster.store.commit([Change(deletes=(f"machines/{worker.id}",))]))


def test_a_worker_leaves_only_for_itself_and_keeps_the_token_valid(cluster):
    text = cluster.token()
    worker, other = cluster.join(text), cluster.join(text)
    with pytest.raises(ApiError, match="another machine"):
        post(cluster, worker.paths, f"{other.id}/leave")
    post(cluster, worker.paths, f"{worker.id}/leave")
    state = cluster.state()
    assert state.machines[worker.id].revoked and token.parse(text).id in state.tokens


def test_the_only_member_is_not_demoted(cluster):
    status, _, error = cluster.attempt("member", "demote", MEMBER_ID)
    assert status == 1 and "only member" in error


@pytest.mark.parametrize(
    ("fields", "is_due"), [({}, False), ({"demoted": True}, True), ({"revoked": 1.0}, True)]
)
def test_the_ca_is_rotated_when_a_worker_that_knows_it_is_no_future_member(fields, is_due):
    state = State()
    state.trust, state.machines["a"] = (
        Trust(issuer="ca"),
        Enrollment("worker", knows="ca", **fields),
    )
    assert rotation.is_due(state) == is_due


def test_fleetctl_warns_before_a_certificate_expires(cluster, tmp_path):
    cluster.fleetctl("user", "add", "brief", "--role=viewer", "--ttl=10m", f"--output={tmp_path}/b")
    assert "expires in" in cluster.attempt("list-units", credentials=tmp_path / "b")[2]
    admin, now = str(cluster.admin / "admin.crt"), time.time()
    assert not expiry.warning(admin, now) and "days" in expiry.warning(admin, now + 350 * 86400)
