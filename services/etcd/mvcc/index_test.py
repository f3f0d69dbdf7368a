"""Tests for the key index, compared with a sorted list."""

from __future__ import annotations

import random
from itertools import chain

import pytest

from services.etcd.mvcc import index
from services.etcd.mvcc.index import TO_THE_END, KeyIndex
from services.etcd.mvcc.record import first_version, tombstone
from services.etcd.mvcc.testkit_model import within


def name(number: int) -> bytes:
    return b"k%03d" % number


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("block", [4, 8, 64])
@pytest.mark.parametrize("check_interval", [3, 100], ids=["frequent reads", "rare reads"])
def test_random_inserts_and_removals(
    seed: int, block: int, check_interval: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(index, "BLOCK_KEYS", block)
    monkeypatch.setattr(index, "_MAX_UNSORTED", 50)
    rng = random.Random(seed)
    key_index, present, deleted = KeyIndex(), set[bytes](), set[bytes]()
    for step in range(900):
        # The index alternately grows and shrinks, so that blocks are split and merged.
        growing = step // 150 % 2 == 0
        known = sorted(present | deleted)
        key = name(rng.randrange(200)) if growing or not known else rng.choice(known)
        if key in deleted and rng.random() < (0.1 if growing else 0.9):
            key_index.remove(key)
            deleted.remove(key)
        elif key in deleted:
            key_index.adjust_deleted(key, -1)
            key_index.entries[key] = first_version(key, b"\x02", b"", 0)
            deleted.remove(key)
            present.add(key)
        elif key in present and not growing:
            entry = key_index.entries[key]
            assert isinstance(entry, bytes)
            key_index.adjust_deleted(key, 1)
            key_index.entries[key] = entry, tombstone(key, b"\x03")
            present.remove(key)
            deleted.add(key)
        elif key not in present and growing:
            key_index.add(key, first_version(key, b"\x02", b"", 0))
            present.add(key)
        if step % check_interval == 0:
            check(key_index, present, deleted, name(rng.randrange(200)), name(rng.randrange(200)))
    check(KeyIndex(dict(key_index.entries)), present, deleted, b"", TO_THE_END)


def check(
    key_index: KeyIndex, present: set[bytes], deleted: set[bytes], key: bytes, end: bytes
) -> None:
    everything = sorted(present | deleted)
    assert key_index.first(key, end) == min((k for k in present if key <= k < end), default=None)
    for bound in (end, TO_THE_END, b""):
        expected = [candidate for candidate in everything if within(candidate, key, bound)]
        assert list(chain(*key_index.scan(key, bound))) == expected
        assert list(chain(*key_index.scan(key, bound, descending=True))) == expected[::-1]
        assert key_index.size(key, bound) == len(expected)
        assert key_index.count(key, bound) == len(present.intersection(expected))


def test_ascending_keys_fill_their_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(index, "BLOCK_KEYS", 8)
    key_index = KeyIndex()
    for number in range(800):
        key_index.add(name(number), b"")
    assert len(list(key_index.scan(b"", TO_THE_END))) == 100
