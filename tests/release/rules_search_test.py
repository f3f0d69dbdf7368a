"""The deep search of the repository's rules. A failure names its seed."""

import secrets
import time

import pytest

from cli.commands.releases import testkit_routine
from release.rules.testkit_history import search

pytestmark = pytest.mark.time_limit(1800)


def test_the_rules_hold_in_new_histories():
    seed = secrets.randbits(32)
    print(f"seed {seed}")
    counts = search(seed, histories=2000)
    print(dict(counts))
    assert [name for name, count in counts.items() if not count] == []


def test_the_routine_holds_in_new_histories(tmp_path):
    seed = secrets.randbits(32)
    print(f"seed {seed}")
    deadline = time.monotonic() + 600
    counts = testkit_routine.search(tmp_path, seed, histories=2000, deadline=deadline)
    print(dict(counts))
    assert [name for name, count in counts.items() if not count] == []
