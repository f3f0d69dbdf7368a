import json
import logging
import secrets
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from services.cluster.ca import (
    admission,
    certificates,
    directory,
    joining,
    proof,
    records,
    token,
)
from services.cluster.ca.issuer import new_ca
from services.cluster.ca.joining import JoinError
from services.cluster.ca.testkit import MEMBER_ID
from services.fleet.api.routes import RequestError
from services.fleet.client import wire
from services.fleet.registry import Change, Registry
from services.fleet.registry.gateway import GatewayStore
from services.lib.certificates import pki


def refusal(cluster, *arguments):
    with pytest.raises(JoinError) as raised:
        cluster.join(*arguments)
    return raised.value


def put(worker, key):
    return GatewayStore(worker.etcd).commit([Change(puts=((key, b"{}"),))])


def test_a_worker_gets_its_own_keys_and_the_tokens_metadata(cluster):
    worker = cluster.join(cluster.token("--metadata", "role=db, rack=7"))
    assert cluster.can(put(worker, f"seen/{worker.id}"))
    assert not cluster.can(put(worker, "units/evil.service"))
    assert not cluster.can(put(worker, f"changed/{worker.id}"))
    assert not cluster.can(GatewayStore(worker.etcd).read(records.TOKENS))
    cluster.register(worker.id)
    machines = {each.id: each for each in cluster.run(Registry(cluster.store).machines())}
    assert machines[worker.id].metadata == {"role": "db", "rack": "7"}
    cluster.run(cluster.store.commit([Change(deletes=(f"machines/{worker.id}",))]))
    status, _, error = cluster.attempt("token", "create", credentials=worker.paths.directory)
    assert status == 1 and "a worker may not" in error


def test_revoked_expired_and_wrong_tokens_are_refused_and_not_logged(cluster, caplog):
    caplog.set_level(logging.DEBUG)
    revoked, expired, valid = cluster.token(), cluster.token(), cluster.token()
    assert (
        cluster.fleetctl("token", "revoke", revoked) == f"Token {token.parse(revoked).id} revoked\n"
    )
    name = token.parse(expired).id
    cluster.edit(records.TOKENS + name, cluster.state().tokens[name], expires=time.time() - 1)
    wrong = replace(token.parse(valid), secret="0" * 32).encode()
    for text, reason in (revoked, "revoked"), (expired, "has expired"), (wrong, "unknown"):
        error = refusal(cluster, text)
        assert error.permanent and reason in error.message
    cluster.join(valid)
    stored = repr(cluster.run(cluster.store.read(records.PREFIX)))
    visible = caplog.text + stored + cluster.fleetctl("token", "list", "--json")
    assert not any(token.parse(text).secret in visible for text in (revoked, expired, valid))
    assert cluster.attempt("token", "revoke", token.parse(revoked).id)[0] == 1


def test_the_secret_is_not_sent_to_a_server_without_the_pinned_ca(cluster, monkeypatch):
    other, sent = new_ca("other", time.time()), []
    foreign = replace(token.parse(cluster.token()), ca_fingerprint=other.fingerprint).encode()
    encode = wire.encode_request
    monkeypatch.setattr(wire, "encode_request", lambda *a: sent.append(a[1]) or encode(*a))
    assert "does not have the CA" in refusal(cluster, foreign).message
    # A server can list any CA, but it has no certificate from it.
    claimed = records.Trust(cluster.state().trust.bundle + other.certificate)
    monkeypatch.setattr(joining._Member, "unverified_trust", lambda _: claimed)
    assert "cannot verify" in refusal(cluster, foreign).message
    assert sent == ["/fleet/v1/cluster/hello"]


def test_a_lost_answer_can_be_repeated_without_using_the_token_again(cluster):
    text, key = cluster.token("--uses=1"), pki.new_key()
    first = cluster.join(text, key=key)
    again = cluster.join(text, first.id, key)
    assert cluster.can(put(again, f"seen/{first.id}"))
    assert "used up" in refusal(cluster, text).message


def test_machines_that_join_at_once_do_not_exceed_the_limit(cluster):
    text = cluster.token("--uses=3")
    with ThreadPoolExecutor(6) as pool:
        attempts = [pool.submit(cluster.join, text) for _ in range(6)]
    assert (
        sorted(getattr(each.exception(), "status", 0) for each in attempts) == [0] * 3 + [403] * 3
    )


def test_a_token_takes_over_only_the_id_of_a_worker_that_is_down(cluster):
    old, text = cluster.join(cluster.token("--metadata=role=db")), cluster.token()
    assert "belongs to a member" in refusal(cluster, text, MEMBER_ID).message
    cluster.register(old.id)
    error = refusal(cluster, text, old.id)
    assert "running machine" in error.message and not error.permanent
    cluster.run(cluster.store.commit([Change(deletes=(f"machines/{old.id}",))]))
    cluster.join(text, old.id)
    (overrides,) = cluster.run(cluster.store.get([f"changed/{old.id}"])).values()
    assert json.loads(overrides.value) == {"metadata": {}}
    arguments = f"machine:{old.id}", old.paths.key.read_bytes(), old.paths.ca.read_text()
    with pytest.raises(JoinError, match="does not know this key"):
        joining.renew(["127.0.0.1"], *arguments, max, dial=cluster.dial)


@pytest.mark.parametrize("machine_id", ["1", "../" + "a" * 29, "A" * 32, "a" * 32 + "\n"])
def test_a_machine_id_has_32_digits(cluster, machine_id):
    assert "machineID" in refusal(cluster, cluster.token(), machine_id).message


def test_an_invalid_public_key_registers_nothing(cluster):
    parsed, machine_id = token.parse(cluster.token()), secrets.token_hex(16)
    with pytest.raises(JoinError, match="not a public key"):
        joining.join(parsed, machine_id, b"key", "junk", cluster.dial)
    assert machine_id not in cluster.state().machines


def test_strangers_are_limited_and_do_not_keep_machines_out(cluster, monkeypatch):
    text = cluster.token()
    monkeypatch.setattr(cluster.member.directory, "_lookups", directory.RateLimit(0, 1))
    wrong = replace(token.parse(text), secret="0" * 32).encode()
    assert [refusal(cluster, wrong).status for _ in range(2)] == [403, 429]
    assert cluster.join(text).id in cluster.state().machines


def test_the_next_member_is_tried(cluster):
    parsed = replace(token.parse(cluster.token()), members=("down", "127.0.0.1"))
    key = pki.new_key()

    def dial(address):
        if address == "down":
            raise ConnectionRefusedError
        return cluster.dial(address)

    answer = joining.join(parsed, secrets.token_hex(16), key.encode(), pki.public_key(key), dial)
    assert answer.settings["network"] and abs(answer.skew) < 30


def test_a_clock_that_is_off_is_named(cluster, monkeypatch):
    text = cluster.token()
    certificates.issue_own(cluster.identity, MEMBER_ID, time.time() + 7200)
    monkeypatch.setattr(joining, "_skew", lambda _: 7200.0)
    try:
        error = refusal(cluster, text)
    finally:
        certificates.issue_own(cluster.identity, MEMBER_ID, time.time())
    assert "not yet valid" in error.message and "7200 s behind" in error.hint
    assert not error.permanent


def test_only_machines_renew_after_expiry():
    holder = records.Enrollment("admin", proof=proof.digest(b"key"), expires=5.0)
    state = records.State()
    state.trust, state.users["root"], state.machines["a"] = records.Trust("ca"), holder, holder
    secret = proof.secret(b"\xef\xbb\xbfkey\r\n")
    assert admission.check_renewal(state, "machine:a", secret, 9.0) == holder
    assert admission.check_renewal(state, "root", secret, 4.0) == holder
    for name, reason in ("root", "has expired"), ("user:root", "does not know"):
        with pytest.raises(RequestError, match=reason):
            admission.check_renewal(state, name, secret, 9.0)


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--ttl=soon"], "not a duration"),
        (["--ttl=-1h"], "not a duration"),
        (["--uses=-1"], "whole number"),
        (["--metadata=web"], "not KEY=VALUE"),
        (["--metadata=a=1", "--metadata=a=2"], "two values"),
        (["--metadata=a b=1"], "not a valid metadata key"),
        (["--config", "--ssh-key=/nonexistent"], "/nonexistent"),
        (["extra"], "no arguments"),
    ],
)
def test_bad_flags_create_no_token(cluster, flags, message):
    before = cluster.state().tokens.keys()
    status, out, error = cluster.attempt("token", "create", *flags)
    assert status and not out and message in error
    assert cluster.state().tokens.keys() == before


def test_the_printed_config_has_a_working_token(cluster):
    config = cluster.fleetctl("token", "create", "--config", "--ttl=0")
    assert config.startswith("#cloud-config") and "flanneld.service" in config
    text = next(word for word in config.split() if word.startswith("fleet1."))
    cluster.join(text)
    row = cluster.fleetctl("token", "list").splitlines()[-1].split()
    assert row == [token.parse(text).id, "valid", "never", "1", "-"]
