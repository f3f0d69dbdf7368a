from __future__ import annotations

import hashlib
import json
from pathlib import Path

import pytest

from services.etcd.api import internal_pb2, rpc_pb2
from services.etcd.member import backup
from services.etcd.mvcc.query import RangeQuery
from services.etcd.raft.model import ConfState
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.bolt import BoltReader, BoltWriter
from services.etcd.storage.layout import DataDir
from services.etcd.storage.snapshots import SnapshotStore, read_chunks
from services.etcd.utl.__main__ import main


def machine_with(keys: int) -> StateMachine:
    """Return a state machine with overwritten keys, a deleted key, a lease and a compaction."""
    machine = StateMachine()
    requests: list[internal_pb2.InternalRaftRequest] = []

    def add_request(**request: object) -> None:
        requests.append(internal_pb2.InternalRaftRequest(**request))  # type: ignore[arg-type]

    add_request(lease_grant=rpc_pb2.LeaseGrantRequest(ID=77, TTL=100))
    for value in (b"old", b"new"):
        for number in range(keys):
            key = b"k%04d" % number
            add_request(
                put=rpc_pb2.PutRequest(key=key, value=value * 50, lease=77 if not number else 0)
            )
    add_request(delete_range=rpc_pb2.DeleteRangeRequest(key=b"k0001"))
    add_request(compaction=rpc_pb2.CompactionRequest(revision=keys // 2))
    for index, request in enumerate(requests, 1):
        request.header.ID = index
        result = machine.apply(index, 3, request.SerializeToString(), 0.0)
        assert result.error_code is None
    return machine


def save_snapshot(path: Path, machine: StateMachine, checksum: bool = True) -> Path:
    """Write a snapshot file as `snapshot save` does."""
    data = bytearray()

    def write(offset: int, piece: bytes) -> None:
        data.extend(bytes(max(0, offset + len(piece) - len(data))))
        data[offset : offset + len(piece)] = piece

    writer = BoltWriter(write)
    for _ in backup.write_steps(writer, machine, ConfState((1,))):
        continue
    writer.finish()
    path.write_bytes(data + (hashlib.sha256(data).digest() if checksum else b""))
    return path


@pytest.mark.parametrize("keys", [2, 3000])
def test_snapshot_round_trip(tmp_path: Path, keys: int) -> None:
    machine, copy = machine_with(keys), StateMachine()
    reader = BoltReader(save_snapshot(tmp_path / "s", machine).read_bytes())
    copy.store.load(backup.read(reader, copy))
    assert copy.store.revision == machine.store.revision
    assert copy.store.compacted == machine.store.compacted
    assert copy.store.hash_kv() == machine.store.hash_kv()
    assert copy.store.lessor.state() == machine.store.lessor.state()
    assert copy.store.lessor.keys(77) == [b"k0000"]
    assert (copy.index, copy.term) == (machine.index, machine.term)


def test_hashkv_equals_the_members(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    machine = machine_with(10)
    path = str(save_snapshot(tmp_path / "s", machine))
    for revision in (0, 12):
        assert main(["hashkv", path, f"--rev={revision}", "-w", "json"]) == 0
        assert tuple(json.loads(capsys.readouterr().out).values()) == machine.store.hash_kv(
            revision
        )
    assert main(["hashkv", path, "--rev=2"]) == 1
    assert "choose one from 5 to 22" in capsys.readouterr().err


def test_migrate_is_refused_by_name(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["migrate", "--data-dir=d", "--target-version=3.5"]) == 1
    assert "migrate is not supported" in capsys.readouterr().err


def test_status(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = save_snapshot(tmp_path / "s", machine_with(10))
    assert main(["snapshot", "status", str(path), "-w", "json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert found["revision"] == 22 and found["totalSize"] == path.stat().st_size - 32
    for argv in (["-w", "json", "snapshot", "status"], ["snapshot", "-w", "json", "status"]):
        assert main([*argv, str(path)]) == 0
        assert json.loads(capsys.readouterr().out) == found
    assert main(["snapshot", "status", str(path)]) == 0
    assert capsys.readouterr().out.startswith(f"{found['hash']:x}, 22, ")


def test_restore_with_bump_revision(tmp_path: Path) -> None:
    """Watches of existing clients fail as compacted, and later writes get higher revisions."""
    path, new = save_snapshot(tmp_path / "s", machine_with(10)), tmp_path / "new"
    new.mkdir()
    restore = ["snapshot", "restore", str(path), "--data-dir", str(new), "--bump-revision", "1000"]
    assert main(restore) == 1
    assert main([*restore, "--mark-compacted"]) == 0
    data = DataDir(new)
    snapshots = SnapshotStore(data.snap())
    machine = StateMachine()
    machine.load(b for name in snapshots.names() for b in read_chunks(snapshots.files, name))
    assert (machine.store.revision, machine.store.compacted) == (1022, 1022)
    assert machine.store.get(b"k0002") is not None
    assert machine.store.range(RangeQuery(b"k", b"l")).count == 9


def test_version_completion_and_defrag(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["version"]) == 0
    assert capsys.readouterr().out == "etcdutl version: 3.5.16\nAPI version: 3.5\n"
    assert main(["completion", "bash"]) == 0
    assert '"snapshot") words="restore save status"' in capsys.readouterr().out
    assert main(["defrag", "--data-dir", str(tmp_path)]) == 1
    path, new = save_snapshot(tmp_path / "s", machine_with(3)), str(tmp_path / "new")
    assert main(["snapshot", "restore", str(path), "--data-dir", new]) == 0
    logged = capsys.readouterr().err
    assert '\tinfo\tadded member\t{"cluster-id": "' in logged and "authentication is" in logged
    assert main(["defrag", "--data-dir", new]) == 0
    assert "finished defragmenting directory" in capsys.readouterr().err


def test_restore_then_verify_then_dump(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path, new = save_snapshot(tmp_path / "s", machine_with(10)), tmp_path / "new"
    assert main(["snapshot", "restore", str(path), "--data-dir", str(new)]) == 0
    shown = capsys.readouterr().out
    assert "member 8e9e05c52164694d of cluster " in shown
    assert "cdf818194e3a8c32" not in shown  # the ID of a cluster that was founded with these flags
    assert main(["verify", "--data-dir", str(new)]) == 0
    assert "the newest at revision 22\nno corruption found" in capsys.readouterr().out
    assert main(["dump", "--data-dir", str(new)]) == 0
    assert "snapshot  created at 23 term 3 voters 8e9e05c52164694d" in capsys.readouterr().out
    assert main(["snapshot", "restore", str(path), "--data-dir", str(new)]) == 1
    assert "error: " in capsys.readouterr().err


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda data: data[:-1], "has no trailing checksum"),
        (lambda data: data[:5000] + b"x" + data[5001:], "expected sha256 "),
    ],
    ids=["truncated", "changed"],
)
def test_a_damaged_file_is_not_restored(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], damage: object, message: str
) -> None:
    path = save_snapshot(tmp_path / "s", machine_with(10))
    assert callable(damage)
    path.write_bytes(damage(path.read_bytes()))
    assert main(["snapshot", "restore", str(path), "--data-dir", str(tmp_path / "new")]) == 1
    assert message in capsys.readouterr().err
    assert not (tmp_path / "new").exists()


def test_a_copied_database_needs_skip_hash_check(tmp_path: Path) -> None:
    path, new = (
        save_snapshot(tmp_path / "s", machine_with(3), checksum=False),
        str(tmp_path / "new"),
    )
    assert main(["snapshot", "restore", str(path), "--data-dir", new]) == 1
    assert main(["snapshot", "restore", str(path), "--data-dir", new, "--skip-hash-check"]) == 0


def _restored(tmp_path: Path) -> Path:
    snapshot = save_snapshot(tmp_path / "first.db", machine_with(20))
    assert main(["snapshot", "restore", str(snapshot), f"--data-dir={tmp_path}/member"]) == 0
    return tmp_path / "member"


@pytest.mark.parametrize("flags", [[], ["--with-v3"], ["--with-v3=false"]])
def test_a_data_directory_is_backed_up_and_saved_as_a_snapshot(tmp_path, flags):
    source, copy, file = _restored(tmp_path), tmp_path / "copy", tmp_path / "second.db"
    assert main(["backup", *flags, f"--data-dir={source}", f"--backup-dir={copy}"]) == 0
    assert DataDir(copy).identity().cluster != DataDir(source).identity().cluster
    assert main(["snapshot", "save", str(file), f"--data-dir={copy}"]) == 0
    assert file.stat().st_mode & 0o777 == 0o600
    assert main(["snapshot", "restore", str(file), f"--data-dir={tmp_path}/new"]) == 0
    first, second = (BoltReader(f.read_bytes(), "") for f in (tmp_path / "first.db", file))
    for bucket in (b"key", b"lease"):
        assert list(second.items(bucket)) == list(first.items(bucket)) != []


def test_a_refused_snapshot_leaves_the_old_file(tmp_path, capsys):
    file = tmp_path / "saved.db"
    file.write_bytes(b"old")
    assert main(["snapshot", "save", str(file), f"--data-dir={tmp_path}/none"]) == 1
    assert "contains no member data" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == [file] and file.read_bytes() == b"old"


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("snapshot undo", 'unknown command "snapshot undo"'),
        ("verify", "verify needs --data-dir"),
        ("snapshot status", "takes one FILE"),
        ("version now", "takes no argument"),
        ("version -w yaml", "expected one of"),
        ("completion csh", "unknown shell"),
    ],
)
def test_usage_errors(words, message, capsys):
    assert main(words.split()) == 2
    assert message in capsys.readouterr().err
