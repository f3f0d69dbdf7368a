import asyncio
import secrets
import time
from dataclasses import replace

import pytest

from services.cluster.ca import bootstrap, grants, permissions, records
from services.cluster.ca.etcd_auth import EtcdAuth
from services.cluster.ca.issuer import new_ca
from services.cluster.ca.testkit import MEMBER_ID, eventually
from services.fleet.registry import Change
from services.fleet.registry.gateway import GatewayStore


def boot(cluster, **fields):
    return bootstrap.run(replace(cluster.member, etcd=cluster.root, **fields))


def test_the_seed_is_stored_once_even_if_members_start_together(cluster):
    async def together():
        await asyncio.gather(*(boot(cluster) for _ in range(3)))

    raw, config = GatewayStore(cluster.etcd, ""), bootstrap.NETWORK_CONFIG
    cluster.run(raw.commit([Change(puts=((config, b'{"Network":"10.9.0.0/16"}'),))]))
    first = records.TOKENS + cluster.bootstrap.token_id
    cluster.run(cluster.store.commit([Change(deletes=(records.BOOTSTRAPPED, first))]))
    cluster.run(together())
    assert b"10.9.0.0" in cluster.run(raw.get([config]))[config].value
    assert cluster.state().tokens[cluster.bootstrap.token_id].metadata == {"role": "web"}
    cluster.fleetctl("token", "revoke", cluster.first_token)
    cluster.fleetctl("grant", "revoke", "/seed/")
    revision = cluster.run(cluster.store.read("version"))[1]
    cluster.run(together())
    assert cluster.run(cluster.store.read("version"))[1] == revision
    assert "/seed/" not in cluster.run(grants.listed(cluster.member.auth))


def test_a_later_release_adds_permissions_and_takes_none_away(cluster, monkeypatch):
    worker = cluster.join(cluster.token())
    store = GatewayStore(worker.etcd, "")
    cluster.run(cluster.member.auth.grant_key(worker.id, "/subnet"))
    monkeypatch.setattr(
        permissions, "own", lambda _, name: [permissions.under("READ", f"/{name}/")]
    )
    assert not cluster.can(store.read(f"/{worker.id}/"))
    cluster.run(bootstrap.update_workers(cluster.member))
    assert cluster.can(store.read(f"/{worker.id}/")) and cluster.can(store.get(["/subnet"]))
    cluster.run(cluster.member.auth.revoke_key(worker.id, "/subnet"))
    assert not cluster.can(store.get(["/subnet"]))


def test_a_workers_certificate_never_becomes_a_members(cluster):
    worker = cluster.join(cluster.token())
    with pytest.raises(bootstrap.BootstrapError, match="new /etc/machine-id"):
        cluster.run(boot(cluster, machine_id=worker.id))
    assert not cluster.can(GatewayStore(worker.etcd).read(records.TOKENS))


def test_the_id_of_an_evicted_machine_does_not_become_a_members(cluster):
    machine_id, trust = secrets.token_hex(16), cluster.state().trust
    evicted = records.Enrollment("worker", issuer=trust.issuer, revoked=time.time(), cleared=True)
    cluster.edit(records.MACHINES + machine_id, evicted, expires=time.time() + 100)
    with pytest.raises(bootstrap.BootstrapError, match="evicted"):
        cluster.run(boot(cluster, machine_id=machine_id))


def test_a_member_registers_again_if_etcd_has_lost_it(cluster):
    cluster.run(EtcdAuth(cluster.root).remove(f"machine:{MEMBER_ID}"))
    eventually(lambda: cluster.can(cluster.store.read("version")))


def test_members_keep_their_ca_when_etcd_is_restored_from_before_a_rotation(cluster):
    trust, old = cluster.state().trust, new_ca("old", time.time())
    cluster.edit(records.TRUST, trust, bundle=old.certificate, issuer=old.fingerprint)
    cluster.run(boot(cluster))
    assert cluster.state().trust.bundle == trust.bundle == cluster.paths.ca.read_text()
