"""The index against a sorted list."""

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
@pytest.mark.parametrize("patience", [3, 100], ids=["asked often", "asked seldom"])
def test_keys_come_and_go(
    seed: int, block: int, patience: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(index, "BLOCK_KEYS", block)
    monkeypatch.setattr(index, "_MOST_NEW", 50)
    pick = random.Random(seed)
    made, present, deleted = KeyIndex(), set[bytes](), set[bytes]()
    for step in range(900):
        # It grows and shrinks in turns, so that blocks split and join.
        growing = step // 150 % 2 == 0
        known = sorted(present | deleted)
        key = name(pick.randrange(200)) if growing or not known else pick.choice(known)
        if key in deleted and pick.random() < (0.1 if growing else 0.9):
            made.remove(key)
            deleted.remove(key)
        elif key in deleted:
            made.mark(key, -1)
            made.entries[key] = first_version(key, b"\x02", b"", 0)
            deleted.remove(key)
            present.add(key)
        elif key in present and not growing:
            entry = made.entries[key]
            assert isinstance(entry, bytes)
            made.mark(key, 1)
            made.entries[key] = entry, tombstone(key, b"\x03")
            present.remove(key)
            deleted.add(key)
        elif key not in present and growing:
            made.add(key, first_version(key, b"\x02", b"", 0))
            present.add(key)
        if step % patience == 0:
            check(made, present, deleted, name(pick.randrange(200)), name(pick.randrange(200)))
    check(KeyIndex(dict(made.entries)), present, deleted, b"", TO_THE_END)


def check(made: KeyIndex, present: set[bytes], deleted: set[bytes], key: bytes, end: bytes) -> None:
    everything = sorted(present | deleted)
    for bound in (end, TO_THE_END, b""):
        wanted = [candidate for candidate in everything if within(candidate, key, bound)]
        assert list(chain(*made.parts(key, bound))) == wanted
        assert list(chain(*made.parts(key, bound, backwards=True))) == wanted[::-1]
        assert made.size(key, bound) == len(wanted)
        assert made.count(key, bound) == len(present.intersection(wanted))


def test_ascending_keys_fill_their_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(index, "BLOCK_KEYS", 8)
    made = KeyIndex()
    for number in range(800):
        made.add(name(number), b"")
    assert len(list(made.parts(b"", TO_THE_END))) == 100
