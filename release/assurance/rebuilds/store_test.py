"""The copy of each key's newest statement, by which machines find it."""

import base64
import json

import pytest

from release.assurance.rebuilds import Store, report, statement
from release.assurance.rebuilds import store as stores
from release.assurance.rebuilds.signer import self_verified
from release.assurance.rebuilds.testkit import Rebuilder, published_digests
from release.manifest import Artifact, Manifest
from release.signing.sigstore import BadSignatureError, Verifier, keys_by_hint, parse_bundle
from release.testkit import DAY, NOW
from services.lib.release.version import parse_version
from services.lib.trust import statements

VERSION = parse_version("324.0.0")
MANIFEST = Manifest(VERSION, (Artifact("a.root", "a" * 64, 1, "slot"),))


def forged(genuine, victim):
    """Return a statement that names the key of `victim`."""
    document = json.loads(genuine)
    document["verificationMaterial"] = json.loads(victim)["verificationMaterial"]
    return json.dumps(document).encode()


def signed_at(rebuilder, time):
    made = report(MANIFEST, "c" * 40, "me", published_digests(MANIFEST), time)
    return rebuilder.signer.sign_statement(statement(made))


def test_a_signature_is_checked_without_its_key(tmp_path):
    for number in range(8):  # Half of all signatures belong to the second of the two points.
        bundle = Rebuilder(tmp_path / f"{number}.pem").sign_report(MANIFEST)
        assert self_verified(parse_bundle(bundle, "x"), "x").subjects == {"a.root": "a" * 64}


@pytest.mark.parametrize("signature", [b"", b"junk", bytes.fromhex("3006020100020100")])
def test_a_malformed_signature_is_refused(tmp_path, signature):
    document = json.loads(Rebuilder(tmp_path / "a.pem").sign_report(MANIFEST))
    document["dsseEnvelope"]["signatures"][0]["sig"] = base64.b64encode(signature).decode()
    with pytest.raises(BadSignatureError, match="not signed by"):
        self_verified(parse_bundle(json.dumps(document).encode(), "x"), "x")


def test_only_a_newer_statement_of_the_same_key_replaces_the_copy(tmp_path):
    one, other = Rebuilder(tmp_path / "one.pem"), Rebuilder(tmp_path / "other.pem")
    store, first = Store(tmp_path / "repository"), signed_at(one, NOW)
    copy = (
        tmp_path / "repository" / statements.path_by_key(VERSION, statements.claimed_key_id(first))
    )
    for bundle in (first, signed_at(one, NOW - DAY), forged(signed_at(other, NOW + DAY), first)):
        store.add(VERSION, bundle)
        assert copy.read_bytes() == first
    store.add(VERSION, newer := signed_at(one, NOW + DAY))
    assert copy.read_bytes() == newer


def test_a_copy_says_if_it_cannot_take_every_statement(monkeypatch):
    index = json.dumps([f"{number:016x}.sigstore.json" for number in range(300)]).encode()
    asked = []

    def fetch(path, _limit):
        asked.append(path)
        return index if path.endswith("index.json") else b"junk"

    assert stores.copy_statements(VERSION, fetch)
    assert len(asked) == 301
    monkeypatch.setattr(stores, "_MAX_COPIED_BYTES", 100)
    assert not stores.copy_statements(VERSION, fetch)


@pytest.mark.parametrize(
    ("days", "is_corrected"), [(1, True), (0, False), (-1, False), (36500, False)]
)
def test_only_its_authors_later_statement_ends_a_dispute(tmp_path, days, is_corrected):
    author, other = (Rebuilder(tmp_path / name) for name in ("a.pem", "b.pem"))
    store = Store(tmp_path / "repository")
    store.add(VERSION, signed_at(author, NOW + days * DAY))
    store.add(VERSION, author.sign_report(MANIFEST, {}))
    store.add(VERSION, signed_at(other, NOW + 2 * DAY))
    tally = store.tally(MANIFEST, Verifier(keys_by_hint([author.pem, other.pem])))
    assert (not tally.mismatched, tally.count("a.root") == 2) == (is_corrected, is_corrected)
