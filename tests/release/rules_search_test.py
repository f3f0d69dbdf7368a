"""The deep search of the repository's rules. A failure names its seed."""

import secrets

import pytest

from release.rules.testkit_history import search

pytestmark = pytest.mark.time_limit(1800)


def test_the_rules_hold_in_new_histories():
    seed = secrets.randbits(32)
    print(f"seed {seed}")
    counts = search(seed, histories=2000)
    print(dict(counts))
    assert [name for name, count in counts.items() if not count] == []
