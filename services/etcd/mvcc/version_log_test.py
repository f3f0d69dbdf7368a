"""Tests for the version log: its contents compared with a plain list, and its memory use."""

from __future__ import annotations

import random

import pytest

from services.etcd.mvcc import version_log
from services.etcd.mvcc.version_log import Chunk, Position, VersionLog

Row = tuple[int, int, bytes]


def rows_of(log: VersionLog, start: Position, last: int, limit: int) -> list[Row]:
    """Return all rows from `start` on, reading them in chunks of at most `limit`."""
    found: list[Row] = []
    while chunk := log.read(start, last, limit):
        assert 0 < len(chunk.records) <= limit
        found += zip(*chunk, strict=True)
        start = chunk.next_position()
    return found


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize("block", [1, 4, 32])
def test_reading_and_dropping(seed: int, block: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(version_log, "BLOCK_VERSIONS", block)
    monkeypatch.setattr(version_log, "_SEARCHED", 2 + seed * 4)
    rng = random.Random(seed)
    log, rows, main = VersionLog(), list[Row](), 1
    for _ in range(60):
        main += rng.choice((1, 1, 1, 50, 2**31, 2**33))
        for sub in range(rng.choice((1, 1, 3, 40))):
            row = main, sub, b"%d.%d" % (main, sub)
            rows.append(row)
            log.append(*row)
        for row in rng.sample(rows, rng.randrange(min(len(rows), 12))):
            log.drop(row[0], row[2], rng.choice((None, row[1])))
            rows.remove(row)
        start = rng.choice(rows)[:2] if rows else (0, 0)
        last = rng.choice((main, main - 1, start[0], 2**62))
        expected = [row for row in rows if row[:2] >= start and row[0] <= last]
        assert rows_of(log, start, last, rng.choice((1, 3, 1000))) == expected
    assert len(log) == len(rows)


def test_dropping_a_missing_version_raises() -> None:
    log = VersionLog()
    with pytest.raises(ValueError, match="has no version at revision"):
        log.drop(2, b"a")
    log.append(2, 0, b"a")
    log.drop(2, b"a")
    with pytest.raises(ValueError):
        log.drop(2, b"a")


@pytest.mark.parametrize("keep_each", [7, 100, 5000])
def test_sparse_blocks_are_merged(keep_each: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(version_log, "BLOCK_VERSIONS", 16)
    log = VersionLog()
    for main in range(5000):
        log.append(main, 0, b"%d" % main)
    for main in range(4990):
        if main % keep_each:
            log.drop(main, b"%d" % main)
    retained = len(range(0, 4990, keep_each)) + 10
    assert len(log) == retained
    assert len(log._blocks) <= retained // 4 + 2
    assert sum(len(block.records) for block in log._blocks) <= 2 * retained + 16


def test_a_log_that_is_always_emptied_stays_small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(version_log, "BLOCK_VERSIONS", 16)
    log = VersionLog()
    for main in range(1000):
        log.append(main, 0, b"r")
        log.drop(main, b"r")
    assert len(log._blocks) == 1


def test_limited_chunk_has_at_least_one_complete_record() -> None:
    chunk = Chunk([1, 2, 3], [0, 0, 0], [b"aaaa", b"bb", b"c"])
    assert chunk.limited(100) is chunk
    assert chunk.limited(6).records == [b"aaaa", b"bb"]
    assert chunk.limited(5) == Chunk([1], [0], [b"aaaa"])
    assert chunk.limited(1).records == [b"aaaa"]
