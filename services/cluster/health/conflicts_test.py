"""A restored cluster looks at a real member of the earlier one."""

from contextlib import ExitStack
from dataclasses import replace

import pytest

from services.cluster.ca import records
from services.cluster.ca.testkit import MEMBER_ID, SecureCluster
from services.cluster.health import conflicts
from services.cluster.health.conflicts import ConflictSearch
from services.cluster.setup import clones, etcd_api
from services.cluster.setup.etcd_api import LOOPBACK, CertificateError, Etcd
from services.fleet.registry import Change, MemoryStore
from services.fleet.registry.store import PREFIX

OLD, NEW = "localhost", "192.0.2.9"


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch, ExitStack() as cleanup:
        made = SecureCluster(tmp_path_factory.mktemp("cluster"), cleanup)
        [listed] = made.run(made.etcd.call("cluster/member/list", {}))["members"]
        client, peer = (int(listed[urls][0].split(":")[2]) for urls in ("clientURLs", "peerURLs"))
        for module in (etcd_api, conflicts):
            patch.setattr(module, "CLIENT_PORT", client)
        for module in (etcd_api, clones):
            patch.setattr(module, "PEER_PORT", peer)
        patch.setattr(clones, "API_PORT", made.port)
        yield made


def search_from_restored(old, succession=""):
    async def search():
        store = MemoryStore()
        trust = records.TRUST, records.Trust(members=(NEW,), succession=succession).encode()
        former = records.MACHINES + MEMBER_ID, records.Enrollment("member", address=OLD).encode()
        await store.commit([Change(puts=(trust, former))])
        restored = ConflictSearch(replace(old.identity, address=NEW), PREFIX)
        return await restored.read(store) + await restored.probe(())

    return [(problem.subject, problem.severity) for problem in old.run(search())]


def reported(old):
    found = old.run(ConflictSearch(old.identity, PREFIX).read(old.store))
    return [(problem.kind, problem.subject) for problem in found]


def test_both_clusters_name_the_other(old, monkeypatch):
    assert search_from_restored(old) == []
    real = Etcd.cluster_id
    monkeypatch.setattr(Etcd, "cluster_id", lambda etcd: real(etcd) if etcd.host == OLD else "new")
    assert search_from_restored(old) == [(OLD, "critical")]
    assert ("second-cluster", NEW) in reported(old)


def test_an_evicted_member_is_recognized_by_its_ca(old, monkeypatch):
    def refuse(etcd):
        raise CertificateError("unknown CA")

    monkeypatch.setattr(Etcd, "cluster_id", refuse)
    assert search_from_restored(old) == []
    assert search_from_restored(old, old.paths.ca.read_text()) == [(OLD, "warning")]


def test_a_clone_finds_its_original_and_is_named(old, monkeypatch):
    monkeypatch.setattr(clones.interfaces, "is_own", lambda host: False)
    assert not clones.twin_among(old.identity, [LOOPBACK])  # It leads back, like a floating IP.
    monkeypatch.setattr(clones.interfaces, "clients_of", lambda port: set())
    assert clones.find_original(old.identity) == LOOPBACK
    etcd = Etcd(LOOPBACK, old.paths)
    etcd.put_for(PREFIX + records.CLONES + NEW, LOOPBACK.encode(), 600)
    assert etcd.machine_can_read(PREFIX + records.CLONES + NEW)
    assert ("clone", NEW) in reported(old)
