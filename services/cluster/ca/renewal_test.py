import asyncio
import json
import time
from dataclasses import replace

import pytest

from services.cluster.ca import certificate, certificates, joining, records, renewal
from services.cluster.ca.certificate import Certificate
from services.cluster.ca.issuer import new_ca
from services.cluster.ca.signer import Signer, SigningError
from services.cluster.ca.testkit import MEMBER_ID, eventually
from services.fleet.registry import Change
from services.fleet.registry.gateway import GatewayStore
from services.lib.certificates import pki
from services.lib.machine import identity
from services.lib.runtime import tasks


def days_left(path):
    return (certificate.read(path.read_text()).expires - time.time()) / 86400


def row(cluster, machine_id):
    rows = json.loads(cluster.fleetctl("list-certificates", "--json"))
    return next(each for each in rows if each["id"] == machine_id)


def test_the_time_of_renewal():
    current = Certificate(b"", b"", starts=-3600, expires=120)
    assert [renewal.renewal_time(current, 120, 0, jitter) for jitter in (0, 1)] == pytest.approx(
        [60, 80]
    )
    assert renewal.renewal_time(current, 120, -4000, 0) == -4000
    assert renewal.renewal_time(current, 30, 0, 0) == 0


def test_certificates_are_read_as_cryptography_reads_them():
    authority = new_ca("prod", 2.4e9)  # Times from 2050 on have another encoding.
    issued = authority.issue_user(pki.public_key(pki.new_key()), "user:a", 2.4e9, 3e8)
    ours, theirs = certificate.read(issued), pki.describe(issued)
    assert (ours.starts, ours.expires) == (theirs.not_before, theirs.not_after)
    assert ours.common_name == "user:a"
    bundle = new_ca("prod", 0).certificate + authority.certificate
    assert ours.issuer_in(bundle) == authority.fingerprint
    for junk in "", "-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----":
        with pytest.raises(ValueError, match="not a certificate"):
            certificate.read(junk)


@pytest.mark.parametrize("age", [0.7, 3, -1, None], ids=["old", "expired", "future", "damaged"])
def test_a_worker_renews_and_keeps_its_key(cluster, age):
    worker = cluster.join(cluster.token())
    key = worker.paths.key.read_text()
    worker.seed.unlink()
    cluster.age(worker, age) if age else worker.paths.certificate.write_text("")
    with cluster.running(worker):
        eventually(
            lambda: worker.id in cluster.state().statuses and not row(cluster, worker.id)["problem"]
        )
        eventually(lambda: 89 < days_left(worker.paths.certificate) < 91)
        assert cluster.can(GatewayStore(worker.etcd).read(records.TRUST))
    assert worker.paths.key.read_text() == key


def test_a_young_certificate_is_kept(cluster):
    worker = cluster.join(cluster.token())
    cluster.age(worker, 0.45)
    with cluster.running(worker):
        eventually(lambda: worker.id in cluster.state().statuses)
    assert days_left(worker.paths.certificate) < 50


def test_a_worker_whose_clock_is_behind_renews_by_the_members_clock(cluster, monkeypatch):
    worker = cluster.join(cluster.token())
    cluster.age(worker, 0.45)
    monkeypatch.setattr(joining, "_skew", lambda _: 25 * 86400.0)
    with cluster.running(worker):
        eventually(lambda: days_left(worker.paths.certificate) > 89)


def test_a_member_renews_its_three_certificates(cluster):
    paths = cluster.paths
    certificates.issue_own(cluster.identity, MEMBER_ID, time.time() - 70 * 86400)
    cluster.edit(records.TRUST, cluster.state().trust)  # Wakes it up.
    issued = paths.certificate, paths.peer_certificate, paths.root_certificate
    eventually(lambda: min(map(days_left, issued)) > 89)


def test_a_failure_is_logged_once_listed_and_counted(cluster, monkeypatch, caplog):
    def full(*_, **__):
        raise OSError(28, "No space left on device")

    worker = cluster.join(cluster.token())
    cluster.age(worker, 0.7)
    with cluster.running(worker), monkeypatch.context() as patch:
        patch.setattr(renewal.files, "write", full)
        cluster.age(worker, 0.7)
        cluster.edit(records.TRUST, cluster.state().trust)
        eventually(lambda: "No space left" in row(cluster, worker.id)["problem"])
        eventually(lambda: float(worker.metrics.render().split(renewal.FAILURES)[-1]) >= 2)
        assert caplog.text.count("cannot renew") == 1
        patch.undo()
        eventually(lambda: not row(cluster, worker.id)["problem"])


def test_a_worker_learns_the_members(cluster, monkeypatch):
    worker = cluster.join(cluster.token())
    replace(identity.load(worker.paths), members=("127.0.0.1", "gone.invalid")).save()
    urls = []
    monkeypatch.setattr(worker.etcd, "set_discovered", urls.extend)
    with cluster.running(worker):
        eventually(lambda: urls)
    assert identity.load(worker.paths).members == ("127.0.0.1",)


def test_a_worker_that_a_restored_etcd_does_not_know_joins_again(cluster):
    worker = cluster.join(cluster.token())
    cluster.run(cluster.store.commit([Change(deletes=(records.MACHINES + worker.id,))]))
    cluster.run(cluster.member.auth.remove(f"machine:{worker.id}"))
    with cluster.running(worker):
        eventually(lambda: worker.id in cluster.state().statuses)
    assert not worker.retired


def test_one_child_process_serves_all_waiting_jobs(tmp_path):
    key, signer = certificates.ensure_key(identity.Paths(tmp_path)), Signer()

    async def run():
        calls = (signer.call("public_key", str(path)) for path in (tmp_path, tmp_path / "none"))
        return await asyncio.gather(*calls, return_exceptions=True)

    found, error = tasks.run(run())
    assert found == pki.public_key(key)
    assert isinstance(error, SigningError) and not error.invalid
