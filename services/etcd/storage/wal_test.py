from __future__ import annotations

import errno
import os
from pathlib import Path
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from services.etcd.raft.model import ConfState, Entry, EntryType, HardState
from services.etcd.storage.entries import decode_entries, encode_entries
from services.etcd.storage.errors import CorruptError, StorageFailed
from services.etcd.storage.files import Files, PosixFiles
from services.etcd.storage.records import HEADER_SIZE, RecordType
from services.etcd.storage.testkit import MemoryFiles
from services.etcd.storage.wal import SnapshotMark, Wal, decode_state, replay, scan_wal

SMALL = 4096
datas = st.binary(max_size=40) | st.binary(min_size=500, max_size=1500)


def entries_at(index: int, term: int, data: list[bytes]) -> list[Entry]:
    return [Entry(term, at, EntryType.NORMAL, one) for at, one in enumerate(data, index)]


def log_of(files: Files) -> tuple[list[Entry], HardState]:
    """Return the entries and the hard state that a restart would read."""
    found = scan_wal(files)
    if found is None:
        return [], HardState()
    log: list[Entry] = []
    for kind, payload in replay(files, found, found.headers[0].index):
        if kind is RecordType.ENTRIES:
            block = decode_entries(payload)
            del log[block[0].index - found.headers[0].index :]
            log += block
    return log, found.state


@given(
    st.integers(1, 1 << 40),
    st.lists(st.tuples(st.integers(1, 3), st.sampled_from(EntryType), datas), min_size=1),
)
def test_entries_round_trip(first: int, rows: list[tuple[int, EntryType, bytes]]) -> None:
    rows.sort(key=lambda row: row[0])  # terms never decrease within a log
    entries = [Entry(term, first + at, kind, data) for at, (term, kind, data) in enumerate(rows)]
    assert decode_entries(encode_entries(entries)) == entries


@given(st.lists(datas, min_size=1), st.data())
def test_truncated_block_of_entries_is_rejected(data: list[bytes], draw: st.DataObject) -> None:
    block = encode_entries(entries_at(1, 1, data))
    cut = draw.draw(st.integers(0, len(block) - 1))
    with pytest.raises(ValueError, match="block of entries"):
        decode_entries(block[:cut])


batches = st.lists(
    st.tuples(st.lists(datas, max_size=4), st.booleans(), st.integers(0, 3)), max_size=12
)


@pytest.mark.costly
@settings(max_examples=300)
@given(batches, st.integers(0, 1 << 32), st.integers(0, 3))
def test_a_crash_loses_only_what_was_not_synced(
    plan: list[tuple[list[bytes], bool, int]], seed: int, times: int
) -> None:
    """Any number of crashes, each in the middle of the last write, at any byte."""
    random, files = Random(seed), MemoryFiles()
    wal, log, state = Wal(files, 7, 8, SMALL), list[Entry](), HardState()
    for number, (data, crashes, back) in enumerate(plan):
        first = max(1, len(log) + 1 - back)
        entries = entries_at(first, number + 1, data)
        new = HardState(number + 1, 1, 0)
        write = wal.append(entries, new)
        if not crashes:
            write.execute()
            log, state = [*log[: first - 1], *entries] if entries else log, new
            continue
        _execute_partly(files, write.execute, random)
        files.crash(random)
        found = scan_wal(files)
        if found is None:
            wal = Wal(files, 7, 8, SMALL)
            continue
        wal = Wal.resume(files, found, SMALL)
        seen, seen_state = log_of(files)
        after = [*log[: first - 1], *entries] if entries else log
        # The entire batch may have survived, or only its first record.
        assert seen in (log, after)
        assert seen_state in (state, new)
        log, state = seen, seen_state
    for _ in range(times):
        files.crash(random)
        found = scan_wal(files)
        if found is not None:
            wal = Wal.resume(files, found, SMALL)
    assert log_of(files)[0] == log


def _execute_partly(files: MemoryFiles, execute: object, random: Random) -> None:
    """Execute a write, but fail at a random file operation."""
    left = random.randrange(4)

    def die(operation: str, name: str) -> None:
        nonlocal left
        left -= 1
        if left < 0:
            raise OSError(errno.EIO, "power lost")

    files.before = die
    try:
        execute()  # type: ignore[operator]
    except StorageFailed:
        pass
    finally:
        files.before = lambda operation, name: None


def filled(count: int = 30, size: int = 200) -> MemoryFiles:
    files = MemoryFiles()
    wal = Wal(files, 7, 8, SMALL)
    for index in range(1, count + 1):
        wal.append(
            entries_at(index, 1, [b"%03d" % index + b"x" * size]), HardState(1, 1, index)
        ).execute()
    return files


def written_offsets() -> list[tuple[int, int]]:
    """Return the file index and offset of every written byte."""
    files = filled()
    return [
        (number, at)
        for number, name in enumerate(files.names())
        for at in range(len(bytes(files.durable[name]).rstrip(b"\0")))
    ]


@settings(max_examples=400)
@given(st.sampled_from(written_offsets()), st.integers(0, 7))
def test_any_flipped_bit_is_refused_and_located(where: tuple[int, int], bit: int) -> None:
    files = filled()
    name, at = files.names()[where[0]], where[1]
    original = files.volatile[name][at]
    files.volatile[name][at] ^= 1 << bit
    expected = log_of_or_error(files)
    if isinstance(expected, CorruptError):
        assert expected.file.startswith("/disk/") and expected.offset <= at
        return
    # Padding is not checksummed and carries no data.
    assert original == 0 and expected == log_of(filled())


@pytest.mark.parametrize("blocks", [0, 1, 3])
@pytest.mark.parametrize("nudge", [-1, 0, 1])
def test_a_stray_byte_is_found_anywhere_in_the_preallocated_zeros(blocks: int, nudge: int) -> None:
    size = 1 << 20
    files = MemoryFiles()
    Wal(files, 7, 8, size).append(entries_at(1, 1, [b"x"]), HardState(1, 1, 1)).execute()
    clean = scan_wal(files)
    assert clean is not None and clean.tail.torn_end == clean.tail.end
    at = min(size - 1, size - blocks * (64 << 10) + nudge)
    files.volatile[files.names()[0]][at] = 1
    torn = scan_wal(files)
    assert torn is not None and (torn.tail.end, torn.tail.torn_end) == (clean.tail.end, at + 1)


def log_of_or_error(files: MemoryFiles) -> tuple[list[Entry], HardState] | CorruptError:
    try:
        return log_of(files)
    except CorruptError as error:
        return error


@pytest.mark.parametrize("cut", [0, 10, HEADER_SIZE, 1000, SMALL - 1])
@pytest.mark.parametrize("which", [0, -1])
def test_truncated_file_is_rejected(which: int, cut: int) -> None:
    files = filled()
    name = files.names()[which]
    del files.volatile[name][cut:]
    with pytest.raises(CorruptError, match=name) as caught:
        scan_wal(files)
    assert caught.value.hint


def test_a_missing_segment_is_refused() -> None:
    files = filled()
    files.remove(files.names()[1])
    with pytest.raises(CorruptError, match="a file is missing"):
        scan_wal(files)


def test_a_segment_of_another_log_is_refused() -> None:
    files, other = filled(), filled(size=201)
    name = files.names()[1]
    assert name == other.names()[1]
    files.volatile[name] = other.volatile[name]
    with pytest.raises(CorruptError):
        scan_wal(files)


def test_segment_is_released_once_a_snapshot_covers_it() -> None:
    files = filled()
    found = scan_wal(files)
    assert found is not None
    wal = Wal.resume(files, found, SMALL)
    mark = SnapshotMark(25, 1, ConfState((1, 2), (3,), auto_leave=True))
    wal.append(mark=mark).execute()
    released = wal.release(26)
    assert released
    for name in released:
        files.remove(name)
    again = scan_wal(files)
    assert again is not None and again.marks == (mark,) and again.state == HardState(1, 1, 30)
    kept = [p for kind, p in replay(files, again, 26) if kind is RecordType.ENTRIES]
    assert [decode_entries(p)[0].index for p in kept][-5:] == [26, 27, 28, 29, 30]
    with pytest.raises(CorruptError, match="needed"):
        again.first_segment(1)


def test_state_and_mark_are_carried_into_new_segments() -> None:
    files = MemoryFiles()
    wal = Wal(files, 7, 8, SMALL)
    mark, state = SnapshotMark(1, 1, ConfState((8,))), HardState(5, 8, 1)
    wal.append(state=state, mark=mark).execute()
    for index in range(2, 40):
        wal.append(entries_at(index, 5, [b"x" * 500])).execute()
    for name in wal.release(39):
        files.remove(name)
    found = scan_wal(files)
    assert found is not None and len(found.headers) < 3
    assert (found.marks, found.state) == ((mark,), state)


def test_a_received_snapshot_resets_the_log() -> None:
    files = filled(20)
    found = scan_wal(files)
    assert found is not None
    wal = Wal.resume(files, found, SMALL)
    wal.append(mark=SnapshotMark(10, 2, ConfState((8,)), resets_log=True)).execute()
    found = scan_wal(files)
    assert found is not None and found.last_index == 10


def test_a_gap_in_the_entries_is_refused() -> None:
    files = filled(3)
    found = scan_wal(files)
    assert found is not None
    Wal.resume(files, found, SMALL).append(entries_at(9, 1, [b"x"])).execute()
    with pytest.raises(CorruptError, match="entry 9 follows entry 3"):
        scan_wal(files)


def test_oversized_entry_gets_its_own_segment() -> None:
    files = filled(3)
    found = scan_wal(files)
    assert found is not None
    wal = Wal.resume(files, found, SMALL)
    wal.append(entries_at(4, 1, [b"y" * 3 * SMALL])).execute()
    wal.append(entries_at(5, 1, [b"z"])).execute()
    log, _ = log_of(files)
    assert [len(e.data) for e in log] == [203, 203, 203, 3 * SMALL, 1]


@pytest.mark.parametrize("error_code", [errno.ENOSPC, errno.EIO], ids=["full", "broken"])
def test_failed_write_reports_file_and_cause(error_code: int) -> None:
    files = MemoryFiles()
    wal = Wal(files, 7, 8, SMALL)

    def fail(operation: str, name: str) -> None:
        raise OSError(error_code, os.strerror(error_code))

    files.before = fail
    with pytest.raises(StorageFailed, match=r"/disk/.*wal") as caught:
        wal.append(entries_at(1, 1, [b"x"])).execute()
    assert caught.value.full == (error_code == errno.ENOSPC)
    assert caught.value.hint


def test_real_files(tmp_path: Path) -> None:
    files = PosixFiles(tmp_path / "wal")
    wal = Wal(files, 7, 8, SMALL)
    for index in range(1, 31):
        wal.append(entries_at(index, 1, [b"x" * 300]), HardState(1, 1, index)).execute()
    wal.close()
    log, state = log_of(files)
    assert [e.index for e in log] == list(range(1, 31))
    assert state.commit == 30
    found = scan_wal(files)
    assert found is not None
    assert all((tmp_path / "wal" / h.name).stat().st_size == h.size for h in found.headers)
    assert decode_state(b"\1" + b"\0" * 23) == HardState(1)
