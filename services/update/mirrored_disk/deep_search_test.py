"""The random lives of `testkit`, with new seeds."""

import random

from services.update.mirrored_disk.testkit import search


def test_2000_histories():
    first = random.randrange(1 << 32)
    print(f"the first seed is {first}")
    print(search(range(first, first + 2000)))
