from __future__ import annotations

import os
from pathlib import Path

import pytest

from services.etcd.storage.errors import DataDirError
from services.etcd.storage.layout import DataDir, Identity


def test_identity_round_trip(tmp_path: Path) -> None:
    data = DataDir(tmp_path / "d")
    data.prepare()
    assert not DataDir(tmp_path / "d").exists
    data.write_identity(Identity(1 << 63, 5, "one"))
    again = DataDir(tmp_path / "d")
    assert again.exists
    assert again.identity() == Identity(1 << 63, 5, "one")


def test_one_process_at_a_time(tmp_path: Path) -> None:
    first, second = DataDir(tmp_path), DataDir(tmp_path)
    first.prepare()
    first.lock()
    with pytest.raises(DataDirError, match="in use"):
        second.lock()
    first.unlock()
    second.lock()
    second.unlock()


def test_upstream_data_directory_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "member/snap").mkdir(parents=True)
    (tmp_path / "member/snap/db").write_bytes(b"bolt")
    with pytest.raises(DataDirError, match="upstream") as caught:
        DataDir(tmp_path).prepare()
    assert "snapshot" in caught.value.hint


@pytest.mark.parametrize("fsync", [True, False])
def test_fsync_can_be_disabled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fsync: bool
) -> None:
    synced: list[int] = []
    monkeypatch.setattr(os, "fdatasync", synced.append)
    files = DataDir(tmp_path, fsync=fsync).wal()
    files.create("one", 4096, b"head").close()
    again = files.open("one")
    again.sync()
    assert again.read(0, 4) == b"head"
    again.close()
    assert len(synced) == (2 if fsync else 0)


@pytest.mark.parametrize("wal", ["member/wal", "wal"])
def test_a_directory_of_etcd_2_is_rejected(tmp_path: Path, wal: str) -> None:
    (tmp_path / wal).mkdir(parents=True)
    first_record = (4).to_bytes(8, "little") + b"\x08\x04\x10\x00"
    (tmp_path / wal / f"{0:016x}-{0:016x}.wal").write_bytes(first_record)
    with pytest.raises(DataDirError, match="written by upstream"):
        DataDir(tmp_path).prepare()
