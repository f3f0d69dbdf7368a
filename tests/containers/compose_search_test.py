"""The deep search for a history of a Compose project that loses a row."""

import random
import time
from collections import Counter

import pytest

from services.containers.deploy import testkit_histories

pytestmark = pytest.mark.time_limit(7200)


def test_no_long_history_loses_a_row():
    first = random.SystemRandom().randrange(1 << 32)
    print(f"seeds from {first}")
    counts = Counter()
    end = time.process_time() + 600
    for seed in range(first, first + 2000):
        counts += testkit_histories.search(range(seed, seed + 1), 50)
        if time.process_time() > end:
            break
    print(counts)
    assert counts.keys() == testkit_histories.EVENTS
