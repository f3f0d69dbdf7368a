"""The update of the top-level roles (TUF, section 5.3).

Each case starts with a client that trusts version 1 of all roles, and changes the repository with a
script of `_VERBS`. It states the expected error, if any, and the versions of root, timestamp,
snapshot and targets that the client trusts afterwards. The client keeps the metadata that it
verified before an error.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from tuf.api.metadata import MetaFile

from release.testkit import DAY, NOW
from services.lib import trust
from tests.compatibility.tuf.simulated import TOP_LEVEL_ROLES, RepositorySimulator


def _expires(days: int) -> Callable[[RepositorySimulator, str], None]:
    def change(simulator: RepositorySimulator, role: str) -> None:
        simulator.roles[role].expires = NOW + days * DAY

    return change


def _reset_version(simulator: RepositorySimulator, role: str) -> None:
    simulator.roles[role].version = 0


def _rekey(simulator: RepositorySimulator, role: str) -> None:
    simulator.set_keys(role, [f"new {role}"])


def _unsign(simulator: RepositorySimulator, role: str) -> None:
    simulator.signers[role] = ()


def _remove(simulator: RepositorySimulator, role: str) -> None:
    del simulator.mirror.files[simulator.metadata_path(role)]


def _unlist(simulator: RepositorySimulator, role: str) -> None:
    del simulator.snapshot.meta[f"{role}.json"]


def _delegate(simulator: RepositorySimulator, role: str) -> None:
    simulator.delegate("targets", role)


_VERBS: dict[str, Callable[[RepositorySimulator, str], None]] = {
    "sign": RepositorySimulator.sign,  # serve the next version
    "misversion": RepositorySimulator.serve_wrong_version,  # version and file name differ
    "remove": _remove,  # remove the latest version from the mirror
    # These take effect when the role is next signed:
    "expire": _expires(-1),
    "extend": _expires(30),
    "reset": _reset_version,  # the next version is 1 again
    "rekey": _rekey,  # rotate the role's key in the next root
    "unsign": _unsign,  # leave the role unsigned
    "delegate": _delegate,  # delegate from targets to the role
    "unlist": _unlist,  # remove the role from the snapshot
}


def _run_script(simulator: RepositorySimulator, script: str) -> None:
    """Run a script such as `VERB ROLE...; publish ROLE...; refresh`. `refresh` runs the client."""
    for step in filter(None, script.split("; ")):
        verb, *roles = step.split()
        if verb == "publish":
            simulator.publish(*roles)
        elif verb == "refresh":
            simulator.refresh()
        else:
            for role in roles:
                _VERBS[verb](simulator, role)


@dataclass(frozen=True)
class Case:
    name: str
    script: str
    trusted: tuple[int, int, int, int]
    error: type[trust.TrustError] | None = None


CASES = [
    Case("nothing new", "", (1, 1, 1, 1)),
    Case("everything new", "publish root targets", (2, 2, 2, 2)),
    Case("several versions behind", "sign root root root targets; publish targets", (4, 2, 2, 3)),
    Case(
        "intermediate root expired", "expire root; sign root; extend root; sign root", (3, 1, 1, 1)
    ),
    # Expired metadata, as in a freeze attack.
    Case("root expired", "expire root; publish root", (2, 1, 1, 1), trust.ExpiredError),
    Case("timestamp expired", "expire timestamp; publish", (1, 1, 1, 1), trust.ExpiredError),
    Case("snapshot expired", "expire snapshot; publish", (1, 2, 1, 1), trust.ExpiredError),
    Case("targets expired", "expire targets; publish targets", (1, 2, 2, 1), trust.ExpiredError),
    # Unsigned.
    Case("root unsigned", "unsign root; publish root", (1, 1, 1, 1), trust.SignatureError),
    Case("timestamp unsigned", "unsign timestamp; publish", (1, 1, 1, 1), trust.SignatureError),
    Case("snapshot unsigned", "unsign snapshot; publish", (1, 2, 1, 1), trust.SignatureError),
    Case("targets unsigned", "unsign targets; publish targets", (1, 2, 2, 1), trust.SignatureError),
    # Signed, but not the version that was asked for.
    Case(
        "root of another version", "sign root; misversion root", (1, 1, 1, 1), trust.RollbackError
    ),
    Case(
        "snapshot of another version",
        "sign snapshot; misversion snapshot; sign timestamp",
        (1, 2, 1, 1),
        trust.RollbackError,
    ),
    Case(
        "targets of another version",
        "sign targets; misversion targets; publish",
        (1, 2, 2, 1),
        trust.RollbackError,
    ),
    # Missing.
    Case("no timestamp", "remove timestamp", (1, 1, 1, 1), trust.UnreachableError),
    Case("no snapshot", "publish; remove snapshot", (1, 2, 1, 1), trust.UnreachableError),
    Case("no targets", "publish targets; remove targets", (1, 2, 2, 1), trust.UnreachableError),
    Case(
        "role removed from the snapshot",
        "delegate a; publish a targets; refresh; unlist a; publish",
        (1, 3, 2, 2),
        trust.MetadataError,
    ),
    # Rollback.
    Case(
        "timestamp goes back",
        "publish; refresh; reset timestamp; sign timestamp",
        (1, 2, 2, 1),
        trust.RollbackError,
    ),
    Case(
        "snapshot goes back",
        "publish; refresh; reset snapshot; publish",
        (1, 2, 2, 1),
        trust.RollbackError,
    ),
    Case(
        "targets go back",
        "publish targets; refresh; reset targets; publish targets",
        (1, 3, 2, 2),
        trust.RollbackError,
    ),
    # Fast-forward recovery: versions can restart from 1 after a key rotation.
    Case(
        "timestamp version reset",
        "publish; publish; refresh; rekey timestamp; reset timestamp; sign root timestamp",
        (2, 1, 3, 1),
    ),
    Case(
        "snapshot version reset",
        "publish; publish; refresh; rekey timestamp snapshot; reset snapshot; publish root",
        (2, 4, 1, 1),
    ),
    Case(
        "targets version reset, with a role removed",
        "delegate a; publish a targets; publish targets; refresh; "
        "rekey snapshot; reset targets; unlist a; publish root targets",
        (2, 4, 4, 1),
    ),
]


@pytest.mark.parametrize("hashes", [False, True], ids=["versions", "hashes"])
@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_refresh(case: Case, hashes: bool, tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path, hashes)
    simulator.refresh()
    _run_script(simulator, case.script)
    if case.error is None:
        simulator.refresh()
    else:
        with pytest.raises(case.error):
            simulator.refresh()
    assert simulator.trusted() == case.trusted


def test_only_what_is_new_is_fetched(tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    simulator.refresh()
    assert simulator.fetched() == ["timestamp.json", "1.snapshot.json", "1.targets.json"]
    simulator.refresh()
    assert simulator.fetched() == ["timestamp.json"]
    simulator.publish("root")
    simulator.refresh()
    assert simulator.fetched() == ["2.root.json", "timestamp.json", "2.snapshot.json"]


def test_refresh_from_an_expired_cache(tmp_path: Path) -> None:
    """Expired trusted metadata can still be used to verify its successors."""
    simulator = RepositorySimulator(tmp_path)
    simulator.refresh()
    for signed in simulator.roles.values():
        signed.expires = NOW + 90 * DAY
    simulator.publish("root", "targets")
    simulator.refresh(NOW + 60 * DAY)
    assert simulator.trusted() == (2, 2, 2, 2)


def test_metadata_is_cached_byte_for_byte(tmp_path: Path) -> None:
    """Serializing the metadata again would change its hashes."""
    simulator = RepositorySimulator(tmp_path)
    for role in TOP_LEVEL_ROLES:
        simulator.mirror.files[simulator.metadata_path(role)] = simulator.served(role) + b" \n"
    simulator.pinned = simulator.served("root")
    simulator.refresh()
    for role in TOP_LEVEL_ROLES:
        assert (simulator.cache / f"{role}.json").read_bytes() == simulator.served(role)


def test_a_timestamp_of_the_same_version_is_not_read(tmp_path: Path) -> None:
    simulator = RepositorySimulator(tmp_path)
    simulator.refresh()
    before = simulator.served("timestamp")
    simulator.timestamp.snapshot_meta = MetaFile(100)
    simulator.timestamp.version = 0
    simulator.sign("timestamp")
    simulator.refresh()
    assert (simulator.cache / "timestamp.json").read_bytes() == before


def test_snapshot_served_as_timestamp_is_rejected(tmp_path: Path) -> None:
    """The type is checked even if the contents and the signature would fit a timestamp."""
    simulator = RepositorySimulator(tmp_path)
    simulator.signers["snapshot"] = ["timestamp"]
    simulator.snapshot.meta = {"snapshot.json": MetaFile(1)}
    simulator.sign("snapshot")
    simulator.mirror.files["metadata/timestamp.json"] = simulator.served("snapshot")
    with pytest.raises(trust.MetadataError):
        simulator.refresh()
    assert simulator.trusted() == (1, 0, 0, 0)


@pytest.mark.parametrize("role", ["snapshot", "targets"])
@pytest.mark.parametrize(
    ("field", "value", "error"),
    [
        pytest.param("hashes", {"sha256": "0" * 64}, trust.MismatchError, id="digest"),
        pytest.param("length", 10_000, trust.MismatchError, id="listed length too large"),
        pytest.param("length", 10, trust.EndlessDataError, id="listed length too small"),
    ],
)
def test_metadata_with_a_wrong_hash_or_length(
    role: str, field: str, value: object, error: type[trust.TrustError], tmp_path: Path
) -> None:
    simulator = RepositorySimulator(tmp_path, hashes=True)
    simulator.sign(role)
    named = {
        "snapshot": simulator.timestamp.snapshot_meta,
        "targets": simulator.snapshot.meta["targets.json"],
    }
    setattr(named[role], field, value)
    for each in ("snapshot", "timestamp")[role == "snapshot" :]:
        simulator.sign(each)
    with pytest.raises(error):
        simulator.refresh()


def _new_fields(simulator: RepositorySimulator) -> None:
    simulator.root.unrecognized_fields["x-new"] = {"a": [1]}
    simulator.root.roles["snapshot"].unrecognized_fields["x-new"] = "b"
    simulator.snapshot.meta["targets.json"].unrecognized_fields["x-new"] = None


def _legacy_fields(simulator: RepositorySimulator) -> None:
    """Add a field that is not in the specification but is common in older repositories."""
    for key in simulator.root.keys.values():
        key.unrecognized_fields["keyid_hash_algorithms"] = "md5"


@pytest.mark.parametrize("add", [_new_fields, _legacy_fields])
def test_unrecognized_fields(add: Callable[[RepositorySimulator], None], tmp_path: Path) -> None:
    """Unrecognized fields are covered by the signature and otherwise ignored."""
    simulator = RepositorySimulator(tmp_path)
    add(simulator)
    simulator.publish("root")
    simulator.refresh()
    assert simulator.trusted() == (2, 2, 2, 1)


def _no_version(root: Any) -> None:
    del root["signed"]["version"]


def _another_signature(root: Any) -> None:
    root["signatures"][0]["sig"] = "ab" * 64


@pytest.mark.parametrize("corrupt", [_no_version, _another_signature])
def test_invalid_pinned_root_fails_before_any_download(
    corrupt: Callable[[Any], None], tmp_path: Path
) -> None:
    simulator = RepositorySimulator(tmp_path)
    root = json.loads(simulator.pinned)
    corrupt(root)
    simulator.pinned = json.dumps(root).encode()
    simulator.sign("root")
    with pytest.raises(trust.RootError):
        simulator.refresh()
    assert simulator.fetched() == []
