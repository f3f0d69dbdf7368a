"""Tests for finding a key's version at a revision, compared with a linear search."""

from itertools import combinations_with_replacement

from services.etcd.mvcc.record import first_version, mod_revision, varint
from services.etcd.mvcc.versions import at_revision


def test_every_short_history_including_several_puts_in_one_revision():
    for length in range(1, 6):
        for revisions in combinations_with_replacement(range(2, 8), length):
            entry = [first_version(b"k", varint(r), b"%d" % n, 0) for n, r in enumerate(revisions)]
            for revision in range(1, 9):
                earlier = [record for record in entry if mod_revision(record) <= revision]
                assert at_revision(entry, revision) == (earlier[-1] if earlier else None)
