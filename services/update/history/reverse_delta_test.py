import random
from contextlib import ExitStack
from tempfile import TemporaryFile

import pytest

from services.update.history.reverse_delta import EMPTY, View, decode, encode

DATA = random.Random(1).randbytes(1 << 20)


@pytest.fixture
def stored():
    with ExitStack() as stack:

        def store(data):
            file = stack.enter_context(TemporaryFile())
            file.write(data)
            file.flush()
            return file

        yield store


def rebuilt(delta, base, scratch):
    return decode(delta, base, scratch, lambda _: None)


@pytest.mark.parametrize(
    ("old", "limit"),
    [
        (b"", 100),
        (DATA, 100),
        (DATA[:-1], 300),
        (DATA[8192:] + DATA[:8192], 100),
        (b"moved by a few bytes" + DATA, 2000),
        (DATA[500_001:] + bytes(70_000) + DATA[:500_001], 2000),
        (b"\x37\xa4\x30\xec" + DATA[4:], 300),
    ],
    ids=range(7),
)
def test_round_trip_and_size(stored, old, limit):
    base = View.of(stored(DATA))
    delta = b"".join(encode(View.of(stored(old)), base))
    assert len(delta) < limit
    assert b"".join(rebuilt(stored(delta), base, stored(b"")).chunks()) == old


def test_a_chain_shares_one_scratch_file(stored):
    versions = [DATA[: 9000 * n] + b"new" * n + DATA[9000 * n : 99_999] for n in range(5)]
    scratch, view, previous = stored(b""), EMPTY, EMPTY
    for data in versions:
        current = View.of(stored(data))
        view = rebuilt(stored(b"".join(encode(current, previous))), view, scratch)
        assert view.sha256() == current.sha256()
        previous = current
