"""The attacks listed in the TUF specification (1.0.33, section 1.5.2), under the same names.

Most are entries of `ATTACKS`. Each changes what a mirror serves to a client that has seen the first
of two releases. The client must fail with the given error, and must afterwards still get the second
release from an honest mirror. Fast-forward attacks and malicious mirrors have separate tests below.
Slow retrieval is tested in `fetch_test`.
"""

from __future__ import annotations

import copy
import datetime
import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from tuf.api.metadata import MetaFile, Snapshot, TargetFile, Targets

from release.repository import Repository, refresh
from release.signing.keys.ceremony import Document
from release.testkit import DAY, HOUR, NOW, ONE, TWO, Mirror, resign, rotate_online_key
from services.lib import trust
from services.lib.trust.layout import TEST_KEY_CHANNEL, release_role, target_path
from services.lib.trust.testkit import AttackScenario


def _swap_content(scenario: AttackScenario) -> None:
    data = scenario.mirror.files[scenario.disk()]
    assert isinstance(data, bytes)
    scenario.mirror.files[scenario.disk()] = bytes(len(data))


def _sign_with_own_key(scenario: AttackScenario) -> None:
    document = scenario.mirror.metadata(scenario.mirror.newest(TEST_KEY_CHANNEL))
    scenario.inject_metadata(TEST_KEY_CHANNEL, document, scenario.attacker_keys)


def _change_without_signature(scenario: AttackScenario) -> None:
    def change(document: Document) -> None:
        document.signed.version += 100

    scenario.forge("timestamp", change, None)


def _endless() -> Iterator[bytes]:
    return itertools.repeat(bytes(1 << 16))


def _endless_file(scenario: AttackScenario) -> None:
    scenario.mirror.files[scenario.disk()] = _endless


def _endless_timestamp(scenario: AttackScenario) -> None:
    scenario.mirror.files["metadata/timestamp.json"] = _endless


def _endless_root(scenario: AttackScenario) -> None:
    scenario.mirror.files["metadata/2.root.json"] = _endless


def _add_file(document: Document) -> None:
    assert isinstance(document.signed, Targets)
    file = TargetFile.from_data(target_path(TEST_KEY_CHANNEL, TWO, "rootkit"), b"evil", ["sha256"])
    document.signed.targets[file.path] = file


def _add_dependency(scenario: AttackScenario) -> None:
    """Add a file to the release, and sign the metadata with an untrusted key."""
    scenario.forge(release_role(TEST_KEY_CHANNEL, TWO), _add_file, scenario.attacker_keys)


def _add_dependency_with_online_keys(scenario: AttackScenario) -> None:
    role = release_role(TEST_KEY_CHANNEL, TWO)
    document = scenario.mirror.metadata(scenario.mirror.newest(role))
    _add_file(document)
    scenario.inject_metadata(role, document, scenario.attacker_keys)


def _old_timestamp(scenario: AttackScenario) -> None:
    scenario.mirror.files["metadata/timestamp.json"] = scenario.before["metadata/timestamp.json"]


def _old_snapshot_under_new_name(scenario: AttackScenario) -> None:
    old = max(path for path in scenario.before if path.endswith(".snapshot.json"))
    scenario.mirror.files[scenario.served("snapshot")] = scenario.before[old]


def _old_channel_under_new_name(scenario: AttackScenario) -> None:
    old = max(path for path in scenario.before if path.endswith(f".{TEST_KEY_CHANNEL}.json"))
    scenario.mirror.files[scenario.served(TEST_KEY_CHANNEL)] = scenario.before[old]


def _snapshot_rolls_back_channel(scenario: AttackScenario) -> None:
    def change(snapshot: Snapshot) -> None:
        snapshot.meta[f"{TEST_KEY_CHANNEL}.json"].version = 1

    assert scenario.update(NOW + HOUR) == TWO
    scenario.forge_snapshot(change, scenario.keys)


def _snapshot_drops_role(scenario: AttackScenario) -> None:
    def change(snapshot: Snapshot) -> None:
        del snapshot.meta[f"{TEST_KEY_CHANNEL}.json"]

    scenario.forge_snapshot(change, scenario.keys)


def _replay_everything(scenario: AttackScenario) -> None:
    assert scenario.update(NOW + HOUR) == TWO
    scenario.mirror.files = dict(scenario.before)


def _root_rolls_back(scenario: AttackScenario) -> None:
    scenario.mirror.files["metadata/2.root.json"] = scenario.after["metadata/1.root.json"]


def _forged_root(signatures: int) -> Callable[[AttackScenario], None]:
    """Return an attack that serves a root with the attacker's timestamp key.

    The root is signed by `signatures` of the real root keys.
    """

    def attack(scenario: AttackScenario) -> None:
        root = copy.deepcopy(scenario.keys.roots()[0])
        root.signed.version = 2
        root.signed.keys |= scenario.attacker_keys.roots()[0].signed.keys
        root.signed.roles["timestamp"] = scenario.attacker_keys.roots()[0].signed.roles["timestamp"]
        signers = scenario.keys.signers("root")[:signatures]
        root.signatures.clear()
        for signer in signers:
            root.sign(signer, append=True)
        scenario.mirror.files["metadata/2.root.json"] = root.to_bytes()

    return attack


def _online_keys_stolen(scenario: AttackScenario) -> None:
    """Serve channel metadata that the channel's key did not sign, using the online keys."""

    def change(document: Document) -> None:
        assert isinstance(document.signed, Targets)
        document.signed.version += 1

    name = scenario.mirror.newest(TEST_KEY_CHANNEL)
    document = scenario.mirror.metadata(name)
    change(document)
    data = resign(document, scenario.attacker_keys, TEST_KEY_CHANNEL)
    scenario.mirror.files[f"metadata/{document.signed.version}.{TEST_KEY_CHANNEL}.json"] = data

    def list_in_snapshot(snapshot: Snapshot) -> None:
        snapshot.meta[f"{TEST_KEY_CHANNEL}.json"] = MetaFile(document.signed.version)

    scenario.forge_snapshot(list_in_snapshot, scenario.keys)


def _another_file(scenario: AttackScenario) -> None:
    other = next(path for path in scenario.mirror.files if path.endswith(".strake.efi"))
    scenario.mirror.files[scenario.disk()] = scenario.mirror.files[other]


def _older_file(scenario: AttackScenario) -> None:
    """Serve the first release's disk image, which has the same size, as the second's."""
    old = next(
        path for path in scenario.before if path.endswith(".strake.raw.zst") and "324" in path
    )
    scenario.mirror.files[scenario.disk()] = scenario.before[old]


def _truncate(scenario: AttackScenario) -> None:
    data = scenario.mirror.files[scenario.disk()]
    assert isinstance(data, bytes)
    scenario.mirror.files[scenario.disk()] = data[:-1]


@dataclass(frozen=True)
class Attack:
    name: str
    apply: Callable[[AttackScenario], None]
    error: type[trust.TrustError]
    after: datetime.timedelta = HOUR
    stolen: bool = False
    """Whether the attack uses the online keys, so that recovery requires rotating them."""


ATTACKS = [
    Attack("arbitrary software installation: other content", _swap_content, trust.MismatchError),
    Attack(
        "arbitrary software installation: own key",
        _sign_with_own_key,
        trust.SignatureError,
        stolen=True,
    ),
    Attack(
        "arbitrary software installation: no key", _change_without_signature, trust.SignatureError
    ),
    Attack("endless data: a file", _endless_file, trust.EndlessDataError),
    Attack("endless data: the timestamp", _endless_timestamp, trust.EndlessDataError),
    Attack("endless data: a root", _endless_root, trust.EndlessDataError),
    # The metadata is now longer than the snapshot says.
    Attack("extraneous dependencies", _add_dependency, trust.EndlessDataError),
    Attack(
        "extraneous dependencies: with the online keys",
        _add_dependency_with_online_keys,
        trust.SignatureError,
        stolen=True,
    ),
    Attack("indefinite freeze", lambda _: None, trust.ExpiredError, after=3 * DAY),
    Attack("mix-and-match: snapshot", _old_snapshot_under_new_name, trust.MismatchError),
    Attack("mix-and-match: channel", _old_channel_under_new_name, trust.MismatchError),
    Attack(
        "mix-and-match: a role is left out", _snapshot_drops_role, trust.MetadataError, stolen=True
    ),
    Attack("rollback: everything", _replay_everything, trust.RollbackError),
    Attack(
        "rollback: a channel, with the online keys",
        _snapshot_rolls_back_channel,
        trust.RollbackError,
        stolen=True,
    ),
    Attack("rollback: the root", _root_rolls_back, trust.RollbackError),
    Attack("vulnerability to key compromises: no root key", _forged_root(0), trust.SignatureError),
    Attack(
        "vulnerability to key compromises: one root key of two",
        _forged_root(1),
        trust.SignatureError,
    ),
    Attack(
        "vulnerability to key compromises: the online keys",
        _online_keys_stolen,
        trust.SignatureError,
        stolen=True,
    ),
    Attack("wrong software installation: another file", _another_file, trust.TrustError),
    Attack("wrong software installation: an older file", _older_file, trust.MismatchError),
    Attack("wrong software installation: a truncated file", _truncate, trust.MismatchError),
]


@pytest.mark.costly
@pytest.mark.parametrize("attack", ATTACKS, ids=lambda attack: attack.name)
def test_attack(attack: Attack, tmp_path: Path) -> None:
    scenario = AttackScenario(tmp_path)
    attack.apply(scenario)
    with pytest.raises(attack.error) as caught:
        scenario.update(NOW + attack.after)
    assert "\n" not in caught.value.message
    disk = tmp_path / "disk"
    assert b"rootkit" not in disk.read_bytes()
    assert not list(tmp_path.glob(".unverified-*"))
    keys = rotate_online_key(scenario.keys, NOW + HOUR) if attack.stolen else scenario.keys
    refresh(Repository(scenario.repository.store.directory, keys), NOW + attack.after)
    scenario.mirror.copy(scenario.repository.store.directory)
    assert scenario.update(NOW + attack.after) == TWO
    assert disk.read_bytes() == b"strake.raw.zst 325.0.0" * 50


def test_freeze_before_timestamp_expiry_keeps_the_old_release(tmp_path: Path) -> None:
    scenario = AttackScenario(tmp_path)
    _old_timestamp(scenario)
    assert scenario.update(NOW + HOUR) == ONE


def test_fast_forward_is_undone_by_new_online_keys(tmp_path: Path) -> None:
    """Rotating the online keys resets version numbers that an attacker has inflated."""
    scenario = AttackScenario(tmp_path)

    def far_ahead(snapshot: Snapshot) -> None:
        snapshot.version = 2**31 - 2

    scenario.forge_snapshot(far_ahead, scenario.keys)
    name = "metadata/timestamp.json"
    timestamp = scenario.mirror.metadata("timestamp.json")
    timestamp.signed.version = 2**31 - 1
    scenario.mirror.files[name] = resign(timestamp, scenario.keys, "timestamp")
    assert scenario.update(NOW + HOUR) == TWO
    scenario.mirror.copy(scenario.repository.store.directory)
    with pytest.raises(trust.RollbackError):
        scenario.update(NOW + HOUR)
    keys = rotate_online_key(scenario.keys, NOW + HOUR)
    refresh(Repository(scenario.repository.store.directory, keys), NOW + HOUR)
    scenario.mirror.copy(scenario.repository.store.directory)
    assert scenario.update(NOW + HOUR) == TWO


def test_malicious_mirrors_do_not_block_a_good_mirror(tmp_path: Path) -> None:
    scenario = AttackScenario(tmp_path)
    bad: list[Mirror] = []
    for attack in (_endless_timestamp, _change_without_signature):
        attack(scenario)
        mirror = Mirror()
        mirror.files = dict(scenario.mirror.files)
        bad.append(mirror)
        scenario.mirror.files = dict(scenario.after)
    bad.append(Mirror())
    sources = [mirror.source for mirror in (*bad, scenario.mirror)]
    with trust.first_trusted_session(scenario.cache, scenario.root, sources, NOW + HOUR) as session:
        current = session.channel(TEST_KEY_CHANNEL).current
        assert current is not None
        assert current.version == TWO
    with (
        pytest.raises(trust.UnreachableError),
        trust.first_trusted_session(scenario.cache, scenario.root, sources[:3], NOW + HOUR),
    ):
        pass
