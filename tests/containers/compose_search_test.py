"""The deep search for a history of Compose projects that breaks a rule. It takes ten minutes."""

import random
import time
from collections import Counter
from functools import partial

import pytest

from services.containers.deploy import testkit_histories as moves
from services.containers.lifecycle import conftest, testkit_directories
from services.containers.lifecycle import testkit_histories as starts

pytestmark = pytest.mark.time_limit(1800)
host = conftest.host


def events_of(search):
    first = random.SystemRandom().randrange(1 << 32)
    print(f"seeds from {first}")
    counts = Counter()
    end = time.monotonic() + 200
    for seed in range(first, first + 2000):
        counts += search(range(seed, seed + 1), 50)
        if time.monotonic() > end:
            break
    print(f"{seed - first + 1} histories: {counts}")
    return counts.keys()


def test_no_long_history_loses_a_row():
    assert events_of(moves.search) == moves.EVENTS


def test_no_long_history_has_two_writers_or_loses_an_address(host):
    assert events_of(partial(starts.search, host)) == starts.EVENTS


def test_no_long_history_starts_a_service_without_its_directory(host):
    search = partial(starts.search, host, kind=testkit_directories.DirectoryHistory)
    assert events_of(search) == testkit_directories.EVENTS
