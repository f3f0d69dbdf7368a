"""Signature thresholds and key rotation (TUF, sections 4.2 and 5.3.4)."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from services.lib import trust
from tests.compatibility.tuf.simulated import RepositorySimulator, signer

# Each metadata version is written as `THRESHOLD KEYS SIGNERS`, with one letter per key.
GOOD_ROOTS = {
    "the key replaced": "1 a a, 1 b ab, 1 b b",
    "extra signatures by unknown keys": "1 a xay, 1 b xbay, 1 b xby",
    "a different three of five each time": "3 abcde ace, 3 abcde abe, 3 abcde bcd",
    "one of five replaced": "3 abcde ace, 3 abdef abe, 3 abdef bdf",
    "one of five replaced, by old and new together": "3 abcde ace, 3 abdef acef, 3 abdef aef",
    "all of five replaced": "3 abcde ace, 3 vwxyz acevwx, 3 vwxyz xyz",
    "threshold raised": "1 abc a, 2 abc ab",
    "threshold raised and key added": "1 a a, 2 ab ab",
    "threshold lowered": "2 abc ab, 1 abc bc, 1 abc c",
}
BAD_ROOTS = {
    "without the old key": "1 a a, 1 b bxy",
    "without the new key": "1 a a, 1 b axy",
    "too few old keys": "3 abcde ace, 3 abdef aef",
    "too few new keys": "3 abcde ace, 3 abdef ace",
    "only the old threshold is met": "1 abc a, 2 abc b",
    "only the new threshold is met": "2 abc ab, 1 abc a",
    "threshold above the number of keys": "1 a a, 3 ab ab",
}
GOOD_ROLES = ("1 b b", "1 a xay", "3 abcde ace", "3 abcde bcd")
BAD_ROLES = ("1 b axy", "3 abcde ac", "3 abcde acxyz", "3 ab ab")


def _publish_roots(simulator: RepositorySimulator, versions: str) -> None:
    """Publish root versions from 2 upwards, and pin version 2 in the client."""
    for version in versions.split(", "):
        threshold, keys, signers = version.split()
        simulator.set_keys("root", keys, int(threshold))
        simulator.signers["root"] = signers
        simulator.sign("root")
        if simulator.root.version == 2:
            simulator.pinned = simulator.served("root")


@pytest.mark.parametrize("versions", GOOD_ROOTS.values(), ids=GOOD_ROOTS)
def test_valid_root_rotation(versions: str, tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    _publish_roots(simulator, versions)
    simulator.refresh()
    assert simulator.trusted() == (simulator.root.version, 1, 1, 1)


@pytest.mark.parametrize("versions", BAD_ROOTS.values(), ids=BAD_ROOTS)
def test_invalid_root_rotation(versions: str, tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    _publish_roots(simulator, versions)
    with pytest.raises(trust.SignatureError):
        simulator.refresh()
    assert simulator.trusted() == (simulator.root.version - 1, 0, 0, 0)


@pytest.mark.parametrize("role", ["timestamp", "snapshot", "targets", "delegated"])
@pytest.mark.parametrize("version", [*GOOD_ROLES, *BAD_ROLES])
def test_other_roles(role: str, version: str, tmp_path: Path) -> None:
    threshold, keys, signers = version.split()
    simulator = RepositorySimulator(tmp_path)
    simulator.delegate("targets", "delegated")
    if role == "delegated":
        simulator.delegate("targets", role, keys=keys, threshold=int(threshold))
    else:
        simulator.set_keys(role, keys, int(threshold))
    simulator.signers[role] = signers
    simulator.publish("root", "targets", "delegated")
    if version in GOOD_ROLES:
        assert _search_delegations(simulator) is None
        assert "1.delegated.json" in simulator.fetched()
    else:
        with pytest.raises(trust.SignatureError):
            _search_delegations(simulator)


def _search_delegations(simulator: RepositorySimulator) -> trust.Target | None:
    with simulator.session() as session:
        return session.find("nothing")


@pytest.mark.parametrize("kind", ["rsa", "ecdsa", "ed25519"])
def test_key_types(kind: str, tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    simulator.set_keys("root", ["root", kind], 2)
    simulator.sign("root")
    simulator.refresh()
    before = json.loads(simulator.served("root"))
    simulator.sign("root")
    simulator.rewrite("root", lambda root: root.update(signatures=before["signatures"]))
    with pytest.raises(trust.SignatureError):
        simulator.refresh()
    assert simulator.trusted() == (2, 1, 1, 1)


def _sign_as(key: str, signature: str) -> Callable[[Any], None]:
    keyid = signer(key).public_key.keyid

    def change(document: Any) -> None:
        (entry,) = (entry for entry in document["signatures"] if entry["keyid"] == keyid)
        entry["sig"] = signature

    return change


@pytest.mark.parametrize("signature", ["", "ab" * 64, "no digits"])
def test_invalid_signature_is_ignored_if_the_threshold_is_met(
    signature: str, tmp_path: Path
) -> None:
    simulator = RepositorySimulator(tmp_path)
    simulator.set_keys("timestamp", "ab")
    simulator.publish("root")
    simulator.rewrite("timestamp", _sign_as("a", signature))
    simulator.refresh()
    assert simulator.trusted() == (2, 2, 2, 1)


def test_duplicate_signature(tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    simulator.rewrite(
        "snapshot", lambda document: document["signatures"].append(document["signatures"][0])
    )
    with pytest.raises(trust.MetadataError):
        simulator.refresh()
    assert simulator.trusted() == (1, 1, 0, 0)


def test_duplicate_key_id(tmp_path: Path) -> None:
    """A key counts once towards the threshold, even if root lists it twice."""
    simulator = RepositorySimulator(tmp_path)
    role = simulator.root.roles["timestamp"]
    role.keyids *= 2
    role.threshold = 2
    simulator.publish("root")
    with pytest.raises(trust.TrustError):
        simulator.refresh()
    assert simulator.trusted()[1:] == (0, 0, 0)
