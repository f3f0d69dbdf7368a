import time

from services.cluster.ca import certificate, leader, records, rotation, signing, token
from services.cluster.ca.issuer import cross_sign, new_ca
from services.cluster.ca.records import Enrollment, Status, Trust
from services.cluster.ca.seed import MemberSeed
from services.cluster.ca.testkit import MEMBER_ID, eventually
from services.cluster.ctl import credentials
from services.cluster.setup.testkit import foreign_ca
from services.fleet.registry import Change
from services.fleet.registry.gateway import GatewayStore
from services.lib.certificates import pki


def issuer(paths):
    return certificate.read(paths.certificate.read_text()).issuer_in(paths.ca.read_text())


def unregister(cluster, machine_id):
    cluster.run(cluster.store.commit([Change(deletes=(f"machines/{machine_id}",))]))


def test_everybody_follows_two_rotations_even_if_they_were_off(cluster, tmp_path):
    text, person = cluster.token(), tmp_path / "ops"
    up, off = cluster.join(text), cluster.join(text)
    cluster.fleetctl("user", "add", "ops", "--role=viewer", f"--output={person}")
    cluster.register(up.id)
    with cluster.running(up):
        assert token.parse(text).id in cluster.fleetctl("rotate-ca")
        cluster.fleetctl("rotate-ca")
        state = cluster.state()
        for path in up.paths.ca, cluster.paths.ca, cluster.admin / "ca.crt":
            assert path.read_text() == state.trust.bundle == cluster.authority().certificate
    unregister(cluster, up.id)
    assert issuer(up.paths) == state.trust.issuer and not state.tokens and not state.rotation
    assert "earlier CA" in cluster.fleetctl("list-certificates")

    with cluster.running(off):
        eventually(lambda: off.id in cluster.state().statuses)
        assert cluster.can(GatewayStore(off.etcd).read("units/"))
    assert issuer(off.paths) == state.trust.issuer
    assert cluster.attempt("list-units", credentials=person)[0] == 1
    cluster.fleetctl("user", "renew", credentials=person)
    cluster.fleetctl("list-units", credentials=person)
    config = cluster.fleetctl("member", "config")
    seed = MemberSeed.decode(config[config.index("{") : config.rindex("}") + 1])
    assert seed.ca_fingerprint == state.trust.issuer and seed.running


def test_a_stuck_worker_delays_a_rotation_but_does_not_stop_it(cluster, monkeypatch):
    stuck = cluster.join(cluster.token())
    cluster.register(stuck.id)
    cluster.fleetctl("rotate-ca", "--no-block")
    eventually(lambda: rotation.follows(cluster.state(), MEMBER_ID))
    state = cluster.state()
    assert state.trust.issuer != state.rotation.ca
    assert "ENCRYPTED PRIVATE KEY" in state.rotation.sealed
    assert "being rotated" in cluster.attempt("token", "create")[2]
    monkeypatch.setattr(leader, "TIMEOUT_S", 0.0)
    eventually(lambda: not cluster.state().rotation)
    unregister(cluster, stuck.id)
    cluster.fleetctl("user", "renew")


def test_a_rotation_needs_every_member(cluster):
    unregister(cluster, MEMBER_ID)
    status, _, error = cluster.attempt("rotate-ca")
    cluster.register(MEMBER_ID)
    assert status == 1 and "127.0.0.1 is down" in error and not cluster.state().rotation
    state = records.State()
    state.machines = {"a": Enrollment(etcd_id="1"), "b": Enrollment(etcd_id="2")}
    state.trust, state.statuses = Trust(issuer="new"), {"a": Status(issuer="new"), "b": Status()}
    assert rotation.lagging_members(state, {"1": "one", "2": "two", "3": "new"}) == ["two", "new"]


def test_the_owners_ca_is_not_dropped_silently(cluster, tmp_path):
    key = pki.load_key(pki.new_key())
    (tmp_path / "ca.crt").write_text(foreign_ca(key))
    (tmp_path / "ca.key").write_text(pki.encode_key(key))
    off = cluster.join(cluster.token())
    cluster.fleetctl("rotate-ca", f"--ca-cert={tmp_path}/ca.crt", f"--ca-key={tmp_path}/ca.key")
    assert (tmp_path / "ca.crt").read_text() in cluster.paths.certificate.read_text()
    with cluster.running(off):
        eventually(lambda: off.id in cluster.state().statuses)
    assert "--self-signed" in cluster.attempt("rotate-ca")[2]
    cluster.fleetctl("rotate-ca", "--self-signed")
    assert not cluster.authority().chain


def test_a_retired_ca_cannot_name_a_successor():
    old, new, forged = (new_ca(name, time.time()) for name in "abc")

    def endorse(by, ca):
        issuer = pki.load_certificates(by.certificate)[0]
        return cross_sign(ca.certificate, issuer, pki.load_key(by.key), time.time())

    genuine = endorse(old, new)
    assert signing.successor(old.certificate, genuine) == genuine
    assert not signing.successor(new.certificate, genuine + endorse(old, forged))
    assert not signing.successor(new.certificate, forged.certificate + "junk")


def test_only_the_clusters_cas_are_replaced_in_a_file():
    old, new, other = (new_ca(name, time.time()) for name in "abc")
    trust = Trust(new.certificate, retired=(old.fingerprint,))
    both = other.certificate + old.certificate
    assert credentials.updated_cas(both, trust) == other.certificate + new.certificate
    assert credentials.updated_cas(other.certificate, trust) == other.certificate
