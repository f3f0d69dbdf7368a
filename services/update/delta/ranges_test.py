import random
import threading
from contextlib import closing

import pytest

from services.lib.disk.verity import BLOCK
from services.lib.errors import StrakeError
from services.update.delta import ranges

DATA = random.Random(0).randbytes(200 * BLOCK)
SPANS = [(first, 1 + first % 7) for first in range(0, 190, 10)]
WANTED = [(n, DATA[n * BLOCK : (n + 1) * BLOCK]) for f, count in SPANS for n in range(f, f + count)]


def chunks(start, length):
    for at in range(start, start + length, 5000):
        yield DATA[at : min(at + 5000, start + length)]


def downloaded(fetch, spans=SPANS):
    return sorted(ranges.blocks_of(ranges.download(fetch, spans, connections=4)))


def test_the_requests_wait_for_their_responses_together():
    barrier = threading.Barrier(4, timeout=60)

    def fetch(start, length):
        barrier.wait()
        return chunks(start, length)

    assert downloaded(fetch, SPANS[:8]) == [block for block in WANTED if block[0] < 80]


@pytest.mark.parametrize("seed", range(30))
def test_each_block_arrives_once_although_further_connections_break(seed):
    def fetch(start, length):
        rng = random.Random(seed + start)
        for chunk in chunks(start, length):
            if threading.current_thread().name == "download" and rng.random() < 0.1:
                raise StrakeError("too many connections")
            yield chunk

    assert downloaded(fetch) == WANTED


def test_a_lasting_error_reaches_the_caller():
    def fetch(start, length):
        raise StrakeError("the server is down")

    with pytest.raises(StrakeError, match="is down"):
        downloaded(fetch)


def test_the_threads_end_when_the_caller_stops():
    with closing(ranges.download(chunks, [(0, 200)] * 50, connections=4)) as pieces:
        next(pieces)
        threads = [thread for thread in threading.enumerate() if thread.name == "download"]
    for thread in threads:
        thread.join(60)
    assert threads and not any(thread.is_alive() for thread in threads)
