"""The random histories of `testkit`, with new seeds."""

import os
import random

import pytest

from services.health.workloads.testkit import search

pytestmark = pytest.mark.time_limit(1800)


def test_2000_histories(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)
    first = random.randrange(1 << 32)
    print(f"the first seed is {first}")
    print(search(range(first, first + 2000), tmp_path))
